//! Connection security settings, named as in TiKV and PD.

use std::path::PathBuf;

use net::{AllowedNames, CertificateError, CertificateFiles, Certificates, Use};
use node::metrics::slow::KeysInLog;
use serde::{Deserialize, Serialize};

use crate::{Config, ConfigError, EncryptionConfig};

/// Certificates. With them every connection to the node and between nodes is encrypted, and both
/// sides show one that an authority of `ca-path` has signed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct SecurityConfig {
    /// PEM file with the certificates of the authorities. PD's name, `cacert-path`, is understood,
    /// too. Default: none, and plain text.
    pub ca_path: PathBuf,
    /// PEM file with the node's certificate, followed by those between it and the authority.
    pub cert_path: PathBuf,
    /// PEM file with its key.
    pub key_path: PathBuf,
    /// Allowed common names of client certificates; `*.example.com` matches any single leading
    /// label. Default: any name is allowed.
    pub cert_allowed_cn: Vec<String>,
    /// The same for alternative names: hosts, addresses, URIs.
    pub cert_allowed_san: Vec<String>,
    /// How keys of users stand in the log: `false` or `"off"`, as hex digits; `true` or `"on"`, as
    /// `?`; `"marker"`, as hex digits between marks. Default `false`.
    #[serde(with = "redaction")]
    pub redact_info_log: KeysInLog,
    /// A client may show a password in place of a certificate, while logins are on.
    #[doc(hidden)]
    pub client_cert_optional: bool,
    /// A file with `USER:PASSWORD`, with which an empty node joins a cluster whose logins are on.
    pub(crate) join_login_path: PathBuf,
    /// Encryption at rest.
    #[doc(hidden)]
    pub encryption: EncryptionConfig,
    #[serde(skip_serializing)]
    cacert_path: PathBuf,
}

/// TiKV's and PD's words for it.
mod redaction {
    use node::metrics::slow::KeysInLog;
    use serde::{Deserialize, Deserializer, Serializer, de};

    /// A switch, with or without quotes, or a word.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Given {
        Switch(bool),
        Word(String),
    }

    pub(crate) fn serialize<S: Serializer>(keys: &KeysInLog, to: S) -> Result<S::Ok, S::Error> {
        match keys {
            KeysInLog::Shown => to.serialize_bool(false),
            KeysInLog::Hidden => to.serialize_bool(true),
            KeysInLog::Marked => to.serialize_str("marker"),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<KeysInLog, D::Error> {
        let word = match Given::deserialize(from)? {
            Given::Switch(true) => return Ok(KeysInLog::Hidden),
            Given::Switch(false) => return Ok(KeysInLog::Shown),
            Given::Word(word) => word.trim().to_ascii_lowercase(),
        };
        match &word[..] {
            "" | "off" | "false" => Ok(KeysInLog::Shown),
            "on" | "true" => Ok(KeysInLog::Hidden),
            "marker" => Ok(KeysInLog::Marked),
            _ => Err(de::Error::custom("off, on or marker")),
        }
    }
}

impl SecurityConfig {
    /// Puts what was given under PD's name where it belongs.
    pub(crate) fn normalise(&mut self) {
        let of_pd = std::mem::take(&mut self.cacert_path);
        if self.ca_path.as_os_str().is_empty() {
            self.ca_path = of_pd;
        }
    }

    /// Where the certificates lie, if there are some.
    pub fn files(&self) -> Option<CertificateFiles> {
        let own = (self.cert_path.clone(), self.key_path.clone());
        let is_on = !self.ca_path.as_os_str().is_empty();
        is_on.then(|| CertificateFiles { ca: self.ca_path.clone(), own: Some(own) })
    }

    /// Opens the node's certificates, if it has some. Wrong names are only warnings: a node that is
    /// alone, and whose clients do not look, works with them.
    #[doc(hidden)]
    pub fn open(
        &self,
        advertise: &str,
    ) -> Result<(Option<Certificates>, Vec<String>), CertificateError> {
        let Some(files) = self.files() else { return Ok((None, Vec::new())) };
        let certificates = Certificates::open(files, Use::Node(self.allowed_names()))?;
        let mut warnings = Vec::new();
        if !certificates.name(advertise) {
            let why = "clients and other nodes refuse it";
            warnings
                .push(format!("the certificate does not name this address: {advertise}: {why}"));
        }
        if let Some(name) = certificates.refused_by_own_names() {
            warnings.push(format!("nodes with the same allowed names refuse this one: {name}"));
        }
        Ok((Some(certificates), warnings))
    }

    /// The cipher of new files and the master key, for people; `None` if new files are plain.
    pub fn encryption_in_words(&self) -> Option<String> {
        let EncryptionConfig { data_encryption_method: method, master_key, .. } = &self.encryption;
        (*method != encryption::Method::Plaintext)
            .then(|| format!("{}, master key: {master_key}", method.name()))
    }

    /// The user and the password with which the node joins, if a file is named.
    #[doc(hidden)]
    pub fn join_login(&self) -> Result<Option<(String, String)>, CertificateError> {
        base::may_wait();
        let path = self.join_login_path.clone();
        if path.as_os_str().is_empty() {
            return Ok(None);
        }
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(cause) => return Err(CertificateError::File { path, cause }),
        };
        let text = match base::text::decode(&bytes) {
            Ok(text) => text,
            Err(why) => return Err(CertificateError::Unusable { path, why: why.to_string() }),
        };
        let line = text.lines().next().unwrap_or_default();
        let why = "the first line is not USER:PASSWORD".to_owned();
        let (user, password) =
            line.split_once(':').ok_or(CertificateError::Unusable { path, why })?;
        Ok(Some((user.to_owned(), password.to_owned())))
    }

    fn allowed_names(&self) -> AllowedNames {
        let names =
            |list: &[String]| list.iter().filter(|name| !name.is_empty()).cloned().collect();
        AllowedNames {
            common: names(&self.cert_allowed_cn),
            alternative: names(&self.cert_allowed_san),
        }
    }
}

