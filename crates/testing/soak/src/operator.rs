//! The operator: one action after the other, each followed by a wait for health and for clients
//! that are served again.
//!
//! The actions come from a shuffled deck, so a short run has as many kinds as fit. Long actions
//! meet a second fault half of the time. A disk is lost only in a healthy cluster, so no
//! acknowledged write may ever be missing.

mod disks;
mod files;

use std::process::Command;
use std::time::{Duration, Instant};

use base::Prng;
use clap::ValueEnum;
use rustix::process::Signal;
use serde_json::Value;

use self::files::FileType;
use crate::clients::{Clients, State};
use crate::cluster::{Cluster, FileSystem, MACHINES, Node, Shelf, list, succeed};
use crate::journal::{Journal, Stuck};

/// An action of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Action {
    /// SIGKILL for one node, two, or all
    Kill,
    /// SIGTERM for a node
    Stop,
    /// SIGSTOP for a node, and later SIGCONT
    Freeze,
    /// A node loses its disk and joins as a new store
    Wipe,
    /// A file of a node is damaged, and the cluster repairs the node
    Damage,
    /// One node, two, or all lose what they have not synced; needs root and loop devices
    PowerCut,
    /// A sixth node joins, and another node is removed
    Replace,
    /// A large file fills one disk, or every disk
    Fill,
    /// A large file fills a disk while its node compacts
    Squeeze,
    /// A node misses twice its memory limit in writes
    Lag,
    /// New certificates, or a new authority
    Rotate,
    /// A backup, restored into a new cluster
    Backup,
    /// The state of a moment, restored from the scheduled backups and their log
    Replay,
    /// All disks go back to an earlier state, which loses writes: shows that the checks can fail
    Rewind,
}

/// The operator at work.
pub struct Operator<'a> {
    cluster: &'a mut Cluster,
    clients: &'a Clients,
    prng: Prng,
    /// The types of files that are still to be damaged in this round.
    file_types: Vec<FileType>,
    journal: Journal,
}

impl<'a> Operator<'a> {
    pub fn new(cluster: &'a mut Cluster, clients: &'a Clients, prng: Prng) -> Self {
        let journal = cluster.machines().journal.clone();
        Self { cluster, clients, prng, file_types: Vec::new(), journal }
    }

    /// Begins actions for `length`, and leaves a healthy cluster.
    pub async fn work(mut self, only: &[Action], length: Duration) -> Result<(), Stuck> {
        let has_power = self.cluster.machines().file_system == FileSystem::Ext4;
        if only.contains(&Action::PowerCut) && !has_power {
            return Err(Stuck("this machine allows no power cuts".to_owned()));
        }
        let is_usual = |one: &Action| match one {
            Action::Rewind => false,
            Action::Replay => self.cluster.shelf.is_some(),
            // Earlier releases repair nothing.
            Action::Damage => self.cluster.has_command("damage"),
            Action::PowerCut => has_power,
            _ => true,
        };
        let all = Action::value_variants().iter().copied().filter(is_usual);
        let actions: Vec<Action> = if only.is_empty() { all.collect() } else { only.to_vec() };
        let mut deck = Vec::new();
        let began = Instant::now();
        while began.elapsed() < length {
            if deck.is_empty() {
                deck.clone_from(&actions);
            }
            let action = deck.swap_remove(self.prng.below(deck.len() as u64) as usize);
            if self.cluster.machines().is_encrypted {
                self.cluster.rotate_data_keys().await;
            }
            self.pause(3).await;
            Box::pin(self.act(action)).await?;
            self.journal.count(&format!("{action:?}").to_lowercase());
            self.cluster.heal().await?;
            let clients = self.clients;
            let before = clients.progress();
            self.cluster.until(async |_| clients.have_passed(&before)).await?;
        }
        Ok(())
    }

    async fn act(&mut self, action: Action) -> Result<(), Stuck> {
        match action {
            Action::Kill => {
                let count = [1, 1, 2, self.cluster.nodes.len()][self.prng.below(4) as usize];
                self.kill(count).await
            }
            Action::Stop => self.stop().await,
            Action::Freeze => self.freeze().await,
            Action::Wipe => self.wipe().await,
            Action::Damage => self.damage().await,
            Action::PowerCut => self.cut_power().await,
            Action::Replace => self.replace().await,
            Action::Fill => self.fill().await,
            Action::Squeeze => self.squeeze().await,
            Action::Lag => self.lag().await,
            Action::Rotate => self.rotate().await,
            Action::Backup => self.back_up().await,
            Action::Replay => self.replay().await,
            Action::Rewind => self.rewind().await,
        }
    }

