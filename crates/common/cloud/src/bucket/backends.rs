//! Clients of `object_store` for the backends that requests name. Has the timeouts of connecting
//! and of requests.
//!
//! Credentials come from the request, else from the environment. A metadata service is asked only
//! for the provider's own servers: another server could not use what the service hands out.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use net::address::{host, host_and_port};
use net::secret;
use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider, Checksum,
};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{Attribute, Attributes, ClientOptions, RetryConfig};
use proto::backup::storage_backend::Backend;
use proto::backup::{AzureBlobStorage, Gcs, S3};
use reqwest::header::{HeaderMap, HeaderValue};

use super::{Bucket, Store, regions};

/// For DNS, TCP and TLS together. TiKV's client allows 3.1 s for TCP alone.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The limit of a request. The default of 30 s would fail 24 MiB on a line below 7 Mbit/s.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Variables by which EKS and ECS hand a role to a program.
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const TASK_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const POD_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const POD_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The canned ACLs that S3 documents for objects.
const CANNED_ACLS: [&str; 7] = [
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
];

/// BR knows an error of its settings by these first words.
pub(crate) const BAD: &str = "bad storage backend: ";

type Headers = Vec<(&'static str, String)>;

/// The keys of an account.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// The access key id, sent with each request.
    pub id: String,
    /// The secret key, used for signing.
    pub secret: String,
    /// The session token of temporary keys.
    pub token: Option<String>,
}

