//! Addresses and labels in the forms of TiKV's and PD's files: URLs, names of hosts, lists in a
//! text, and an empty text for no value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};

use net::host_and_port;
use serde::de::value::MapAccessDeserializer;
use serde::{Deserialize, Deserializer, de};

/// The address to listen at, from `HOST:PORT` or a URL. IPv4 comes first, because most clients try
/// `localhost` there.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let address = host_and_port(text.trim());
    if !crate::is_host_and_port(address) {
        return Err("HOST:PORT is needed".to_owned());
    }
    let found = address.to_socket_addrs().map_err(|error| format!("{address}: {error}"))?;
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| format!("{address} has no address"))
}

/// The addresses in the one order and spelling that all nodes arrive at.
pub fn named_nodes(join: &[String]) -> Vec<String> {
    let named: BTreeSet<_> = join.iter().map(|address| address.to_ascii_lowercase()).collect();
    named.into_iter().collect()
}

pub(crate) fn listen<'de, D: Deserializer<'de>>(from: D) -> Result<SocketAddr, D::Error> {
    listen_address(&String::deserialize(from)?).map_err(de::Error::custom)
}

pub(crate) fn advertise<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let text = Option::<String>::deserialize(from)?.unwrap_or_default();
    Ok(Some(host_and_port(text.trim()).to_owned()).filter(|address| !address.is_empty()))
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "a list of \"HOST:PORT\" is needed")]
enum Targets {
    Text(String),
    List(Vec<String>),
}

pub(crate) fn join<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let text = match Targets::deserialize(from)? {
        Targets::Text(text) => text,
        Targets::List(targets) => targets.join(","),
    };
    let targets = text.split(',').map(str::trim).filter(|target| !target.is_empty());
    Ok(targets.map(|target| host_and_port(target).to_owned()).collect())
}

type Labels = BTreeMap<String, String>;

/// A table, or `zone=a,rack=1` as in TiKV's flag and its early files.
pub(crate) fn labels<'de, D: Deserializer<'de>>(from: D) -> Result<Labels, D::Error> {
    from.deserialize_any(LabelsVisitor)
}

/// A visitor, so that an error in the table still names its key.
struct LabelsVisitor;

impl<'de> de::Visitor<'de> for LabelsVisitor {
    type Value = Labels;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table such as { zone = \"a\" }")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, table: A) -> Result<Labels, A::Error> {
        Labels::deserialize(MapAccessDeserializer::new(table))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Labels, E> {
        let label = |label: &str| match label.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
            None => Err(E::custom("KEY=VALUE is needed")),
        };
        text.split(',').filter(|label| !label.trim().is_empty()).map(label).collect()
    }
}
