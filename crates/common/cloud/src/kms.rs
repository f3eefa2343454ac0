//! The two calls of AWS KMS that a master key needs. Credentials, signature and connection are
//! those of a bucket of S3.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use net::{host_and_port, secret};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector, HttpRequestBody, ReqwestConnector};
use proto::backup::S3;
use serde_json::{Value, json};
use tonic::codegen::http::Request;

use crate::bucket::errors::one_line;
use crate::bucket::{backends, regions};

/// For one try, with the request for a role's credentials.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The waits between tries. Amazon's own clients try three times too.
const WAITS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

/// `Decrypt` names so a ciphertext that another key, or no KMS, has made.
const WRONG_KEY: [&str; 2] = ["IncorrectKeyException", "InvalidCiphertextException"];

/// Refusals with status 400 that pass.
const PASSING: [&str; 2] = ["ThrottlingException", "LimitExceededException"];

/// A master key in a KMS. Empty texts leave the choice to the environment.
#[derive(Clone, Default)]
pub struct KmsSettings {
    /// The id, ARN or alias of the key.
    pub key_id: String,
    /// The region, as named in signatures.
    pub region: String,
    /// The server's URL, if not Amazon's for the region.
    pub endpoint: String,
    /// The access key id.
    pub access_key: String,
    /// The secret key.
    pub secret_access_key: String,
}

/// Why a call has no result. The text is one line without secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// Another key has wrapped the ciphertext.
    #[error("another key of the KMS has wrapped the master key")]
    WrongKey,
    /// Settings or rights have to change.
    #[error("{0}")]
    Refused(String),
    /// A later try may work.
    #[error("{0}")]
    Unreachable(String),
}

/// The way to one key of a KMS.
pub struct Kms {
    key_id: String,
    region: String,
    url: String,
    credentials: AwsCredentialProvider,
    client: HttpClient,
}

impl Kms {
    /// Nothing is sent yet.
    pub fn open(settings: KmsSettings) -> Result<Self, KmsError> {
        let KmsSettings { key_id, region, endpoint, access_key, secret_access_key } = settings;
        let refused = |text: String| KmsError::Refused(text.replace(backends::BAD, ""));
        let of_key = regions::of_arn(&key_id).filter(|_| region.is_empty());
        let region = of_key.map_or(region, str::to_owned);
        let account = S3 { region, endpoint, access_key, secret_access_key, ..S3::default() };
        let backends::Aws { url, region, credentials, options } =
            backends::aws(account).map_err(refused)?;
        let client = ReqwestConnector::default().connect(&options);
        let client = client.map_err(|error| refused(root_cause(&error)))?;
        let url = url.unwrap_or_else(|| regions::url("kms", &region));
        Ok(Self { key_id, region, url, credentials, client })
    }

    /// A new key of 256 bits, open and wrapped.
    pub async fn generate(&self) -> Result<([u8; 32], Vec<u8>), KmsError> {
        let request = json!({ "KeyId": self.key_id, "KeySpec": "AES_256" });
        let answer = self.call("GenerateDataKey", &request).await?;
        // An alias does not tell which key has to be kept.
        let key = one_line(answer["KeyId"].as_str().unwrap_or(&self.key_id));
        tracing::info!(key, "this key of the KMS wraps the new master key");
        Ok((self.field(&answer, "Plaintext")?, self.field(&answer, "CiphertextBlob")?))
    }

    /// The key that [`generate`](Self::generate) has wrapped. Without a key's id the KMS takes the
    /// key that the ciphertext names.
    pub async fn decrypt(&self, wrapped: &[u8]) -> Result<[u8; 32], KmsError> {
        let mut request = json!({ "CiphertextBlob": STANDARD.encode(wrapped) });
        if !self.key_id.is_empty() {
            request["KeyId"] = json!(self.key_id);
        }
        self.field(&self.call("Decrypt", &request).await?, "Plaintext")
    }

    fn server(&self) -> &str {
        host_and_port(&self.url)
    }

    fn field<T: TryFrom<Vec<u8>>>(&self, answer: &Value, name: &str) -> Result<T, KmsError> {
        let bytes = answer[name].as_str().and_then(|text| STANDARD.decode(text).ok());
        let value = bytes.filter(|bytes| !bytes.is_empty()).and_then(|bytes| bytes.try_into().ok());
        let server = self.server();
        value.ok_or_else(|| KmsError::Refused(format!("{server} answers as no KMS: no {name}")))
    }

    async fn call(&self, name: &str, request: &Value) -> Result<Value, KmsError> {
        let mut waits = WAITS.into_iter();
        loop {
            let answer = tokio::time::timeout(TIMEOUT, self.call_once(name, request)).await;
            let late = || format!("{} gave no answer in {} s", self.server(), TIMEOUT.as_secs());
            match (answer.unwrap_or_else(|_| Err(KmsError::Unreachable(late()))), waits.next()) {
                (Err(KmsError::Unreachable(_)), Some(wait)) => tokio::time::sleep(wait).await,
                (outcome, _) => return outcome,
            }
        }
    }

    async fn call_once(&self, name: &str, request: &Value) -> Result<Value, KmsError> {
        let server = self.server();
        let lost = |error: &dyn std::error::Error| {
            KmsError::Unreachable(format!("cannot reach {server}: {}", root_cause(error)))
        };
        let credential = self.credentials.get_credential().await.map_err(|error| {
            KmsError::Unreachable(format!("no credentials for AWS: {}", root_cause(&error)))
        })?;
        let mut request = Request::post(format!("{}/", self.url))
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{name}"))
            .body(HttpRequestBody::from(request.to_string()))
            .map_err(|error| KmsError::Refused(root_cause(&error)))?;
        let signer = AwsAuthorizer::new(&credential, "kms", &self.region);
        let signed = signer.try_authorize(&mut request, None);
        signed.map_err(|error| KmsError::Refused(root_cause(&error)))?;
        let answer = self.client.execute(request).await.map_err(|error| lost(&error))?;
        let status = answer.status().as_u16();
        let body = answer.into_body().bytes().await.map_err(|error| lost(&error))?;
        let body = serde_json::from_slice(&body).unwrap_or_default();
        if status == 200 { Ok(body) } else { Err(refusal(server, name, status, &body)) }
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => root_cause(cause),
        None => one_line(&secret::hide(&error.to_string())),
    }
}

fn refusal(server: &str, call: &str, status: u16, body: &Value) -> KmsError {
    // The type may begin with a namespace and `#`, and the message has either spelling.
    let kind = body["__type"].as_str().and_then(|kind| kind.rsplit('#').next());
    let message = body["message"].as_str().or(body["Message"].as_str());
    let why = match (kind, message.filter(|message| !message.is_empty())) {
        (Some(kind), Some(message)) => format!("{kind}: {message}"),
        (Some(kind), None) => kind.to_owned(),
        (None, _) => format!("status {status}"),
    };
    let text = format!("{server} refuses {call}: {}", one_line(&why));
    match kind.unwrap_or_default() {
        kind if WRONG_KEY.contains(&kind) => KmsError::WrongKey,
        kind if PASSING.contains(&kind) || status >= 500 => KmsError::Unreachable(text),
        _ => KmsError::Refused(text),
    }
}