impl Keys {
    /// The keys in the environment. An error is the name of a variable that is missing.
    pub fn from_environment() -> Result<Self, &'static str> {
        Ok(Self {
            id: variable("AWS_ACCESS_KEY_ID").ok_or("AWS_ACCESS_KEY_ID")?,
            secret: variable("AWS_SECRET_ACCESS_KEY").ok_or("AWS_SECRET_ACCESS_KEY")?,
            token: variable("AWS_SESSION_TOKEN"),
        })
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn given(value: &str) -> Option<&str> {
    Some(value).filter(|value| !value.is_empty())
}

pub(super) fn open(backend: &Backend, mut headers: Headers) -> Result<Bucket, String> {
    // reqwest takes the provider of the process. An error says that one is installed.
    let _ = net::certificates::provider().install_default();
    let (scheme, bucket, prefix, endpoint, class) = match backend {
        Backend::S3(it) => {
            headers.extend(s3_acl(it)?);
            ("s3", &it.bucket, &it.prefix, &it.endpoint, &it.storage_class)
        }
        Backend::Gcs(it) => {
            headers.extend(given(&it.predefined_acl).map(|acl| ("x-goog-acl", with_hyphens(acl))));
            ("gs", &it.bucket, &it.prefix, &it.endpoint, &it.storage_class)
        }
        Backend::AzureBlobStorage(it) => {
            ("azure", &it.bucket, &it.prefix, &it.endpoint, &it.storage_class)
        }
        _ => return Err("bad storage backend: stores know S3, GCS, Azure and folders".to_owned()),
    };
    let client = |headers| match backend {
        Backend::S3(it) => Ok(Arc::new(s3(it, headers)?) as _),
        Backend::Gcs(it) => gcs(it, headers),
        Backend::AzureBlobStorage(it) => azure(it),
        _ => unreachable!("other backends are refused"),
    };
    let store = client(Vec::new())?;
    let creator = (!headers.is_empty()).then(|| client(headers)).transpose()?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    // A secret key may hold a slash, which makes the rest of the key the prefix.
    if bucket.contains([':', '@']) {
        return Err(bad("the name of a bucket has no : or @: keys come from the environment"));
    }
    if bucket.is_empty() || !bucket.chars().all(is_allowed) {
        return Err(format!("bad storage backend: {bucket:?} is no name of a bucket"));
    }
    let url = format!("{scheme}://{bucket}");
    if !class.chars().all(|c| c.is_ascii_graphic()) {
        return Err(bad(format!("{class:?} is no storage class")));
    }
    let class = given(class).map(|class| (Attribute::StorageClass, class.to_owned()));
    Ok(Bucket {
        store,
        creator,
        has_answered: AtomicBool::new(false),
        prefix: Path::parse(prefix.trim_matches('/')).map_err(bad)?,
        attributes: Attributes::from_iter(class),
        server: given(endpoint).map_or(&url[..], host_and_port).to_owned(),
        url,
    })
}

fn bad(error: impl ToString) -> String {
    format!("{BAD}{}", secret::hide(&error.to_string()))
}

/// The caller decides how long to go on.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// An endpoint as a URL. Without a scheme the server speaks TLS.
fn url_of(endpoint: &str) -> Result<Option<String>, String> {
    let Some(endpoint) = given(endpoint.trim_end_matches('/')) else { return Ok(None) };
    let url =
        if endpoint.contains("://") { endpoint.into() } else { format!("https://{endpoint}") };
    // `object_store` panics at a URL that it cannot parse.
    let parsed =
        reqwest::Url::parse(&url).ok().filter(|_| url.parse::<tonic::codegen::http::Uri>().is_ok());
    match parsed {
        Some(parsed) if parsed.password().is_some() => {
            Err(bad("the endpoint has a password: keys come from the environment"))
        }
        Some(parsed) if ["http", "https"].contains(&parsed.scheme()) => Ok(Some(url)),
        _ => Err(bad(format!("the endpoint {url:?} is no http or https URL"))),
    }
}

/// `has_keys`: no other server is asked for credentials.
fn options(url: Option<&str>, has_keys: bool) -> ClientOptions {
    // A client reads the machine's certificate authorities.
    base::may_wait();
    let is_plain = url.is_some_and(|url| url.starts_with("http://"));
    let options = ClientOptions::new()
        .with_allow_http(is_plain)
        // A machine without a list of authorities can still reach such a server.
        .with_no_system_certificates(is_plain && has_keys)
        .with_connect_timeout(CONNECT_TIMEOUT)
        .with_timeout(TIMEOUT);
    match url.filter(|url| is_loopback(host(host_and_port(url)))) {
        // A proxy that excludes every host takes the place of those in the environment.
        Some(url) => options.with_proxy_url(url).with_proxy_excludes("*,127.0.0.0/8,::1"),
        None => options,
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The URL that requests go to, and whether the bucket's name stands before the server's.
fn s3_address(s3: &S3) -> Result<(Option<String>, bool), String> {
    let url = url_of(&s3.endpoint)?.or_else(|| regions::other_url("s3", &region_of(s3)));
    let is_number = |url: &str| host(host_and_port(url)).parse::<std::net::IpAddr>().is_ok();
    // A wildcard certificate does not cover a name with dots.
    let in_host =
        !s3.force_path_style && !s3.bucket.contains('.') && !url.as_deref().is_some_and(is_number);
    let with_bucket = |url: String| url.replacen("://", &format!("://{}.", s3.bucket), 1);
    Ok((if in_host { url.map(with_bucket) } else { url }, in_host))
}

/// `None`: the program has a role.
fn s3_keys(s3: &S3) -> Result<Option<Keys>, String> {
    if let (Some(id), Some(secret)) = (given(&s3.access_key), given(&s3.secret_access_key)) {
        let token = given(&s3.session_token).map(str::to_owned);
        return Ok(Some(Keys { id: id.to_owned(), secret: secret.to_owned(), token }));
    }
    let missing = match Keys::from_environment() {
        Ok(keys) => return Ok(Some(keys)),
        Err(missing) => missing,
    };
    let is_amazon = s3.endpoint.is_empty() || regions::is_amazon(host(host_and_port(&s3.endpoint)));
    let is_off =
        variable("AWS_EC2_METADATA_DISABLED").is_some_and(|off| off.eq_ignore_ascii_case("true"));
    // Without one of these, `object_store` goes on to the metadata service.
    let ways: [&[&str]; 3] = [&[WEB_IDENTITY, "AWS_ROLE_ARN"], &[TASK_PATH], &[POD_URL, POD_TOKEN]];
    let unset = |way: &[&'static str]| way.iter().copied().find(|name| variable(name).is_none());
    let is_handed = ways.iter().any(|way| unset(way).is_none());
    let begun = ways.iter().find(|way| variable(way[0]).is_some()).and_then(|way| unset(way));
    let has_role = is_handed || is_amazon && !is_off && begun.is_none();
    let has_half = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
        .into_iter()
        .any(|name| variable(name).is_some());
    if has_role && !has_half {
        return Ok(None);
    }
    let missing = begun.filter(|_| !has_half).unwrap_or(missing);
    // BR looks for the first words.
    Err(format!("credential info not found: {missing} is not set"))
}

fn region_of(s3: &S3) -> String {
    regions::chosen(&s3.region, variable)
}

/// The means to call another service of AWS.
pub(crate) struct Aws {
    /// `None`: Amazon's own server.
    pub(crate) url: Option<String>,
    pub(crate) region: String,
    pub(crate) credentials: AwsCredentialProvider,
    pub(crate) options: ClientOptions,
}

/// Takes endpoint, region and keys as for a bucket: `object_store` hands out its search for
/// credentials only as a part of a bucket's client.
pub(crate) fn aws(account: S3) -> Result<Aws, String> {
    let _ = net::certificates::provider().install_default();
    let account = S3 { bucket: "unused".to_owned(), force_path_style: true, ..account };
    let credentials = s3(&account, Vec::new())?.credentials().clone();
    let url = url_of(&account.endpoint)?;
    let options = options(url.as_deref(), true);
    Ok(Aws { url, region: region_of(&account), credentials, options })
}

fn s3_acl(s3: &S3) -> Result<Option<(&'static str, String)>, String> {
    let Some(acl) = given(&s3.acl) else { return Ok(None) };
    // Some servers pass over a name that they do not know.
    if has_amazons_ways(s3) && !CANNED_ACLS.contains(&acl) {
        return Err(bad(format!("acl is one of {}", CANNED_ACLS.join(", "))));
    }
    Ok(Some(("x-amz-acl", acl.to_owned())))
}

fn has_amazons_ways(s3: &S3) -> bool {
    ["", "aws"].contains(&&s3.provider[..])
}

/// The kind of encryption at the server. S3 uses a key of the KMS only if the kind is named too.
fn s3_encryption(s3: &S3) -> Result<Option<&str>, String> {
    match (&s3.sse[..], given(&s3.sse_kms_key_id)) {
        ("", key) => Ok(key.map(|_| "aws:kms")),
        (kind @ ("aws:kms" | "aws:kms:dsse"), _) | (kind @ "AES256", None) => Ok(Some(kind)),
        ("AES256", Some(_)) => Err(bad("sse-kms-key-id needs sse=aws:kms, not AES256")),
        _ => Err(bad("sse is one of AES256, aws:kms, aws:kms:dsse")),
    }
}

fn s3(s3: &S3, headers: Headers) -> Result<AmazonS3, String> {
    if !s3.profile.is_empty() {
        return Err(bad("stores read no profiles of S3"));
    }
    if !s3.role_arn.is_empty() && variable(WEB_IDENTITY).is_none() {
        return Err(bad("a role of S3 is assumed only with AWS_WEB_IDENTITY_TOKEN_FILE"));
    }
    if !s3.external_id.is_empty() {
        return Err(bad("a role of S3 is assumed without an external id"));
    }
    let (url, in_host) = s3_address(s3)?;
    let keys = if s3.role_arn.is_empty() { s3_keys(s3)? } else { None };
    let region = region_of(s3);
    let texts = keys.iter().flat_map(|keys| [&keys.id].into_iter().chain(&keys.token));
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        || texts.into_iter().any(|text| !text.chars().all(|c| c.is_ascii_graphic()))
    {
        return Err(bad("the region, the key id or the token has a character that is not allowed"));
    }
    let options =
        options(url.as_deref(), keys.is_some()).with_default_headers(header_map(headers)?);
    let mut builder = match keys {
        Some(Keys { id, secret, token }) => {
            let builder =
                AmazonS3Builder::new().with_access_key_id(id).with_secret_access_key(secret);
            token.into_iter().fold(builder, AmazonS3Builder::with_token)
        }
        None => s3_with_own_role(&region),
    };
    if let Some(kind) = s3_encryption(s3)? {
        builder = builder.with_config("aws_server_side_encryption".parse().map_err(bad)?, kind);
    }
    if let Some(key) = given(&s3.sse_kms_key_id) {
        builder = builder.with_config("aws_sse_kms_key_id".parse().map_err(bad)?, key);
    }
    if let Some(role) = given(&s3.role_arn) {
        builder = builder.with_config(AmazonS3ConfigKey::RoleArn, role);
    }
    // Amazon wants a checksum wherever Object Lock retains objects; other providers may refuse it.
    if s3.object_lock_enabled || has_amazons_ways(s3) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(url) = url {
        // `AWS_ENDPOINT_URL_S3` would count before `with_endpoint`.
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, url);
    }
    let builder = builder
        .with_bucket_name(&s3.bucket)
        .with_region(region)
        .with_virtual_hosted_style_request(in_host)
        // Not every server has the call that deletes many objects.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries())
        .with_client_options(options);
    builder.build().map_err(bad)
}

/// A client that finds its credentials in the environment of the process.
fn s3_with_own_role(region: &str) -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::from_env();
    let sts = regions::other_url("sts", region);
    if let Some(url) = sts.filter(|_| variable("AWS_ENDPOINT_URL_STS").is_none()) {
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, url);
    }
    let service = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    service.into_iter().fold(builder, AmazonS3Builder::with_metadata_endpoint)
}

fn header_map(headers: Headers) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.insert(name, HeaderValue::try_from(value).map_err(bad)?);
    }
    Ok(map)
}