    /// Waits for up to so many seconds.
    async fn pause(&mut self, seconds_max: u64) {
        self.cluster.pause(Duration::from_millis(self.prng.below(seconds_max * 1000))).await;
    }

    /// Chooses a node, and tells what happens to it.
    fn choose(&mut self, fate: &str) -> usize {
        let node = self.prng.below(self.cluster.nodes.len() as u64) as usize;
        self.journal.note(format_args!("node {} {fate}", self.cluster.nodes[node].machine));
        node
    }

    /// Half of the time, a short fault of one node.
    async fn disturb(&mut self) -> Result<(), Stuck> {
        match self.prng.below(4) {
            0 => self.kill(1).await,
            1 => self.freeze().await,
            _ => Ok(()),
        }
    }

    async fn kill(&mut self, count: usize) -> Result<(), Stuck> {
        let first = self.choose(&format!("is killed, with {} more", count - 1));
        let nodes = self.cluster.nodes.len();
        (first..first + count).for_each(|node| self.cluster.nodes[node % nodes].kill());
        self.pause(10).await;
        self.cluster.start_all()
    }

    async fn stop(&mut self) -> Result<(), Stuck> {
        let node = self.choose("is stopped");
        let store = self.cluster.store_of(node).await?.to_string();
        self.cluster.until(async |cluster| cluster.consents(&["may-stop", &store]).await).await?;
        self.terminate(node).await?;
        self.pause(5).await;
        Ok(())
    }

    async fn terminate(&mut self, node: usize) -> Result<(), Stuck> {
        self.cluster.nodes[node].may_end = true;
        self.cluster.nodes[node].signal(Signal::TERM);
        let ended = async |cluster: &mut Cluster| match cluster.nodes[node].runs() {
            true => Err("the node still runs after SIGTERM".to_owned()),
            false => Ok(()),
        };
        self.cluster.until(ended).await
    }

    async fn freeze(&mut self) -> Result<(), Stuck> {
        let node = self.choose("is frozen");
        self.cluster.nodes[node].signal(Signal::STOP);
        self.pause(15).await;
        self.cluster.nodes[node].signal(Signal::CONT);
        Ok(())
    }

    async fn wipe(&mut self) -> Result<(), Stuck> {
        let node = self.choose("loses its disk");
        self.wipe_node(node).await?;
        self.disturb().await
    }

    /// The steps of docs/ctl.md for a machine that lost its disk.
    async fn wipe_node(&mut self, node: usize) -> Result<(), Stuck> {
        let store = self.cluster.store_of(node).await?.to_string();
        self.cluster.nodes[node].kill();
        std::fs::remove_dir_all(self.cluster.nodes[node].data())?;
        self.cluster.nodes[node].damages = 0;
        self.cluster.ctl(&["--timeout", "240", "remove-store", &store, "--destroyed"]).await?;
        self.cluster.start_all()?;
        self.cluster.store_of(node).await.map(drop)
    }

    async fn replace(&mut self) -> Result<(), Stuck> {
        let leaver = self.choose("is replaced");
        let store = self.cluster.store_of(leaver).await?;
        let is_free = |machine: &usize| self.cluster.nodes.iter().all(|n| n.machine != *machine);
        let machine = (0..MACHINES).find(is_free).expect("a machine is spare");
        self.cluster.nodes.push(Node::new(self.cluster.machines(), machine)?);
        self.cluster.start_all()?;
        self.cluster.store_of(self.cluster.nodes.len() - 1).await?;
        self.disturb().await?;
        self.cluster.nodes[leaver].may_end = true;
        self.cluster.ctl(&["--timeout", "240", "remove-store", &store.to_string()]).await?;
        let address = self.cluster.nodes[(leaver + 1) % MACHINES].address.clone();
        let retired = async |cluster: &mut Cluster| {
            let stores = cluster.get(&address, "/pd/api/v1/stores").await?;
            let mut stores = list(&stores["stores"]).iter().map(|store| &store["store"]);
            match stores.find(|meta| meta["id"] == store && meta["state_name"] != "Tombstone") {
                Some(meta) => Err(format!("store {store} is {}", meta["state_name"])),
                None => Ok(()),
            }
        };
        self.cluster.until(retired).await?;
        self.terminate(leaver).await?;
        self.cluster.nodes.remove(leaver);
        Ok(())
    }

