//! Settings of TiKV's and PD's files that protect data. A node that ignored such a setting would
//! serve data unprotected while the owner takes them for protected, so an unsupported setting in
//! use fails the start.

use toml::Value;

use crate::keys;

/// The section that holds only protection settings, in both TiKV's and PD's files.
const SECTION: &str = "security";

/// Settings for TiKV's list of encrypted files. Here each file names its own key.
const DETAILS: [&str; 2] = [
    "security.encryption.enable-file-dictionary-log",
    "security.encryption.file-dictionary-rewrite-threshold",
];

/// Where PD, and TiKV for its way to PD, ask for TLS by the scheme of an address.
const ADDRESSES: [&str; 8] = [
    "listen",
    "advertise",
    "join",
    "client-urls",
    "advertise-client-urls",
    "peer-urls",
    "advertise-peer-urls",
    "pd.endpoints",
];

/// Names the first setting that asks for protection in vain. The `known` keys are obeyed.
pub(crate) fn check(given: &toml::Table, known: &[String]) -> Result<(), String> {
    let section = given.get(SECTION);
    let asked = section.and_then(|section| first_in_use(SECTION, section, known));
    if let Some(name) = asked {
        let rest = match ["encr", "master-key", "data-key"].iter().any(|part| name.contains(part)) {
            true => {
                "encryption by a name that is unknown here: [security.encryption] has \
                 data-encryption-method, data-key-rotation-period, and master keys from a file or \
                 from the KMS of AWS"
            }
            false => {
                "protection by a name that is unknown here: TLS has security.ca-path, cert-path, \
                 key-path, cert-allowed-cn and cert-allowed-san"
            }
        };
        return Err(format!("{name} asks for {rest}"));
    }
    let has_tls = section.is_some_and(has_authority);
    match ADDRESSES.into_iter().find(|key| !has_tls && is_https(given, key)) {
        Some(name) => {
            let rest = "security.ca-path, cert-path and key-path switch it on";
            Err(format!("{name} asks for TLS: {rest}"))
        }
        None => Ok(()),
    }
}

fn has_authority(section: &Value) -> bool {
    let path = |key| section.get(key).and_then(Value::as_str);
    ["ca-path", "cacert-path"].into_iter().filter_map(path).any(|path| !path.is_empty())
}

fn first_in_use(name: &str, value: &Value, known: &[String]) -> Option<String> {
    let is_in_use = match value {
        Value::Table(table) => {
            return table.iter().find_map(|(key, value)| {
                let name = format!("{name}.{key}");
                first_in_use(&name, value, known)
            });
        }
        Value::Array(items) => {
            return items.iter().find_map(|item| first_in_use(name, item, known));
        }
        Value::String(text) => !text.trim().is_empty(),
        Value::Boolean(is_on) => *is_on,
        Value::Integer(_) | Value::Float(_) | Value::Datetime(_) => true,
    };
    let is_obeyed = DETAILS.contains(&name) || known.iter().any(|key| key == name);
    (is_in_use && !is_obeyed).then(|| name.to_owned())
}

fn is_https(given: &toml::Table, key: &str) -> bool {
    let value = keys::get(given, key).map(keys::text);
    value.is_some_and(|value| value.to_ascii_lowercase().contains("https://"))
}

#[cfg(test)]
mod tests {
    use crate::Config;

    /// The configuration that TiKV and PD write out when every setting has its default.
    const NOTHING_SET: &str = "client-urls = 'http://127.0.0.1:2379'\n\
        [pd]\nendpoints = ['127.0.0.1:2379']\n\
        [security]\nca-path = ''\ncacert-path = ''\ncert-path = ''\nkey-path = \"\"\n\
        cert-allowed-cn = []\ncert-allowed-san = []\nredact-info-log = false\n\
        [security.encryption]\ndata-encryption-method = 'plaintext'\n\
        data-key-rotation-period = '7d'\nenable-file-dictionary-log = true\n\
        file-dictionary-rewrite-threshold = 1000000\n\
        [security.encryption.master-key]\ntype = 'plaintext'\n\
        [security.encryption.previous-master-key]\ntype = 'plaintext'\n";

    #[test]
    fn settings_that_ask_for_no_protection_are_obeyed() {
        let (config, unknown) = Config::from_text(NOTHING_SET).expect("nothing is asked for");
        assert_eq!(config, Config::default());
        assert_eq!(unknown, Vec::<String>::new());
        Config::from_text("security = { redact-info-log = 'OFF' }").expect("it is off");
    }

    #[test]
    fn a_setting_that_protects_is_named_and_ends_the_start() {
        for (text, named, missing) in [
            ("security.ssl-ca = 'x'", "security.ssl-ca", "protection"),
            ("client-urls = 'HTTPS://pd:2379'", "client-urls", "TLS"),
            ("[pd]\nendpoints = ['x:1', 'https://pd:2379']", "pd.endpoints", "TLS"),
            ("[security.encryption]\nmethod = 'aes256-ctr'", "encryption.method", "encryption"),
            ("[security]\nmaster-key.type = 'file'", "master-key.type", "encryption"),
            ("[security.encrytion]\nperiod = '7d'", "encrytion.period", "encryption"),
        ] {
            let error = Config::from_text(text).expect_err(text);
            let says = format!("{named} asks for {missing}");
            assert!(error.contains(&says) && !error.contains('\n'), "{text}: {error}");
        }
        let secured =
            "client-urls = 'https://127.0.0.1:2379'\n[security]\ncacert-path = '/tls/ca.crt'";
        Config::from_text(secured).expect("TLS is on");
    }
}
