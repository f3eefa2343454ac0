//! Which bucket a URL names.
//!
//! | setting | from |
//! | --- | --- |
//! | server | `endpoint=` in the URL, `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`; else Amazon's |
//! | region | `region=` in the URL, `AWS_REGION`, `AWS_DEFAULT_REGION`; else `us-east-1` |
//! | keys | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` |
//!
//! With a server of one's own the bucket's name is in the path, with Amazon's it is in the host's.

use net::bucket::{Bucket, BucketSettings, Keys};

use crate::CommandError;

/// Bucket settings from a URL and the environment.
struct Settings<'a> {
    bucket: &'a str,
    prefix: &'a str,
    endpoint: Option<String>,
    region: String,
}

impl<'a> Settings<'a> {
    /// `of` looks into the environment.
    fn read(url: &'a str, of: impl Fn(&str) -> Option<String>) -> Result<Self, CommandError> {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() {
            let text = format!("s3://{url}: there is no bucket: s3://BUCKET/PREFIX has one");
            return Err(CommandError::new(text));
        }
        let mut endpoint = None;
        let mut region = None;
        for setting in query.split('&').filter(|setting| !setting.is_empty()) {
            match setting.split_once('=') {
                Some(("endpoint", value)) => endpoint = Some(value.to_owned()),
                Some(("region", value)) => region = Some(value.to_owned()),
                _ => {
                    let text = "the settings of a URL are endpoint=URL and region=NAME";
                    return Err(CommandError::new(format!("s3://{url}: {setting}: {text}")));
                }
            }
        }
        let of = |name: &str| of(name).filter(|value| !value.is_empty());
        let endpoint = endpoint.or_else(|| of("AWS_ENDPOINT_URL_S3"));
        let endpoint = endpoint.or_else(|| of("AWS_ENDPOINT_URL"));
        let region = region.or_else(|| of("AWS_REGION")).or_else(|| of("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        Ok(Self { bucket, prefix: prefix.trim_matches('/'), endpoint, region })
    }
}

/// The bucket of a URL, without its `s3://`.
pub(super) fn open(url: &str) -> Result<Bucket, CommandError> {
    let of = |name: &str| std::env::var(name).ok();
    let Settings { bucket, prefix, endpoint, region } = Settings::read(url, of)?;
    let failed = |why: String| CommandError::new(format!("s3://{bucket}: {why}"));
    let settings = BucketSettings {
        name: bucket.to_owned(),
        prefix: prefix.to_owned(),
        in_path: endpoint.is_some(),
        endpoint,
        region,
        keys: Keys::from_environment().map_err(|name| failed(format!("{name} is not set")))?,
        headers: Vec::new(),
    };
    Bucket::open(settings).map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_comes_before_the_environment() {
        let of = |name: &str| match name {
            "AWS_ENDPOINT_URL" => Some("http://127.0.0.1:9".to_owned()),
            "AWS_REGION" => Some("eu-west-1".to_owned()),
            _ => None,
        };
        let read = |url| Settings::read(url, of).map_err(|error| error.to_string());
        let plain = read("backups/a/b/").expect("a right URL");
        assert_eq!((plain.bucket, plain.prefix), ("backups", "a/b"));
        assert_eq!(plain.endpoint.as_deref(), Some("http://127.0.0.1:9"));
        let own = read("backups?region=x&endpoint=http://127.0.0.1:8").expect("a right URL");
        assert_eq!((own.endpoint.as_deref(), &own.region[..]), (Some("http://127.0.0.1:8"), "x"));
        assert_eq!((own.prefix, &plain.region[..]), ("", "eu-west-1"));
        assert!(read("/a").is_err_and(|why| why.contains("no bucket")));
        assert!(read("a?key=b").is_err_and(|why| why.contains("key=b")));
    }
}
