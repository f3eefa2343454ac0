//! Records of restored data, kept by the new cluster beside its other records, so that a second run
//! resumes where the first run broke off. The records exist only while a restore is under way.
//!
//! ```text
//!   /pontoon/restore/BACKUP/RANGE          begun: the range was found empty
//!   /pontoon/restore/BACKUP/RANGE/FILE     this file is in
//! ```

use std::collections::BTreeSet;

use base::KeyRange;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use tonic::Status;
use tonic::transport::Channel;

use crate::CommandError;
use crate::remote::{self, Placement};
use crate::shell::to_hex;

/// The records of one restore.
pub(super) struct Record {
    kv: KvClient<Channel>,
    begun: String,
}

impl Record {
    pub(super) async fn of(
        placement: &Placement,
        backup: &str,
        range: &KeyRange,
    ) -> Result<Self, CommandError> {
        let kv = KvClient::new(remote::channel(placement.dialer(), placement.answered()).await?);
        let kv = kv.max_decoding_message_size(usize::MAX);
        let start = to_hex(&range.start);
        let end = to_hex(&range.end);
        Ok(Self { kv, begun: format!("/pontoon/restore/{backup}/{start}-{end}") })
    }

    /// The files that are in; none if no restore was begun.
    pub(super) async fn files(&self) -> Result<Option<BTreeSet<String>>, CommandError> {
        let (key, range_end) = self.range();
        let request = RangeRequest { key, range_end, keys_only: true, ..Default::default() };
        let found = self.kv.clone().range(request).await.map_err(|status| failed(&status))?;
        let keys = found.into_inner().kvs.into_iter().map(|row| row.key);
        let keys: BTreeSet<_> =
            keys.map(|key| String::from_utf8_lossy(&key).into_owned()).collect();
        let name =
            |key: &String| key.strip_prefix(&self.begun)?.strip_prefix('/').map(str::to_owned);
        Ok(keys.contains(&self.begun).then(|| keys.iter().filter_map(name).collect()))
    }

    /// The restore begins.
    pub(super) async fn begin(&self) -> Result<(), CommandError> {
        self.put(self.begun.clone()).await
    }

    /// A file is in.
    pub(super) async fn add(&self, file: &str) -> Result<(), CommandError> {
        self.put(format!("{}/{file}", self.begun)).await
    }

    async fn put(&self, key: String) -> Result<(), CommandError> {
        let request = PutRequest { key: key.into(), ..Default::default() };
        let put = self.kv.clone().put(request).await;
        put.map(drop).map_err(|status| failed(&status))
    }

    /// All files are in.
    pub(super) async fn end(&self) -> Result<(), CommandError> {
        let (key, range_end) = self.range();
        let request = DeleteRangeRequest { key, range_end, ..Default::default() };
        let gone = self.kv.clone().delete_range(request).await;
        gone.map(drop).map_err(|status| failed(&status))
    }

    /// The record of the begin, and those of files, which go on with a slash.
    fn range(&self) -> (bytes::Bytes, bytes::Bytes) {
        (self.begun.clone().into(), format!("{}0", self.begun).into())
    }
}

fn failed(status: &Status) -> CommandError {
    let why = status.message();
    CommandError::new(format!("the placement driver keeps no record of the restore: {why}"))
}
