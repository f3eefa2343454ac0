//! The node that a request is meant for. An address is no identity: a node that lost its disk comes
//! back there as another store, or as another cluster.
//!
//! A request names the node in a header. Any other node refuses it with status 421 and does
//! nothing; the right node repeats the header in its answer.

use std::fmt;

/// A cluster, and perhaps one of its stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meant {
    cluster: u64,
    store: Option<u64>,
}

impl Meant {
    /// The name of the header.
    pub const HEADER: &str = "pontoon-meant";

    /// The status of a refusal: Misdirected Request.
    pub const REFUSED: u16 = 421;

    /// Any node of the cluster.
    pub fn cluster(cluster: u64) -> Self {
        Self { cluster, store: None }
    }

    /// One store of the cluster.
    pub fn store(cluster: u64, store: u64) -> Self {
        Self { cluster, store: Some(store) }
    }

    /// Reads the header's value.
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text.split_once('/') {
            Some((cluster, store)) => Self::store(cluster.parse().ok()?, store.parse().ok()?),
            None => Self::cluster(text.parse().ok()?),
        })
    }

    /// Fails unless the node with these ids is meant. A node without a store has the id 0.
    pub fn check(self, cluster: u64, store: u64) -> Result<(), String> {
        match self.store {
            _ if store == 0 => Err("a node without a store answers there".to_owned()),
            _ if cluster != self.cluster => {
                Err(format!("a node of another cluster, {cluster}, answers there"))
            }
            Some(meant) if meant != store => {
                Err(format!("store {store} answers in place of {meant}"))
            }
            _ => Ok(()),
        }
    }
}

/// The header's value.
impl fmt::Display for Meant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cluster)?;
        self.store.map_or(Ok(()), |store| write!(f, "/{store}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_meant_node_passes() {
        for meant in [Meant::cluster(7), Meant::store(7, 5)] {
            assert_eq!(Meant::parse(&meant.to_string()), Some(meant));
            assert_eq!(meant.check(7, 5), Ok(()));
            assert!(meant.check(8, 5).is_err() && meant.check(7, 0).is_err());
        }
        assert_eq!(Meant::cluster(7).check(7, 10), Ok(()));
        assert_eq!(Meant::store(7, 5).check(7, 10), Err("store 10 answers in place of 5".into()));
        assert!(["", "7/", "/5", "7/5/1", "x"].iter().all(|text| Meant::parse(text).is_none()));
    }
}
