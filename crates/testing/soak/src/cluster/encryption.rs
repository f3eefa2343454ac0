//! Runs with encrypted disks: faults meet rotations and rewrites, and no file may show a key.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tools::remote::http;

use super::Cluster;
use crate::journal::Stuck;

/// Parts of the clients' keys. Transactions keep a key in groups of eight bytes, the first four of
/// which are the keyspace's.
const KEYS: &str = "-e register/ -e ster/0/ -e expiring/";

/// Writes a master key into `folder`, and returns the lines of the configuration that name it.
pub(super) fn settings(folder: &Path) -> Result<String, Stuck> {
    let key = folder.join("master.key");
    fs::write(&key, "0123456789abcdef".repeat(4))?;
    Ok(format!(
        "[security.encryption]\ndata-encryption-method = \"aes256-ctr\"\n\
         master-key = {{ type = \"file\", path = {:?} }}\n",
        key.display().to_string()
    ))
}

impl Cluster {
    /// Gives each node a new data key, and has the node begin a rewrite. A node may be away.
    pub async fn rotate_data_keys(&self) {
        for address in self.addresses() {
            for path in ["/encryption/rotate", "/encryption/rewrite"] {
                let (dialer, wait) = (&self.machines.dialer, Duration::from_secs(5));
                let answer = http::request_over(dialer, &address, "POST", path, None, wait).await;
                if answer.is_ok_and(|answer| answer.status == 200) {
                    self.machines.journal.count(path);
                }
            }
        }
    }

    /// Reports files that show a key, and then has all old keys left.
    pub async fn check_encryption(&mut self) -> Result<(), Stuck> {
        let mut grep = Command::new("grep");
        grep.arg("-rlsF").args(KEYS.split(' ')).args(self.nodes.iter().map(|node| node.data()));
        for path in String::from_utf8_lossy(&grep.output()?.stdout).lines() {
            self.machines.journal.find("open", format!("{path} shows a key"));
        }
        self.ctl(&["encryption", "rewrite"]).await
    }
}
