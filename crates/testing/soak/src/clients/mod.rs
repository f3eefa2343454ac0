//! The clients: each kind works on keys of its own at a slow pace, records what it saw, and has the
//! record checked at the end.
//!
//! | kind | calls | check |
//! | --- | --- | --- |
//! | `registers` | raw get and compare-and-swap; etcd's get, put and transaction | linearizable |
//! | `lists` | transactions that read and append | snapshot isolation |
//! | `bank` | transfers between rows; plans over the rows and their index | sums, receipts |
//! | `mirror` | a watch of all transactional keys | equals a snapshot at each checkpoint |
//! | `bulk` | large raw values that are written, deleted or expire | each byte |
//!
//! A call is never cancelled: its answer, or its error, says what may have happened.

mod bank;
mod bulk;
mod lists;
mod mirror;
mod registers;
mod table;

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use base::Prng;
use checkers::Outcome;
use client::{ClientError, TxnOptions};
use net::Dialer;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};
use tools::remote::GrpcLink;

use self::bank::Bank;
use self::bulk::Bulk;
use self::lists::Lists;
use self::mirror::Mirror;
pub use self::mirror::State;
use self::registers::{Protocol, Registers};
use crate::journal::{Journal, Stuck};

type Db = client::Db<GrpcLink>;

/// The names under which successful steps are counted.
const KINDS: [&str; 6] =
    ["raw calls", "etcd calls", "list txns", "transfers", "plans", "bulk puts"];

/// The same for the watch, which earlier releases lack.
const WATCH: &str = "watch checks";

/// Clients of each kind that has conflicts.
const RIVALS: usize = 3;

/// The time in which the clients' last calls must end. Each call has a far shorter limit.
const LAST_CALLS: Duration = Duration::from_secs(180);

/// The running clients.
pub struct Clients {
    db: Db,
    raw: Rc<Registers>,
    etcd: Rc<Registers>,
    lists: Rc<Lists>,
    bank: Rc<Bank>,
    bulk: Rc<Bulk>,
    kinds: Vec<&'static str>,
    tasks: RefCell<Vec<JoinHandle<()>>>,
    ends: Rc<Cell<bool>>,
    journal: Journal,
}

/// Writes that a backup must hold.
pub struct Acknowledged {
    transfers: Vec<u64>,
    batches: Vec<u64>,
}

impl Clients {
    pub async fn start(
        db: Db,
        dialer: Dialer,
        addresses: Vec<String>,
        mut prng: Prng,
        journal: &Journal,
    ) -> Result<Self, Stuck> {
        let registers = |protocol| Rc::new(Registers::new(protocol, journal.clone()));
        let clients = Self {
            raw: registers(Protocol::Raw(db.raw())),
            etcd: registers(Protocol::etcd(dialer, addresses)),
            lists: Rc::new(Lists::new(db.clone(), journal.clone())),
            bank: Rc::new(Bank::open(db.clone(), journal.clone()).await?),
            bulk: Rc::new(Bulk::new(db.raw(), journal.clone())),
            db,
            kinds: KINDS.to_vec(),
            tasks: RefCell::default(),
            ends: Rc::default(),
            journal: journal.clone(),
        };
        let [raw, etcd, lists, transfers, plans, bulk] = KINDS;
        let prng = &mut prng;
        for id in 0..RIVALS {
            clients.repeat(raw, 200, prng, &clients.raw, async move |on, p| on.step(id, p).await);
            clients.repeat(etcd, 400, prng, &clients.etcd, async move |on, p| on.step(id, p).await);
            clients
                .repeat(lists, 600, prng, &clients.lists, async move |on, p| on.step(id, p).await);
            clients.repeat(transfers, 1000, prng, &clients.bank, Bank::transfer);
        }
        clients.repeat(plans, 500, prng, &clients.bank, Bank::audit);
        clients.repeat(bulk, 500, prng, &clients.bulk, Bulk::step);
        Ok(clients)
    }

    pub async fn add_watch(&mut self, prng: &mut Prng) -> Result<(), Stuck> {
        let mirror = Rc::new(Mirror::open(self.db.clone(), self.journal.clone()).await?);
        self.repeat(WATCH, 1000, prng, &mirror, Mirror::step);
        self.kinds.push(WATCH);
        Ok(())
    }

    pub async fn state(&self) -> Result<State, Stuck> {
        State::now(&self.db).await
    }

