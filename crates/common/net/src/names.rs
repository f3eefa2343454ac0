//! The names in a certificate, and which of them a server allows.
//!
//! A certificate is read here only after the TLS library has found it valid, so whatever cannot be
//! read counts as absent: a name that is absent is not allowed.

use std::net::IpAddr;

use x509_parser::extensions::GeneralName;

use crate::kinds;

/// The names of which a client must have one. An empty list allows all clients whose certificate is
/// signed by the authority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedNames {
    /// Common names.
    pub common: Vec<String>,
    /// Alternative names: hosts, addresses, URIs.
    pub alternative: Vec<String>,
}

impl AllowedNames {
    /// The names of a refused certificate; `None` if the certificate is allowed.
    pub(crate) fn refusal(&self, certificate: &[u8]) -> Option<String> {
        let names = Names::of(certificate);
        let is_among =
            |name: &String, allowed: &[String]| allowed.iter().any(|allowed| fits(allowed, name));
        if !self.common.is_empty() && !is_among(&names.common, &self.common) {
            return Some(format!("common name {:?}", names.common));
        }
        let has_alternative =
            || names.alternative.iter().any(|name| is_among(name, &self.alternative));
        if !self.alternative.is_empty() && !has_alternative() {
            return Some(format!("alternative names {:?}", names.alternative));
        }
        None
    }
}

/// Names are equal; `*.example.com` stands for any one label in front.
fn fits(allowed: &str, name: &str) -> bool {
    match allowed.strip_prefix("*.") {
        Some(domain) => name
            .split_once('.')
            .is_some_and(|(label, rest)| !label.is_empty() && rest.eq_ignore_ascii_case(domain)),
        None => allowed == name,
    }
}

/// The names of a certificate's holder.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Names {
    pub(crate) common: String,
    pub(crate) alternative: Vec<String>,
}

impl Names {
    pub(crate) fn of(certificate: &[u8]) -> Self {
        let Some(certificate) = kinds::parse(certificate) else { return Self::default() };
        // The last common name counts, as in Go's libraries.
        let common = certificate.subject().iter_common_name().last();
        let common = common.map(|name| String::from_utf8_lossy(name.as_slice()).into_owned());
        let alternative = certificate.subject_alternative_name().ok().flatten();
        let alternative = alternative.iter().flat_map(|names| &names.value.general_names);
        Self {
            common: common.unwrap_or_default(),
            alternative: alternative.filter_map(alternative_name).collect(),
        }
    }
}

fn alternative_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::RFC822Name(text) | GeneralName::DNSName(text) | GeneralName::URI(text) => {
            Some((*text).to_owned())
        }
        GeneralName::IPAddress(bytes) => {
            let four = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let sixteen = || <[u8; 16]>::try_from(*bytes).map(IpAddr::from);
            four.or_else(|_| sixteen()).ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn certificate(common: &str, alternative: &[&str]) -> Vec<u8> {
        let names: Vec<_> = alternative.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "Example");
        params.distinguished_name.push(DnType::CommonName, common);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn names_are_read_out_of_a_certificate() {
        let many: Vec<_> = (0..40).map(|number| format!("db-{number}.example.com")).collect();
        let many: Vec<_> = many.iter().map(String::as_str).collect();
        for alternative in [&["db-1", "10.0.0.1", "2001:db8::1"][..], &many, &[]] {
            let names = Names::of(&certificate("tikv", alternative));
            assert_eq!(
                (&names.common[..], &names.alternative[..].len()),
                ("tikv", &alternative.len())
            );
            assert_eq!(names.alternative, alternative);
        }
    }

    #[test]
    fn a_truncated_certificate_is_not_allowed() {
        let whole = certificate("tikv", &["db-1"]);
        let allowed = AllowedNames { common: vec!["tikv".into()], ..Default::default() };
        assert_eq!(allowed.refusal(&whole), None);
        for cut in 0..whole.len() {
            assert!(allowed.refusal(&whole[..cut]).is_some(), "{cut}");
        }
    }

    #[test]
    fn names_are_equal_or_have_one_label_in_front() {
        for (allowed, name, does) in [
            ("tikv", "tikv", true),
            ("tikv", "not-tikv", false),
            ("*.example.com", "db-1.example.com", true),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("*.example.com", ".example.com", false),
        ] {
            assert_eq!(fits(allowed, name), does, "{allowed} {name}");
        }
    }

    #[test]
    fn both_lists_must_hold_if_both_are_given() {
        let certificate = certificate("tidb", &["db-1"]);
        let check = |common: &[&str], alternative: &[&str]| {
            let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            AllowedNames { common: list(common), alternative: list(alternative) }
                .refusal(&certificate)
        };
        assert_eq!(check(&[], &[]), None);
        assert_eq!(check(&["pd", "tidb"], &["db-1"]), None);
        assert_eq!(check(&["pd"], &["db-1"]).unwrap(), "common name \"tidb\"");
        assert_eq!(check(&["tidb"], &["db-2"]).unwrap(), "alternative names [\"db-1\"]");
    }
}
