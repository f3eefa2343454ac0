//! The names in a certificate, and which of them a server allows.
//!
//! A certificate is read here only after the TLS library has found it valid, so whatever cannot be
//! read counts as absent: a name that is absent is not allowed.

use std::net::{Ipv4Addr, Ipv6Addr};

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

/// Tags of DER, the form of certificates (X.690), and two identifiers of RFC 5280.
const SEQUENCE: u8 = 0x30;
const OBJECT: u8 = 0x06;
const OCTETS: u8 = 0x04;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];

/// Tags of alternative names that are text: e-mail, host, URI; and of an address.
const TEXTS: [u8; 3] = [0x81, 0x82, 0x86];
const ADDRESS: u8 = 0x87;

impl Names {
    pub(crate) fn of(certificate: &[u8]) -> Self {
        Self::read(certificate).unwrap_or_default()
    }

    fn read(certificate: &[u8]) -> Option<Self> {
        let mut fields = Der(Der(Der(certificate).tagged(SEQUENCE)?).tagged(SEQUENCE)?);
        if fields.0.first() == Some(&VERSION) {
            fields.next()?;
        }
        // Serial number, algorithm, issuer, validity.
        for _ in 0..4 {
            fields.next()?;
        }
        let subject = fields.tagged(SEQUENCE)?;
        let extensions = fields.find(|(tag, _)| *tag == EXTENSIONS);
        let extensions = extensions.and_then(|(_, list)| Der(list).tagged(SEQUENCE));
        Some(Self {
            common: common_name(subject).unwrap_or_default(),
            alternative: extensions.and_then(alternative_names).unwrap_or_default(),
        })
    }
}

/// The last one, as Go's libraries have it.
fn common_name(subject: &[u8]) -> Option<String> {
    let sets = Der(subject).flat_map(|(_, set)| Der(set));
    let named = sets.filter_map(|(_, pair)| {
        let mut pair = Der(pair);
        (pair.tagged(OBJECT)? == COMMON_NAME).then_some(pair.next()?.1)
    });
    named.last().map(|text| String::from_utf8_lossy(text).into_owned())
}

fn alternative_names(extensions: &[u8]) -> Option<Vec<String>> {
    let names = Der(extensions).find_map(|(_, extension)| {
        let mut extension = Der(extension);
        if extension.tagged(OBJECT)? != ALTERNATIVE_NAMES {
            return None;
        }
        extension.find(|(tag, _)| *tag == OCTETS).map(|(_, value)| value)
    });
    let names = Der(Der(names?).tagged(SEQUENCE)?);
    Some(names.filter_map(|(tag, value)| alternative_name(tag, value)).collect())
}

fn alternative_name(tag: u8, value: &[u8]) -> Option<String> {
    if TEXTS.contains(&tag) {
        return Some(String::from_utf8_lossy(value).into_owned());
    }
    if tag != ADDRESS {
        return None;
    }
    let four = <[u8; 4]>::try_from(value).map(|bytes| Ipv4Addr::from(bytes).to_string());
    let sixteen = || <[u8; 16]>::try_from(value).map(|bytes| Ipv6Addr::from(bytes).to_string());
    four.or_else(|_| sixteen()).ok()
}

/// A sequence of tagged DER values.
struct Der<'a>(&'a [u8]);

impl<'a> Der<'a> {
    /// The next value, if it has this tag.
    fn tagged(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.next().filter(|(found, _)| *found == tag).map(|(_, value)| value)
    }
}

impl<'a> Iterator for Der<'a> {
    type Item = (u8, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        // Up to 127 the length itself, beyond it the number of bytes that hold the length.
        let count = if first < 0x80 { 0 } else { usize::from(first & 0x7f) };
        let (length, rest) = rest.split_at_checked(count)?;
        let length = match count {
            0 => usize::from(first),
            1..=4 => length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)),
            _ => return None,
        };
        let (value, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, value))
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