/// Only an empty node needs the file, so no other start fails for it.
pub fn join_login_warning(error: &CertificateError) -> String {
    format!("an empty node could not join with security.join-login-path: {error}")
}

impl Config {
    /// Checks that the three TLS files are set together, and allowed names only with the files.
    pub(crate) fn check_security(&self) -> Result<(), ConfigError> {
        let security = &self.security;
        let files = [
            ("security.ca-path", &security.ca_path),
            ("security.cert-path", &security.cert_path),
            ("security.key-path", &security.key_path),
        ];
        let is_missing = |(_, path): &&(&str, &PathBuf)| path.as_os_str().is_empty();
        let missing = files.iter().find(is_missing);
        let names = security.allowed_names();
        let is_asked =
            files.iter().any(|file| !is_missing(&file)) || names != AllowedNames::default();
        match missing {
            Some((key, _)) if is_asked => {
                let rule = "TLS needs ca-path, cert-path and key-path";
                Err(ConfigError::Range { key, value: "\"\"".to_owned(), rule })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Config, String> {
        let (config, unknown) = Config::from_text(text)?;
        assert_eq!(unknown, Vec::<String>::new());
        config.check().map(|()| config).map_err(|error| error.to_string())
    }

    #[test]
    fn files_of_tikv_and_pd_switch_tls_on() {
        let tikv = "[security]\nca-path = '/tls/ca.crt'\ncert-path = '/tls/a.crt'\n\
                    key-path = '/tls/a.pem'\ncert-allowed-cn = ['tidb', '']\n";
        let pd = "[security]\ncacert-path = '/tls/ca.crt'\ncert-path = '/tls/a.crt'\n\
                  key-path = '/tls/a.pem'\ncert-allowed-cn = ['tidb', '']\nca-path = ''\n";
        for text in [tikv, pd] {
            let security = read(text).expect(text).security;
            let files = security.files().expect("TLS is on");
            assert_eq!(files.ca, PathBuf::from("/tls/ca.crt"));
            assert_eq!(files.own, Some(("/tls/a.crt".into(), "/tls/a.pem".into())));
            assert_eq!(security.allowed_names().common, ["tidb"]);
        }
        assert_eq!(read("").expect("it is plain").security.files(), None);
    }

    #[test]
    fn keys_are_hidden_by_the_words_of_tikv_and_pd() {
        for (word, keys) in [
            ("false", KeysInLog::Shown),
            ("'OFF'", KeysInLog::Shown),
            ("true", KeysInLog::Hidden),
            ("'on'", KeysInLog::Hidden),
            ("'MARKER'", KeysInLog::Marked),
        ] {
            let text = format!("[security]\nredact-info-log = {word}");
            assert_eq!(read(&text).expect(word).security.redact_info_log, keys, "{word}");
        }
        let error = read("[security]\nredact-info-log = 'some'").expect_err("no word for it");
        assert!(error.contains("off, on or marker"), "{error}");
    }

    #[test]
    fn a_missing_tls_file_is_named() {
        for (text, missing) in [
            ("ca-path = 'a'", "security.cert-path"),
            ("cert-path = 'a'\nkey-path = 'b'", "security.ca-path"),
            ("ca-path = 'a'\ncert-path = 'b'", "security.key-path"),
            ("cert-allowed-cn = ['tidb']", "security.ca-path"),
            ("cert-allowed-san = ['db-1']", "security.ca-path"),
        ] {
            let error = read(&format!("[security]\n{text}")).expect_err(text);
            assert!(error.contains(missing) && error.contains("TLS needs"), "{text}: {error}");
        }
    }
}
