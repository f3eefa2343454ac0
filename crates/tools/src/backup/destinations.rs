//! Which folder or bucket a name means. `docs/backup.md` lists the settings. Refuses archive
//! storage classes, such as Glacier.

use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, mpsc};

use backup::storage::{Directory, OnWait, RetryPolicy};
use backup::{BackupError, Destination, Destinations};
use cloud::bucket::{Bucket, Keys};
use percent_encoding::percent_decode_str;
use proto::backup::storage_backend::Backend;
use proto::backup::{AzureBlobStorage, Gcs, Local, S3, StorageBackend};
use runtime::Runtime;
use storage::disk::RealDisk;

const SCHEMES: [&str; 5] = ["s3", "gs", "gcs", "azure", "azblob"];

/// The folders of this machine, and the buckets that its environment has credentials for.
pub(super) struct RealDestinations {
    pub(super) runtime: Runtime,
    pub(super) patience: RetryPolicy,
    pub(super) on_wait: OnWait,
}

impl RealDestinations {
    /// The outcome of `work`, unless a file system keeps it beyond the patience.
    pub(super) fn in_time<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (limit, (send, receive)) = (self.patience.for_bytes(0), mpsc::channel());
        let thread = std::thread::Builder::new().spawn(move || drop(send.send(work())));
        thread.map_err(|why| format!("no thread can be started: {why}"))?;
        let late = |_| format!("the file system gives no answer (tried for {} s)", limit.as_secs());
        receive.recv_timeout(limit).map_err(late)?
    }
}

impl Destinations for RealDestinations {
    fn open(&self, name: &str) -> Result<Destination, BackupError> {
        let place = |name, address, storage, backend| Destination {
            name,
            address,
            storage,
            backend: StorageBackend { backend: Some(backend) },
            runtime: self.runtime.clone(),
            patience: self.patience,
            on_wait: self.on_wait.clone(),
        };
        let path = name.strip_prefix("file://").or(name.strip_prefix("local://")).unwrap_or(name);
        // `s3:/b` is a slip, and no folder named `s3:`.
        let is_url = |(scheme, _): (&str, &str)| SCHEMES.contains(&&scheme.to_lowercase()[..]);
        if !path.is_empty() && !path.contains("://") && !path.split_once(":/").is_some_and(is_url) {
            let own = PathBuf::from(path);
            let whole = self.in_time(move || whole_path(&own));
            let whole = whole.map_err(|why| BackupError(format!("{path}: {why}")))?;
            let folder = Directory::new(Arc::new(RealDisk), self.runtime.clone(), Path::new(path));
            let backend = Backend::Local(Local { path: whole.clone() });
            return Ok(place(path.to_owned(), whole, Arc::new(folder), backend));
        }
        let backend = backend(name, |name| std::env::var(name).ok()).map_err(BackupError)?;
        let without_settings = name.split('?').next().unwrap_or_default();
        let bucket = Bucket::of(&backend)
            .map_err(|why| BackupError(format!("{without_settings}: {why}")))?;
        Ok(place(bucket.to_string(), name.to_owned(), Arc::new(bucket), backend))
    }
}

/// The path from the root and without links. Its end need not be there yet.
fn whole_path(path: &Path) -> Result<String, String> {
    let mut whole = PathBuf::new();
    for part in std::path::absolute(path).map_err(|error| error.to_string())?.components() {
        match part {
            Component::ParentDir => drop(whole.pop()),
            part => whole.push(part),
        }
        whole = whole.canonicalize().unwrap_or(whole);
    }
    whole.into_os_string().into_string().map_err(|_| "its whole path is no text".to_owned())
}

/// The settings of a URL.
struct Settings<'a> {
    /// Names and values that were not taken yet.
    left: Vec<(&'a str, String)>,
    /// The names that were asked for.
    known: Vec<&'static str>,
}

impl<'a> Settings<'a> {
    fn of(query: &'a str) -> Result<Self, String> {
        let mut left = Vec::<(&str, String)>::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
            if left.iter().any(|(known, other)| *known == name && *other != value) {
                return Err(format!("{name} is given twice"));
            }
            left.push((name, value));
        }
        Ok(Self { left, known: Vec::new() })
    }

    /// Empty if the setting is not there.
    fn take(&mut self, name: &'static str) -> String {
        self.known.push(name);
        let given = self.left.extract_if(.., |(given, _)| *given == name);
        given.last().map_or_else(String::new, |(_, value)| value)
    }

    /// The error does not show the value, which may be a secret.
    fn check_all_taken(&self) -> Result<(), String> {
        let Some((name, _)) = self.left.first() else { return Ok(()) };
        Err(format!("{name}: the settings of this URL are {}", self.known.join(", ")))
    }
}

