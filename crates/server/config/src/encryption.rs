//! `[security.encryption]`, named as in TiKV.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cloud::kms::KmsSettings;
use encryption::Method;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{ConfigError, Interval, in_range};

const DAY: Duration = Duration::from_secs(86_400);

/// Encryption at rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct EncryptionConfig {
    /// The cipher of new files.
    #[serde(serialize_with = "write_method", deserialize_with = "read_method")]
    pub data_encryption_method: Method,
    /// New files get a new data key after this time.
    pub data_key_rotation_period: Interval,
    /// The key that encrypts the data keys.
    pub master_key: MasterKeyConfig,
    /// Tried if `master_key` does not open the key file.
    pub previous_master_key: MasterKeyConfig,
}

impl Default for EncryptionConfig {
    fn default() -> Self {
        Self {
            data_encryption_method: Method::Plaintext,
            data_key_rotation_period: Interval(7 * DAY),
            master_key: MasterKeyConfig::default(),
            previous_master_key: MasterKeyConfig::default(),
        }
    }
}

fn write_method<S: Serializer>(method: &Method, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(method.name())
}

fn read_method<'de, D: Deserializer<'de>>(from: D) -> Result<Method, D::Error> {
    match String::deserialize(from)?.trim() {
        "" => Ok(Method::Plaintext),
        name => name.parse().map_err(de::Error::custom),
    }
}

/// Where a master key comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", try_from = "String")]
pub enum Source {
    /// There is no master key.
    #[default]
    Plaintext,
    /// The key is read from `path`.
    File,
    /// The key stays in a key management service.
    Kms,
}

impl TryFrom<String> for Source {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match &name.trim().to_ascii_lowercase()[..] {
            "" | "plaintext" => Ok(Self::Plaintext),
            "file" => Ok(Self::File),
            "kms" => Ok(Self::Kms),
            _ => Err("plaintext, file or kms"),
        }
    }
}

/// A master key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[serde(expecting = "{ type = \"file\", path = \"...\" }")]
pub struct MasterKeyConfig {
    /// Where the key is kept; `type` in the file.
    #[serde(rename = "type")]
    pub source: Source,
    /// The key's file. Empty for other sources.
    pub path: PathBuf,
    key_id: String,
    region: String,
    endpoint: String,
    vendor: String,
    aws: AwsKeys,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct AwsKeys {
    access_key: String,
    secret_access_key: String,
}

impl fmt::Debug for AwsKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AwsKeys").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

impl fmt::Display for MasterKeyConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source {
            Source::Plaintext => f.write_str("none"),
            Source::File => write!(f, "file {}", self.path.display()),
            Source::Kms => write!(f, "KMS key {}", self.key_id),
        }
    }
}

impl MasterKeyConfig {
    /// Whether the name may stand for another key of the KMS tomorrow.
    pub fn is_alias(&self) -> bool {
        let name = self.key_id.rsplit(':').next().unwrap_or_default();
        self.source == Source::Kms && name.starts_with("alias/")
    }

    /// Whichever key of the same KMS has wrapped a ciphertext.
    pub fn any_key(&self) -> Self {
        Self { key_id: String::new(), ..self.clone() }
    }

    /// How to reach the KMS, and which of its keys to use.
    pub fn kms(&self) -> KmsSettings {
        let Self { key_id, region, endpoint, aws, .. } = self.clone();
        let AwsKeys { access_key, secret_access_key } = aws;
        KmsSettings { key_id, region, endpoint, access_key, secret_access_key }
    }

    /// A key that the type does not read is refused: its owner takes it to be in force.
    fn check(&self, key: &'static str) -> Result<(), ConfigError> {
        let has_path = !self.path.as_os_str().is_empty();
        let names_kms = [&self.key_id, &self.region, &self.endpoint, &self.aws.access_key];
        let names_kms = names_kms.iter().any(|text| !text.is_empty());
        let path = self.path.as_os_str().as_encoded_bytes();
        let rule = match self.source {
            _ if path.len() >= 32 && path.iter().all(u8::is_ascii_hexdigit) => {
                "path names a file that holds the key, and is not the key itself"
            }
            Source::Plaintext | Source::Kms if has_path => "a path needs type = \"file\"",
            Source::Plaintext | Source::File if names_kms => "a key-id needs type = \"kms\"",
            Source::File if !has_path => "the path of the key's file is needed",
            Source::Kms if self.key_id.is_empty() => "the key-id is needed",
            Source::Kms if !["", "aws"].contains(&&self.vendor.to_ascii_lowercase()[..]) => {
                "aws is the only vendor here"
            }
            _ if self.aws.access_key.is_empty() != self.aws.secret_access_key.is_empty() => {
                "aws.access-key and aws.secret-access-key are given together"
            }
            _ => return Ok(()),
        };
        let value = serde_json::json!(self.source).to_string();
        Err(ConfigError::Range { key, value, rule })
    }
}

