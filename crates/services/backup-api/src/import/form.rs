//! Whether a backup's file fits this store, and how its keys are read: pure.
//!
//! BR sends the files of `br restore txn` as if they were raw, and TiKV never looks at that flag.
//! So the form follows from the family, the keys and the store's API version.

use proto::import_sstpb as wire;
use storage::engine::Cf;
use txn::ApiVersion;
use txn::mvcc::{Lock, Write, split_versioned};

use super::rewrite::Form;

/// No expiry time is later: the year 36812. Eight bytes of a user's value mostly are.
const EXPIRY_MAX_S: u64 = 1 << 40;

/// The rows of a table, as Pontoon's own tables tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Txn,
    Raw(ApiVersion),
}

impl Content {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Txn => "transactions",
            Self::Raw(ApiVersion::V1) => "raw V1",
            Self::Raw(ApiVersion::V1Ttl) => "raw V1TTL",
            Self::Raw(ApiVersion::V2) => "raw V2",
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        let raw = [ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2].map(Self::Raw);
        raw.into_iter().chain([Self::Txn]).find(|content| content.name() == name)
    }
}

fn misfit(what: &str, api: ApiVersion) -> String {
    let (name, remedy) = (api.name(), "restore into a cluster with the backup's --api-version");
    format!("incompatible api version: the file has {what}, and the store has {name}: {remedy}")
}

/// Refuses a file that its client says is of another API version. V1 is also the value of clients
/// that say nothing. `first` and `last` are the file's keys in this cluster.
pub(super) fn check_version(api: ApiVersion, said: i32, keys: [&[u8]; 2]) -> Result<(), String> {
    let said = u8::try_from(said).ok().and_then(ApiVersion::from_number);
    let said = said.ok_or_else(|| misfit("an unknown version", api))?;
    let is_of_tidb =
        keys[0].first() == keys[1].first() && matches!(keys[0].first(), Some(b'm' | b't'));
    match (said, api) {
        (ApiVersion::V1, _) => Ok(()),
        (ApiVersion::V2, ApiVersion::V1) if is_of_tidb => Ok(()),
        _ if said == api => Ok(()),
        _ => Err(misfit(said.name(), api)),
    }
}

/// The form of a file. `key` is its first key, without the engine's prefix.
pub(super) fn choose(
    api: ApiVersion,
    request: &wire::DownloadRequest,
    cf: Cf,
    content: Option<Content>,
    key: &[u8],
) -> Result<Form, String> {
    let request_type = wire::DownloadRequestType::try_from(request.request_type)
        .map_err(|_| format!("unknown type of download {}", request.request_type))?;
    let plain_prefixes = request_type == wire::DownloadRequestType::Keyspace;
    let is_version = split_versioned(key).is_ok_and(|(place, _)| base::is_border(place));
    match (api, content) {
        (_, Some(Content::Raw(of))) if of != api => Err(misfit(Content::Raw(of).name(), api)),
        (ApiVersion::V1Ttl, Some(Content::Txn)) => Err(misfit(Content::Txn.name(), api)),
        (ApiVersion::V1Ttl, _) | (ApiVersion::V1, Some(Content::Raw(_))) => Ok(Form::Raw),
        (ApiVersion::V1, None) if !is_version || request.is_raw_kv => Ok(Form::Raw),
        (ApiVersion::V2, _) if !is_version => Err(misfit("keys without a version", api)),
        (ApiVersion::V2, _)
            if key[0] == b'r' && cf == Cf::Default && content != Some(Content::Txn) =>
        {
            Ok(Form::VersionedRaw)
        }
        _ => Ok(Form::Versions { plain_prefixes }),
    }
}

/// Refuses an entry that reads of this store would stumble over. The key is in region form.
pub(super) fn check_entry(
    api: ApiVersion,
    form: Form,
    cf: Cf,
    key: &[u8],
    value: &[u8],
) -> Result<(), String> {
    let has_expiry = || {
        let expiry = value.last_chunk().map(|bytes| u64::from_be_bytes(*bytes));
        expiry.is_some_and(|expiry_s| expiry_s < EXPIRY_MAX_S)
    };
    let what = match (api, form) {
        _ if cf == Cf::Lock && (form != Form::Raw || Lock::decode(value).is_ok()) => "locks",
        (ApiVersion::V1Ttl, _) if !has_expiry() => "values without an expiry time",
        (ApiVersion::V2, Form::VersionedRaw) if key.first() != Some(&b'r') => "keys of two modes",
        (ApiVersion::V2, Form::VersionedRaw) if !api.is_raw_value(value) => "values without flags",
        (ApiVersion::V2, Form::Versions { .. })
            if !matches!(key.first(), Some(b'm' | b't' | b'x')) =>
        {
            "keys of transactions outside of any keyspace"
        }
        (_, Form::Versions { .. }) if cf == Cf::Write && Write::decode(value).is_err() => {
            "entries in family write that are no records"
        }
        _ => return Ok(()),
    };
    Err(misfit(what, api))
}

#[cfg(test)]
mod tests {
    use base::TimeStamp;
    use txn::mvcc::Key;

    use super::*;

    fn version(key: &'static str) -> Vec<u8> {
        Key::new(key).versioned_region(TimeStamp(7)).to_vec()
    }

    #[test]
    fn in_v2_the_key_decides_and_not_the_flag() {
        for is_raw_kv in [false, true] {
            let request = wire::DownloadRequest { is_raw_kv, ..Default::default() };
            let form = |key: &[u8]| choose(ApiVersion::V2, &request, Cf::Default, None, key);
            assert_eq!(form(&version("r000k")), Ok(Form::VersionedRaw));
            assert_eq!(form(&version("x000k")), Ok(Form::Versions { plain_prefixes: false }));
            assert!(form(b"raw key of V1").is_err());
        }
    }

    #[test]
    fn a_file_of_another_version_is_refused() {
        let all = [ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2];
        for (of, api) in all.into_iter().flat_map(|of| all.map(|api| (of, api))) {
            let content = Content::named(Content::Raw(of).name());
            let form = choose(api, &Default::default(), Cf::Default, content, &version("r000"));
            assert_eq!(form.is_ok(), of == api, "{of:?} into {api:?}");
            let said = check_version(api, of.number().into(), [b"r", b"r"]);
            assert_eq!(said.is_ok(), of == api || of == ApiVersion::V1, "{of:?} into {api:?}");
        }
        assert_eq!(check_version(ApiVersion::V1, 2, [b"t1", b"t2"]), Ok(()), "TiDB's keys");
        let stored =
            |value: &[u8]| check_entry(ApiVersion::V1Ttl, Form::Raw, Cf::Default, b"k", value);
        assert!(stored(b"hello, world").is_err() && stored(b"v\0\0\0\0\0\0\0\0").is_ok());
    }
}