    /// The reserve is a tenth of the disk. A node that keeps most of its reserve must live on. A
    /// node whose log cannot be written may end, and must start again when there is room.
    async fn fill(&mut self) -> Result<(), Stuck> {
        let reserve_mib = self.cluster.machines().disk_mib / 10;
        let left_mib = if self.prng.one_in(3) { 0 } else { reserve_mib * 3 / 4 };
        let count = if self.prng.one_in(3) { self.cluster.nodes.len() } else { 1 };
        let first =
            self.choose(&format!("has {left_mib} MiB of disk left, with {} more", count - 1));
        let nodes = self.cluster.nodes.len();
        for node in first..first + count {
            let node = &mut self.cluster.nodes[node % nodes];
            node.may_end = left_mib == 0;
            node.disk.fill(left_mib << 20)?;
        }
        self.cluster.pause(Duration::from_secs(3)).await;
        self.pause(15).await;
        (first..first + count).try_for_each(|node| self.cluster.nodes[node % nodes].disk.free())?;
        // A write that failed just now takes a moment to end its node.
        self.cluster.pause(Duration::from_secs(2)).await;
        self.cluster.heal().await?;
        self.cluster.nodes.iter_mut().for_each(|node| node.may_end = false);
        Ok(())
    }

    /// The compaction fails, and the node must win room back without a restart.
    async fn squeeze(&mut self) -> Result<(), Stuck> {
        let node = self.choose("has its disk filled during a compaction");
        let (address, clients) = (self.cluster.nodes[node].address.clone(), self.clients);
        for _ in 0..self.cluster.machines().memory_mib {
            self.cluster.watching(Box::pin(clients.flood(1))).await?;
            if self.cluster.gauge(&address, "engine_running_compactions").await > Some(0.0) {
                self.journal.count("filled compactions");
                break;
            }
        }
        // A write of the node's log may fail too.
        self.cluster.nodes[node].may_end = true;
        self.cluster.nodes[node].disk.fill(self.prng.below(16) << 20)?;
        self.pause(5).await;
        let reserve_mib = self.cluster.machines().disk_mib / 10;
        self.cluster.nodes[node].disk.fill(reserve_mib << 20)?;
        self.cluster.watching(Box::pin(clients.drain())).await?;
        self.cluster.nodes[node].disk.free()?;
        self.cluster.pause(Duration::from_secs(2)).await;
        self.cluster.heal().await?;
        self.cluster.nodes[node].may_end = false;
        Ok(())
    }

    async fn lag(&mut self) -> Result<(), Stuck> {
        let (mib, clients) = (2 * self.cluster.machines().memory_mib, self.clients);
        let node = self.choose(&format!("is killed, and misses {mib} MiB"));
        self.cluster.nodes[node].kill();
        self.cluster.watching(Box::pin(clients.flood(mib))).await?;
        self.cluster.start_all()?;
        self.cluster.heal().await?;
        self.cluster.watching(Box::pin(clients.drain())).await
    }

    /// The steps of docs/security.md.
    async fn rotate(&mut self) -> Result<(), Stuck> {
        if self.prng.one_in(2) {
            self.journal.note("the certificate is renewed");
            self.cluster.machines().renew_certificate()?;
        } else {
            self.journal.note("the authority is replaced");
            self.cluster.machines_mut().add_authority()?;
            self.pause(2).await;
            self.cluster.machines().renew_certificate()?;
            self.pause(2).await;
            self.cluster.machines().drop_old_authority()?;
        }
        // Only new connections use the new files.
        self.disturb().await
    }