/// The bucket of a URL. `of` looks into the environment.
fn backend(url: &str, of: impl Fn(&str) -> Option<String>) -> Result<Backend, String> {
    let (place, query) = url.split_once('?').unwrap_or((url, ""));
    let (scheme, path) = place.split_once("://").unwrap_or_default();
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let (bucket, prefix) = (bucket.to_owned(), prefix.to_owned());
    let at_place = |why: String| format!("{place}: {why}");
    let mut settings = Settings::of(query).map_err(at_place)?;
    let or = |given: String, names: &[&str]| {
        let values = [given].into_iter().chain(names.iter().filter_map(|name| of(name)));
        values.into_iter().find(|value| !value.is_empty()).unwrap_or_default()
    };
    let (endpoint, storage_class) = (settings.take("endpoint"), settings.take("storage-class"));
    let backend = match &scheme.to_ascii_lowercase()[..] {
        known if needs_thawing(known, &storage_class) => {
            return Err(format!(
                "{place}: storage-class {storage_class} cannot be read until it is thawed, and a \
                 backup reads its place: let a lifecycle rule of the bucket move finished backups"
            ));
        }
        known if SCHEMES.contains(&known) && bucket.is_empty() => {
            return Err(format!("{place}: there is no bucket: {scheme}://BUCKET/PREFIX has one"));
        }
        "s3" => {
            let endpoint = or(endpoint, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
            let region = or(settings.take("region"), &["AWS_REGION", "AWS_DEFAULT_REGION"]);
            let s3 = S3 { endpoint, region, bucket, prefix, storage_class, ..S3::default() };
            Backend::S3(with_s3_settings(s3, &mut settings).map_err(|why| at_place(why.into()))?)
        }
        "gs" | "gcs" => {
            let account = or(String::new(), &["GOOGLE_APPLICATION_CREDENTIALS"]);
            let gcs = Gcs { endpoint, bucket, prefix, storage_class, ..Gcs::default() };
            Backend::Gcs(Gcs { credentials_blob: service_account(&account), ..gcs })
        }
        "azure" | "azblob" => Backend::AzureBlobStorage(AzureBlobStorage {
            endpoint,
            bucket,
            prefix,
            storage_class,
            account_name: or(
                settings.take("account-name"),
                &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"],
            ),
            shared_key: or(String::new(), &["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY"]),
            access_sig: or(String::new(), &["AZURE_STORAGE_SAS_TOKEN"]),
            ..AzureBlobStorage::default()
        }),
        _ => {
            let text =
                "is no folder: a path is one, or file:///PATH; s3://BUCKET/PREFIX is a bucket";
            return Err(format!("{place:?} {text}, as are gs:// and azure://"));
        }
    };
    settings.check_all_taken().map(|()| backend).map_err(at_place)
}

/// Whether the service hands out objects of this class only after a request to restore them. GCS
/// and S3's `GLACIER_IR` hand out theirs at once.
fn needs_thawing(scheme: &str, class: &str) -> bool {
    let frozen: &[&str] = match scheme {
        "s3" => &["GLACIER", "DEEP_ARCHIVE"],
        "azure" | "azblob" => &["Archive"],
        _ => &[],
    };
    frozen.iter().any(|frozen| frozen.eq_ignore_ascii_case(class))
}

/// The key of a service account, which works on any machine; empty for other credentials.
fn service_account(path: &str) -> String {
    std::fs::read_to_string(path).ok().filter(|it| it.contains("private_key")).unwrap_or_default()
}

fn with_s3_settings(s3: S3, settings: &mut Settings<'_>) -> Result<S3, &'static str> {
    let force_path_style = match &settings.take("force-path-style").to_ascii_lowercase()[..] {
        // A server of one's own mostly has no name for each bucket.
        "" => !s3.endpoint.is_empty(),
        "true" => true,
        "false" => false,
        _ => return Err("force-path-style is true or false"),
    };
    let keys = Keys::from_environment().ok();
    let (access_key, secret_access_key, token) =
        keys.map(|it| (it.id, it.secret, it.token)).unwrap_or_default();
    Ok(S3 {
        force_path_style,
        access_key,
        secret_access_key,
        session_token: token.unwrap_or_default(),
        // A store must not fall back on a region of its own.
        region: if s3.region.is_empty() { "us-east-1".to_owned() } else { s3.region },
        provider: settings.take("provider"),
        acl: settings.take("acl"),
        sse: settings.take("sse"),
        sse_kms_key_id: settings.take("sse-kms-key-id"),
        ..s3
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s3(url: &str, endpoint: &str) -> Result<S3, String> {
        match backend(url, |name| (name == "AWS_ENDPOINT_URL").then(|| endpoint.to_owned()))? {
            Backend::S3(s3) => Ok(s3),
            _ => Err("another provider".to_owned()),
        }
    }

    #[test]
    fn the_url_counts_before_the_environment() {
        let plain = s3("s3://b/some/prefix", "").expect("a bucket");
        assert_eq!([plain.bucket, plain.prefix, plain.region], ["b", "some/prefix", "us-east-1"]);
        assert!(
            !plain.force_path_style && s3("s3://b", "http://e").expect("a bucket").force_path_style
        );
        let own = s3("s3://b?endpoint=http://u/s3&region=r&force-path-style=False", "http://e");
        let own = own.expect("a bucket");
        assert_eq!(
            (&own.endpoint[..], &own.region[..], own.force_path_style),
            ("http://u/s3", "r", false)
        );
    }

    #[test]
    fn values_may_be_escaped_and_classes_that_are_read_at_once_are_taken() {
        let own = s3("s3://b?sse=aws%3Akms&storage-class=GLACIER_IR", "").expect("a bucket");
        assert_eq!([own.sse, own.storage_class], ["aws:kms", "GLACIER_IR"]);
        assert!(backend("gs://b?storage-class=ARCHIVE", |_| None).is_ok());
    }

    #[test]
    fn a_wrong_url_is_refused_without_its_secrets() {
        for (url, words) in [
            ("s3://", "there is no bucket"),
            ("s4://x", "\"s4://x\" is no folder"),
            ("s3://b?secret-access-key=hush", "secret-access-key: the settings"),
            ("s3://b?force-path-style=hush", "true or false"),
            ("s3://b?sse=AES256&sse=hush", "sse is given twice"),
            ("s3://b?storage-class=GLACIER", "cannot be read until it is thawed"),
            ("s3://b?storage-class=deep_archive", "cannot be read until it is thawed"),
            ("azure://b?storage-class=Archive", "cannot be read until it is thawed"),
            ("gs://b?region=hush", "are endpoint, storage-class"),
        ] {
            assert!(
                s3(url, "").is_err_and(|why| why.contains(words) && !why.contains("hush")),
                "{url}"
            );
        }
    }
}