fn gcs(gcs: &Gcs, headers: Headers) -> Result<Arc<dyn Store>, String> {
    let url = url_of(&gcs.endpoint)?;
    let mut builder = match given(&gcs.credentials_blob) {
        Some(key) => GoogleCloudStorageBuilder::new().with_service_account_key(key),
        None => GoogleCloudStorageBuilder::from_env(),
    };
    if let Some(url) = &url {
        let keys = [
            GoogleConfigKey::ServiceAccount,
            GoogleConfigKey::ServiceAccountKey,
            GoogleConfigKey::ApplicationCredentials,
        ];
        if keys.iter().all(|key| builder.get_config_value(key).is_none()) {
            return Err(
                "credential info not found: GOOGLE_APPLICATION_CREDENTIALS is not set".into()
            );
        }
        // BR names the endpoint of the JSON API; objects are below the server itself.
        builder = builder.with_base_url(url.trim_end_matches("/storage/v1"));
    }
    let options = options(url.as_deref(), false).with_default_headers(header_map(headers)?);
    let builder = builder.with_bucket_name(&gcs.bucket).with_retry(no_retries());
    Ok(Arc::new(builder.with_client_options(options).build().map_err(bad)?))
}

/// The XML API of GCS writes `projectPrivate` as `project-private`.
fn with_hyphens(name: &str) -> String {
    let lower = |c: char| c.is_uppercase().then_some('-').into_iter().chain(c.to_lowercase());
    name.chars().flat_map(lower).collect()
}

