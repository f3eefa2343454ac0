//! Damaged files and power cuts. The cluster must get over both with no
//! command of the operator but the `ctl check` that reads all replicas.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use rustix::process::Signal;

use super::Operator;
use super::files::{FileType, Harm};
use crate::cluster::Cluster;
use crate::journal::Stuck;

/// A disk is replaced after so many damaged files. A file may take two repairs, one in place and
/// one as a new store, and a node that needs five in a day is drained as failing.
const DAMAGES_MAX: u32 = 2;

/// Writes that make a young node flush.
const FLUSH_MIB: u64 = 8;

/// Time for a node to examine a file that a read has met, and to report it.
const REPORT: Duration = Duration::from_secs(3);

impl Operator<'_> {
    /// Damages one file of one node, and waits for the repair.
    pub(super) async fn damage(&mut self) -> Result<(), Stuck> {
        let file_type = self.next_file_type();
        let harm = Harm::ALL[self.prng.below(Harm::ALL.len() as u64) as usize];
        let is_running = self.prng.one_in(2);
        let state = if is_running { "running" } else { "killed" };
        let node = self.choose(&format!("is damaged, {state}: {harm:?} in a {file_type:?} file"));
        if self.cluster.nodes[node].damages == DAMAGES_MAX {
            self.journal.note("its disk is replaced first");
            self.wipe_node(node).await?;
            self.cluster.heal().await?;
        }
        let store = self.cluster.store_of(node).await?;
        self.until_it_has(node, file_type).await?;
        if !is_running {
            self.cluster.nodes[node].kill();
        }
        if !self.harm_some_file(node, file_type, harm)? {
            self.journal.note("the node has no such file");
            return Ok(());
        }
        self.cluster.nodes[node].damages += 1;
        self.journal.count(&format!("damaged {file_type:?}"));
        if is_running {
            self.pause(5).await;
            self.until_repaired().await?;
            // Only a start reads the logs and the MANIFEST, and gets past the block cache.
            self.cluster.nodes[node].kill();
        }
        self.cluster.start_all()?;
        self.until_repaired().await?;
        if self.cluster.store_of(node).await? != store {
            self.journal.count("rejoins");
        }
        self.delete_old_data(node)
    }

    /// A node that rejoins leaves its old data to the operator, and the disk is small.
    fn delete_old_data(&self, node: usize) -> Result<(), Stuck> {
        for entry in fs::read_dir(self.cluster.nodes[node].data())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.strip_prefix("damaged-").is_some_and(|id| id.parse::<u64>().is_ok()) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }

    /// The types come from a shuffled deck, as the actions do.
    fn next_file_type(&mut self) -> FileType {
        if self.file_types.is_empty() {
            self.file_types = FileType::ALL.to_vec();
        }
        self.file_types.swap_remove(self.prng.below(self.file_types.len() as u64) as usize)
    }

    /// Writes until the node has a file of the type, up to its memory limit.
    async fn until_it_has(&mut self, node: usize, file_type: FileType) -> Result<(), Stuck> {
        let (data, clients) = (self.cluster.nodes[node].data(), self.clients);
        let mut flooded_mib = 0;
        while file_type.files(&data)?.is_empty() && flooded_mib < self.cluster.machines().memory_mib
        {
            self.cluster.watching(Box::pin(clients.flood(FLUSH_MIB))).await?;
            flooded_mib += FLUSH_MIB;
        }
        Ok(())
    }

    /// Returns whether a file was damaged.
    fn harm_some_file(
        &mut self,
        node: usize,
        file_type: FileType,
        harm: Harm,
    ) -> Result<bool, Stuck> {
        let mut files = file_type.files(&self.cluster.nodes[node].data())?;
        while !files.is_empty() {
            let path = files.swap_remove(self.prng.below(files.len() as u64) as usize);
            match harm.inflict(&path, &mut self.prng) {
                Ok(Some(at)) => {
                    self.journal.note(format_args!("{} is damaged at {at}", path.display()));
                    return Ok(true);
                }
                // A running node deletes files at any time.
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(false)
    }

    /// Waits until all replicas were read, and the cluster is healthy after that. A replica with
    /// wrong data ends its node, so repeating the check hides nothing.
    async fn until_repaired(&mut self) -> Result<(), Stuck> {
        let is_read = async |cluster: &mut Cluster| {
            cluster.start_all().map_err(|Stuck(why)| why)?;
            cluster.consents(&["check"]).await
        };
        self.cluster.heal().await?;
        self.cluster.until(is_read).await?;
        self.cluster.pause(REPORT).await;
        self.cluster.heal().await
    }

    /// One node, two nodes or the whole cluster loses the unsynced writes.
    pub(super) async fn cut_power(&mut self) -> Result<(), Stuck> {
        let nodes = self.cluster.nodes.len();
        let count = [1, 2, nodes, nodes][self.prng.below(4) as usize];
        let first = self.choose(&format!("loses its power, with {} more", count - 1));
        let chosen: Vec<usize> = (first..first + count).map(|node| node % nodes).collect();
        let mut stores = Vec::new();
        for node in &chosen {
            stores.push(self.cluster.store_of(*node).await?);
        }
        // A process without power sees no errors, and closes no files.
        chosen.iter().for_each(|node| self.cluster.nodes[*node].signal(Signal::STOP));
        chosen.iter().try_for_each(|node| self.cluster.nodes[*node].disk.cut_power())?;
        for node in &chosen {
            self.cluster.nodes[*node].kill();
            self.cluster.nodes[*node].disk.mount_again()?;
        }
        self.pause(5).await;
        self.cluster.heal().await?;
        for (node, store) in chosen.into_iter().zip(stores) {
            let is_sound = self.cluster.nodes[node].damages == 0;
            if self.cluster.store_of(node).await? != store && is_sound {
                self.journal.find("power", format!("store {store} took a power cut for damage"));
            }
        }
        Ok(())
    }
}