impl EncryptionConfig {
    /// The same without secrets, for `/config`.
    pub fn hide_secrets(&mut self) {
        for key in [&mut self.master_key, &mut self.previous_master_key] {
            key.endpoint = net::secret::hide(&key.endpoint);
            for half in [&mut key.aws.access_key, &mut key.aws.secret_access_key] {
                if !half.is_empty() {
                    *half = "***".to_owned();
                }
            }
        }
    }

    /// Settings that work, and protect less than they seem to.
    pub fn warning(&self, data_dir: &Path) -> Option<&'static str> {
        let place = |path| std::path::absolute(path).unwrap_or_default();
        match self.master_key.source {
            Source::Plaintext => None,
            _ if self.data_encryption_method == Method::Plaintext => Some(
                "there is a master key, but without data-encryption-method new files are plain",
            ),
            Source::File if place(&*self.master_key.path).starts_with(place(data_dir)) => {
                Some("the master key lies in the data folder: who has the folder can read the data")
            }
            Source::File | Source::Kms => None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.master_key.check("security.encryption.master-key.type")?;
        self.previous_master_key.check("security.encryption.previous-master-key.type")?;
        let (key, period) =
            ("security.encryption.data-key-rotation-period", self.data_key_rotation_period);
        let range = Interval(Duration::from_secs(1))..=Interval(36_500 * DAY);
        in_range(key, period, range, "1s to 36500d")?;
        let method = self.data_encryption_method;
        if method != Method::Plaintext && self.master_key.source == Source::Plaintext {
            let key = "security.encryption.data-encryption-method";
            let rule = "[security.encryption.master-key] needs type = \"file\" or \"kms\"";
            return Err(ConfigError::Range { key, value: method.name().to_owned(), rule });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn read(text: &str) -> Result<EncryptionConfig, String> {
        let (config, ignored) = Config::from_text(&format!("[security.encryption]\n{text}"))?;
        assert_eq!(ignored, Vec::<String>::new());
        config.check().map_err(|error| error.to_string())?;
        Ok(config.security.encryption)
    }

    #[test]
    fn the_settings_of_tikv_are_read_in_any_letter_case() {
        let mut config = read(
            "data-encryption-method = 'AES256-CTR'\ndata-key-rotation-period = '168h'\n\
             enable-file-dictionary-log = true\n\
             previous-master-key = { type = 'File', path = '/old' }\n\
             [security.encryption.master-key]\ntype = 'kms'\nkey-id = 'k'\nvendor = 'AWS'\n\
             aws = { access-key = 'AKIA', secret-access-key = 'hush' }",
        )
        .unwrap();
        assert_eq!(config.data_encryption_method, Method::Aes256Ctr);
        assert_eq!(config.previous_master_key.to_string(), "file /old");
        assert_eq!(config.master_key.kms().secret_access_key, "hush");
        assert!(!format!("{config:?}").contains("hush"));
        config.hide_secrets();
        let shown = serde_json::json!(config).to_string();
        assert!(!shown.contains("hush") && !shown.contains("AKIA"), "{shown}");
    }

    #[test]
    fn a_setting_that_would_be_ignored_fails_the_start() {
        let key = "0123456789abcdef".repeat(4);
        for (text, named) in [
            ("data-encryption-method = 'aes256-ctr'", "needs type"),
            ("data-encryption-method = 'aes-256'", "aes128-ctr, aes192-ctr"),
            ("data-encryption-methods = 'aes256-ctr'", "data-encryption-methods"),
            ("data-key-rotation-period = '0s'", "1s to"),
            ("master-key = { path = '/key' }", "a path needs type"),
            ("master-key = { type = 'file' }", "path of the key's file"),
            ("master-key = { type = 'vault' }", "plaintext, file or kms"),
            ("master-key = { type = 'kms' }", "key-id is needed"),
            ("master-key = { type = 'kms', key-id = 'k', vendor = 'gcp' }", "only vendor"),
            ("master-key.azure.tenant-id = 't'", "azure.tenant-id"),
            (&format!("master-key = {{ type = 'file', path = '{key}' }}"), "not the key itself"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.contains(named) && !error.contains(&key), "{text}: {error}");
        }
    }
}
