//! A client's request for a backup, checked.

use std::sync::Arc;

use backup::format::ctr::CtrKey;
use base::{KeyRange, TimeStamp};
use external::Storage;
use node::PlacementLink;
use proto::backup::{self as wire, CompressionType};
use proto::kvrpcpb::{CommandPri, Context};
use storage::engine::Cf;
use tonic::Status;
use txn::ApiVersion;

use super::pieces::Form;
use crate::import::STORAGE_PATIENCE;
use crate::sst::Codec;

/// The files of an answer are finished at this size together. They are made in memory.
const FILE_BYTES: usize = 32 << 20;

/// With little memory they are finished at one part in so many of it.
const FILE_PARTS: u64 = 16;

/// Files are not made smaller for a lower rate.
const FILE_BYTES_MIN: u64 = 64 << 10;

pub(super) struct Order {
    /// `None`: all is read and thrown away, to see how fast that is.
    pub(super) storage: Option<Arc<dyn Storage>>,
    /// The context of every read.
    pub(super) context: Context,
    /// The timestamp after which changes count; 0: every key with a value.
    pub(super) since: TimeStamp,
    pub(super) until: TimeStamp,
    pub(super) form: Form,
    /// The family of raw keys.
    pub(super) cf: Cf,
    /// As the client has them, in ascending order.
    pub(super) ranges: Vec<KeyRange>,
    /// The store's version, and that of the files.
    pub(super) api: ApiVersion,
    pub(super) wanted_api: ApiVersion,
    pub(super) codec: Codec,
    pub(super) key: Option<CtrKey>,
    /// 0: no limit.
    pub(super) bytes_a_second: u64,
    file_bytes_max: u64,
}

impl Order {
    /// The order, or why there is none: a text that the client shows.
    pub(super) async fn of(
        request: wire::BackupRequest,
        link: &PlacementLink,
    ) -> Result<Result<Self, String>, Status> {
        let api = link.host().store().api_version();
        let cf = if request.is_raw_kv { api.raw_cf(&request.cf) } else { Ok(Cf::Default) };
        let cf =
            cf.map_err(|_| Status::unknown(format!("invalid column family {:?}", request.cf)))?;
        Ok(Self::checked(request, link, cf).await)
    }

    async fn checked(
        request: wire::BackupRequest,
        link: &PlacementLink,
        cf: Cf,
    ) -> Result<Self, String> {
        let api = link.host().store().api_version();
        let backend = request.storage_backend.as_ref();
        let storage = crate::storage::open(link, backend, STORAGE_PATIENCE).await?;
        let ranges = request.sub_ranges.iter().map(|it| (&it.start_key, &it.end_key));
        let whole = request.sub_ranges.is_empty().then_some((&request.start_key, &request.end_key));
        let mut ranges: Vec<_> = ranges
            .chain(whole)
            .map(|(start, end)| KeyRange::new(start.clone(), end.clone()))
            .collect();
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        Ok(Self {
            storage,
            since: TimeStamp(request.start_version),
            until: TimeStamp(request.end_version),
            form: match (request.is_raw_kv, api) {
                (false, _) => Form::Txn,
                (true, ApiVersion::V2) => Form::EncodedRaw,
                (true, _) => Form::Raw,
            },
            cf,
            ranges,
            api,
            wanted_api: wanted_api(&request, api, cf)?,
            codec: match CompressionType::try_from(request.compression_type) {
                Ok(CompressionType::Unknown | CompressionType::Lz4) => Codec::Lz4,
                Ok(CompressionType::Snappy) => Codec::Snappy,
                Ok(CompressionType::Zstd) => Codec::Zstd(request.compression_level),
                Err(_) => return Err(format!("unknown compression {}", request.compression_type)),
            },
            key: CtrKey::of(request.cipher_info.as_ref())?,
            bytes_a_second: request.rate_limit,
            file_bytes_max: link.host().store().memory().part(FILE_PARTS, FILE_BYTES) as u64,
            // Backup reads have low priority and do not evict other reads' data from the cache.
            context: Context {
                not_fill_cache: true,
                priority: CommandPri::Low.into(),
                replica_read: request.replica_read,
                ..request.context.unwrap_or_default()
            },
        })
    }

    /// The size at which files are finished. A file goes to the storage at once, so under a limit
    /// a file holds the bytes of one second.
    pub(super) fn file_bytes(&self) -> u64 {
        match self.bytes_a_second {
            0 => self.file_bytes_max,
            rate => rate.max(FILE_BYTES_MIN).min(self.file_bytes_max),
        }
    }
}

/// Raw keys of family `default` can be written for API V2; all else keeps the store's version.
fn wanted_api(
    request: &wire::BackupRequest,
    api: ApiVersion,
    cf: Cf,
) -> Result<ApiVersion, String> {
    let wanted = request.dst_api_version;
    match u8::try_from(wanted).ok().and_then(ApiVersion::from_number) {
        _ if !request.is_raw_kv => Ok(api),
        Some(wanted) if wanted == api || wanted == ApiVersion::V2 && cf == Cf::Default => {
            Ok(wanted)
        }
        _ => Err(format!("invalid backup version: {wanted}, and the store has {}", api.name())),
    }
}