    /// Starts a client that takes a step about every `pause_ms`.
    fn repeat<W: 'static>(
        &self,
        kind: &'static str,
        pause_ms: u64,
        prng: &mut Prng,
        workload: &Rc<W>,
        step: impl AsyncFn(&W, &mut Prng) -> Result<(), Stuck> + 'static,
    ) {
        let (mut prng, workload) = (prng.fork(), workload.clone());
        let (ends, journal) = (self.ends.clone(), self.journal.clone());
        self.tasks.borrow_mut().push(spawn_local(async move {
            while !ends.get() {
                match step(&workload, &mut prng).await {
                    Ok(()) => journal.count(kind),
                    Err(Stuck(why)) => journal.detail(format_args!("{kind}: {why}")),
                }
                sleep(Duration::from_millis(prng.below(2 * pause_ms))).await;
            }
        }));
    }

    /// Writes so many MiB at once, beside the clients' usual work.
    pub async fn flood(&self, mib: u64) -> Result<(), Stuck> {
        self.bulk.flood(mib).await
    }

    /// Deletes what the floods have left.
    pub async fn drain(&self) -> Result<(), Stuck> {
        self.bulk.drain().await
    }

    /// The successful steps of each kind so far.
    pub fn progress(&self) -> Vec<u64> {
        self.kinds.iter().map(|kind| self.journal.counted(kind)).collect()
    }

    /// Whether each kind has succeeded since `before`.
    pub fn have_passed(&self, before: &[u64]) -> Result<(), String> {
        let idle =
            self.kinds.iter().zip(before).find(|(kind, n)| self.journal.counted(kind) == **n);
        idle.map_or(Ok(()), |(kind, _)| Err(format!("no {kind} succeed in a healthy cluster")))
    }

    pub fn acknowledged(&self) -> Acknowledged {
        Acknowledged { transfers: self.bank.committed(), batches: self.bulk.kept() }
    }

    /// The part of `before` that no client has begun to delete since.
    pub fn still_there(&self, mut before: Acknowledged) -> Acknowledged {
        let kept = self.bulk.kept();
        before.batches.retain(|batch| kept.contains(batch));
        before
    }

    /// Checks a cluster into which a backup was restored.
    pub async fn check_restored(&self, db: &Db, expected: &Acknowledged) {
        self.report("restore", self.bank.check(db, Some(&expected.transfers)).await);
        self.report("restore", self.bulk.check(&db.raw(), &expected.batches).await);
    }

    /// Ends the clients, reads all their keys once more, and checks the histories.
    pub async fn finish(&self) -> Result<(), Stuck> {
        self.ends.set(true);
        for task in self.tasks.take() {
            let hangs = |_| Stuck("a call of a client never ends".to_owned());
            timeout(LAST_CALLS, task).await.map_err(hangs)??;
        }
        self.report("raw history", self.raw.check().await);
        self.report("etcd history", self.etcd.check().await);
        self.report("list history", self.lists.check().await);
        self.report("bank", self.bank.check(&self.db, None).await);
        self.report("bulk", self.bulk.check(&self.db.raw(), &self.bulk.kept()).await);
        Ok(())
    }

    fn report(&self, kind: &'static str, checked: Result<(), Stuck>) {
        if let Err(Stuck(why)) = checked {
            self.journal.find(kind, why);
        }
    }
}

/// Repeats a last read: a connection may still be broken by the last fault.
async fn insist<T>(read: impl AsyncFn() -> Result<T, Stuck>) -> Result<T, Stuck> {
    for _ in 0..20 {
        if let Ok(found) = read().await {
            return Ok(found);
        }
        sleep(Duration::from_millis(250)).await;
    }
    read().await
}

fn broken(anomaly: impl Display) -> Stuck {
    Stuck(anomaly.to_string())
}

/// Any way to lock and to commit.
fn some_options(prng: &mut Prng) -> TxnOptions {
    let options = if prng.one_in(2) { TxnOptions::pessimistic() } else { TxnOptions::optimistic() };
    if prng.one_in(3) { options.two_phases() } else { options }
}

fn outcome_of<T>(commit: &Result<T, ClientError>) -> Outcome {
    match commit {
        Ok(_) => Outcome::Committed,
        Err(error) if error.is_undetermined() => Outcome::Unknown,
        Err(_) => Outcome::Failed,
    }
}

/// Keys change every so often: histories of one key stay short, and old keys show lost writes.
fn generation(journal: &Journal) -> u64 {
    journal.elapsed().as_secs() / 10
}