fn azure(azure: &AzureBlobStorage) -> Result<Arc<dyn Store>, String> {
    if !azure.encryption_scope.is_empty() {
        return Err(bad("stores know no encryption scopes of Azure"));
    }
    let url = url_of(&azure.endpoint)?;
    let customer_key = azure.encryption_key.as_ref().map_or("", |key| &key.encryption_key);
    let mut builder = MicrosoftAzureBuilder::from_env().with_container_name(&azure.bucket);
    for (key, value) in [
        (AzureConfigKey::AccountName, &azure.account_name[..]),
        (AzureConfigKey::AccessKey, &azure.shared_key),
        (AzureConfigKey::SasKey, &azure.access_sig),
    ] {
        builder = given(value).into_iter().fold(builder, |to, value| to.with_config(key, value));
    }
    builder =
        given(customer_key).into_iter().fold(builder, MicrosoftAzureBuilder::with_encryption_key);
    let has = |key| builder.get_config_value(&key).is_some();
    let has_keys = has(AzureConfigKey::AccessKey) || has(AzureConfigKey::SasKey);
    let is_own = url.as_deref().is_none_or(|url| host_and_port(url).ends_with(".windows.net"));
    if !has_keys && !is_own && !has(AzureConfigKey::ClientSecret) {
        return Err("credential info not found: AZURE_STORAGE_ACCOUNT_KEY is not set".to_owned());
    }
    let builder = builder.with_client_options(options(url.as_deref(), has_keys));
    // `AZURE_STORAGE_USE_EMULATOR` would count before the endpoint.
    let at =
        |builder: MicrosoftAzureBuilder, url| builder.with_use_emulator(false).with_endpoint(url);
    let builder = url.into_iter().fold(builder, at);
    Ok(Arc::new(builder.with_retry(no_retries()).build().map_err(bad)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(bucket: &str, endpoint: &str, force_path_style: bool) -> (Option<String>, bool) {
        let (bucket, endpoint) = (bucket.to_owned(), endpoint.to_owned());
        s3_address(&S3 { bucket, endpoint, force_path_style, ..S3::default() }).expect("a URL")
    }

    #[test]
    fn the_name_of_a_bucket_stands_in_the_path_or_before_the_server() {
        let at = |url: &str, in_host| (Some(url.to_owned()), in_host);
        assert_eq!(address("b", "", false), (None, true));
        assert_eq!(address("my.backups", "", false), (None, false), "no certificate covers it");
        assert_eq!(address("b", "s3.example", false), at("https://b.s3.example", true));
        let with_path = "http://s3.example/storage/v1/s3";
        assert_eq!(address("b", with_path, true), at(with_path, false));
        assert_eq!(address("b", "http://127.0.0.1:9/", false), at("http://127.0.0.1:9", false));
    }

    #[test]
    fn settings_that_make_no_request_are_refused() {
        let good = S3 {
            endpoint: "http://127.0.0.1:9".to_owned(),
            bucket: "b".to_owned(),
            access_key: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            ..S3::default()
        };
        let opened = |s3| open(&Backend::S3(s3), Vec::new()).map(|bucket| bucket.to_string());
        assert_eq!(
            opened(S3 { prefix: "/a/b/".into(), ..good.clone() }).as_deref(),
            Ok("s3://b/a/b/")
        );
        for bad in [
            S3 { endpoint: "http://a b".into(), ..good.clone() },
            S3 { endpoint: "ftp://127.0.0.1".into(), ..good.clone() },
            S3 { bucket: "a b".into(), ..good.clone() },
            S3 { region: "a\nb".into(), ..good.clone() },
            S3 { access_key: "id\r".into(), ..good.clone() },
            S3 { acl: "privat".into(), ..good.clone() },
            S3 { sse: "sse-c".into(), ..good.clone() },
            S3 { sse: "AES256".into(), sse_kms_key_id: "k".into(), ..good.clone() },
            S3 { storage_class: "a\nb".into(), ..good.clone() },
            S3 { external_id: "e".into(), ..good.clone() },
            S3 { profile: "p".into(), ..good },
        ] {
            assert!(opened(bad).is_err_and(|why| why.starts_with("bad storage backend")));
        }
    }
}