    async fn back_up(&mut self) -> Result<(), Stuck> {
        self.journal.note("a backup is taken");
        let folder = self.cluster.machines().folder.join("backup");
        let place = folder.display().to_string();
        let before = self.clients.acknowledged();
        let addresses = self.cluster.addresses().join(",");
        let backup = self.cluster.begin_ctl(&addresses, &["backup", "--to", &place])?;
        self.disturb().await?;
        match self.cluster.end_ctl(backup).await? {
            Err(why) => self.journal.find("backup", why),
            Ok(_) => {
                let expected = self.clients.still_there(before);
                self.cluster.ctl(&["backup", "verify", &place]).await?;
                if let Some(address) = self.restore(&["--from", &place]).await? {
                    let db = self.cluster.connect_to(&address).await?;
                    let checked = Box::pin(self.clients.check_restored(&db, &expected));
                    self.cluster.watching(checked).await;
                }
                self.cluster.target = None;
            }
        }
        if folder.exists() {
            std::fs::remove_dir_all(folder)?;
        }
        Ok(())
    }

    async fn replay(&mut self) -> Result<(), Stuck> {
        let Some(place) = self.cluster.shelf.as_ref().map(Shelf::place) else { return Ok(()) };
        self.journal.note("a moment is restored, before which the backups' server goes away");
        self.until_restorable(0).await?;
        self.cluster.shelf.iter_mut().for_each(Shelf::go_away);
        self.pause(10).await;
        let wanted = self.cluster.watching(Box::pin(self.clients.state())).await?;
        self.disturb().await?;
        self.cluster.shelf.iter_mut().try_for_each(Shelf::come_back)?;
        self.until_restorable(wanted.ts.0).await?;
        let at = wanted.ts.0.to_string();
        if let Some(address) =
            self.restore(&["--from", &place, "--at", &at, "--raw-as-of-backup"]).await?
        {
            let db = self.cluster.connect_to(&address).await?;
            let restored = self.cluster.watching(Box::pin(State::now(&db))).await?;
            if let Err(Stuck(why)) = restored.check_equals(&wanted) {
                self.journal.find("replay", why);
            }
        }
        self.cluster.target = None;
        Ok(())
    }

    /// Waits until the log reaches from a full backup to `ts`.
    async fn until_restorable(&mut self, ts: u64) -> Result<(), Stuck> {
        let reaches = async |cluster: &mut Cluster| {
            let shown = cluster.try_ctl(&["--json", "backup", "schedule"]).await;
            let shown = shown.map_err(|Stuck(why)| why)??;
            let page: Value = serde_json::from_str(&shown).map_err(|_| shown)?;
            let log = &page["log"];
            match log["checkpoint"].as_u64() >= Some(ts) && !log["full_backup"].is_null() {
                true => Ok(()),
                false => {
                    Err(format!("the log lags: {} {}", log["trouble"], log["full_backup_trouble"]))
                }
            }
        };
        self.cluster.until(reaches).await
    }

    /// Restores into a new cluster of one node, and returns its address.
    async fn restore(&mut self, flags: &[&str]) -> Result<Option<String>, Stuck> {
        let began = Instant::now();
        let mut target = Node::new(self.cluster.machines(), MACHINES)?;
        target.start(self.cluster.machines(), &[])?;
        let address = target.address.clone();
        self.cluster.target = Some(target);
        self.cluster.until(async |cluster| cluster.get(&address, "/ready").await).await?;
        let restore = self.cluster.begin_ctl(&address, &[&["restore"], flags].concat())?;
        match self.cluster.end_ctl(restore).await? {
            Ok(text) => self.journal.detail(format_args!("after {:.1?}: {text}", began.elapsed())),
            Err(why) => {
                self.journal.find("restore", why);
                return Ok(None);
            }
        }
        Ok(Some(address))
    }

    async fn rewind(&mut self) -> Result<(), Stuck> {
        self.journal.note("all disks are copied, and later put back");
        let copy = |node: &Node| node.disk.path().join("copy");
        for node in &mut self.cluster.nodes {
            node.kill();
            succeed(Command::new("cp").arg("--archive").arg(node.data()).arg(copy(node)))?;
        }
        self.cluster.heal().await?;
        self.cluster.pause(Duration::from_secs(10)).await;
        for node in &mut self.cluster.nodes {
            node.kill();
            std::fs::remove_dir_all(node.data())?;
            std::fs::rename(copy(node), node.data())?;
        }
        Ok(())
    }
}
