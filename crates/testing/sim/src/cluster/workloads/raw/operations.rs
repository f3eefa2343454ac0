//! The workloads of raw clients: registers, pairs that change together, lists with a single writer,
//! timestamps.

use base::Prng;
use bytes::Bytes;

use crate::cluster::checks::history::{Done, Op};
use crate::cluster::plan::Plan;

/// Puts per list, few enough for a single scan.
const LIST_MAX: u64 = 100;

/// The workload of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Single keys: put, get, delete; on other keys compare-and-swap.
    Registers,
    /// Two keys that are written together and read together.
    Pairs,
    /// The client writes its own keys in sequence; a scan must return every key.
    List,
    Timestamps,
    /// Operations given by a script.
    Script,
}

/// An operation.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) op: Op,
    check: Check,
}

/// A check of the answer that only the client can make.
#[derive(Clone, Debug)]
enum Check {
    Nothing,
    /// The two values are equal.
    Pair,
    /// Number `n` of the list is being put.
    Put(u64),
    /// The scan returns exactly the acknowledged puts, plus possibly puts in doubt.
    List,
}

pub(crate) struct Workload {
    id: usize,
    kind: Kind,
    prng: Prng,
    keys: u64,
    written: u64,
    /// Puts of the list that are acknowledged, and those in doubt.
    listed: Vec<u64>,
    doubts: Vec<u64>,
    /// The last value seen under each compare-and-swap key.
    seen: std::collections::BTreeMap<Bytes, Option<Bytes>>,
    /// The last look at everything is done.
    closed: bool,
    script: Option<Op>,
}

/// A key of a register.
pub(crate) fn register(number: u64) -> Bytes {
    format!("r{number:03}").into()
}

/// A key that is swapped.
fn swapped(number: u64) -> Bytes {
    format!("s{number:03}").into()
}

/// Two keys that change together. No split separates the keys.
fn pair(number: u64) -> (Bytes, Bytes) {
    (format!("p{number:03}").into(), format!("p{number:03}+").into())
}

/// Keys where regions are cut.
pub(crate) fn split_key(prng: &mut Prng, keys: u64) -> Bytes {
    match prng.below(5) {
        0 => swapped(prng.below(keys)),
        1 => pair(prng.below(keys)).0,
        2 => format!("l{:02}/{:05}", prng.below(16), prng.below(100)).into(),
        _ => register(prng.below(keys)),
    }
}

impl Workload {
    pub(crate) fn new(id: usize, plan: &Plan, prng: Prng) -> Self {
        let kind = match id % 8 {
            2 => Kind::Pairs,
            3 | 6 => Kind::List,
            4 => Kind::Timestamps,
            _ => Kind::Registers,
        };
        let listed = Vec::new();
        let doubts = Vec::new();
        let seen = std::collections::BTreeMap::new();
        let keys = plan.keys;
        let written = 0;
        let closed = false;
        let script = None;
        Self { id, kind, prng, keys, written, listed, doubts, seen, closed, script }
    }

    /// Makes the workload run only the operations that a script gives.
    pub(crate) fn be_told(&mut self) {
        self.kind = Kind::Script;
    }

    /// Sets the next operation; from now on a script drives the workload.
    pub(crate) fn say(&mut self, op: Op) {
        (self.kind, self.script) = (Kind::Script, Some(op));
    }

    fn value(&mut self) -> Bytes {
        self.written += 1;
        let padding = if self.prng.one_in(16) { 200 } else { 0 };
        format!("{}.{}{}", self.id, self.written, ".".repeat(padding)).into()
    }

    /// The next operation; when everything ends, one last look, and then none.
    pub(crate) fn next(&mut self, ends: bool) -> Option<Task> {
        if self.kind == Kind::Script {
            return self.script.take().map(|op| Task { op, check: Check::Nothing });
        }
        if ends {
            let first = !self.closed;
            self.closed = true;
            return first.then(|| self.last_look());
        }
        Some(match self.kind {
            Kind::Registers => self.next_register(),
            Kind::Pairs => self.next_pair(),
            Kind::List => self.next_list(),
            Kind::Timestamps => {
                let count = 1 + self.prng.below(50) as u32;
                Task { op: Op::Timestamps(count), check: Check::Nothing }
            }
            Kind::Script => unreachable!("seen above"),
        })
    }

    fn next_register(&mut self) -> Task {
        let number = self.prng.below(self.keys);
        let op = match self.prng.below(20) {
            0..6 => Op::Get(register(number)),
            6..11 => {
                let pairs = vec![(register(number), self.value())];
                Op::Put { pairs, latched: false }
            }
            11 if self.prng.one_in(3) => {
                let end = register(number + 1 + self.prng.below(4));
                Op::DeleteRange { start: register(number), end }
            }
            11 => Op::Delete { key: register(number), latched: false },
            12 => Op::Scan { start: "r".into(), end: "s".into() },
            13 => Op::Scan { start: "s".into(), end: "t".into() },
            14 => Op::Get(swapped(number % 4)),
            15 => {
                let pairs = vec![(swapped(number % 4), self.value())];
                Op::Put { pairs, latched: true }
            }
            _ => {
                let key = swapped(number % 4);
                let previous = self.seen.get(&key).cloned().flatten();
                Op::Cas { key, previous, value: self.value() }
            }
        };
        Task { op, check: Check::Nothing }
    }

    fn next_pair(&mut self) -> Task {
        let (one, other) = pair(self.prng.below(4));
        if self.prng.one_in(2) {
            let value = self.value();
            let pairs = vec![(one, value.clone()), (other, value)];
            return Task { op: Op::Put { pairs, latched: false }, check: Check::Nothing };
        }
        let end = [&other[..], b"\0"].concat().into();
        Task { op: Op::Scan { start: one, end }, check: Check::Pair }
    }

    fn own(&self) -> (Bytes, Bytes) {
        (format!("l{:02}/", self.id).into(), format!("l{:02}0", self.id).into())
    }

    fn next_list(&mut self) -> Task {
        if self.prng.one_in(3) || self.written >= LIST_MAX {
            let (start, end) = self.own();
            return Task { op: Op::Scan { start, end }, check: Check::List };
        }
        self.written += 1;
        let number = self.written;
        let key = Bytes::from(format!("l{:02}/{number:05}", self.id));
        let pairs = vec![(key, Bytes::from(number.to_string()))];
        Task { op: Op::Put { pairs, latched: false }, check: Check::Put(number) }
    }

    fn last_look(&mut self) -> Task {
        match self.kind {
            Kind::List => {
                let (start, end) = self.own();
                Task { op: Op::Scan { start, end }, check: Check::List }
            }
            Kind::Timestamps => Task { op: Op::Timestamps(1), check: Check::Nothing },
            _ => {
                Task { op: Op::Scan { start: "p".into(), end: "t".into() }, check: Check::Nothing }
            }
        }
    }

    /// An operation was answered.
    pub(crate) fn done(&mut self, task: &Task, done: &Done) {
        match (&task.check, done) {
            (Check::Put(number), _) => self.listed.push(*number),
            (Check::Pair, Done::Pairs(pairs)) => {
                let whole = pairs.is_empty() || (pairs.len() == 2 && pairs[0].1 == pairs[1].1);
                assert!(whole, "atomic writes: {pairs:?} are written together");
            }
            (Check::List, Done::Pairs(pairs)) => self.check_list(pairs),
            _ => {}
        }
        match (&task.op, done) {
            (Op::Get(key), Done::Value(value)) => {
                drop(self.seen.insert(key.clone(), value.clone()))
            }
            (Op::Cas { key, value, .. }, Done::Swapped { previous, succeeded }) => {
                let now = if *succeeded { Some(value.clone()) } else { previous.clone() };
                self.seen.insert(key.clone(), now);
            }
            _ => {}
        }
    }

    /// Records an operation that was abandoned with an unknown outcome.
    pub(crate) fn lost(&mut self, task: &Task, unsure: bool) {
        if let (Check::Put(number), true) = (&task.check, unsure) {
            self.doubts.push(*number);
        }
    }

    fn check_list(&self, pairs: &[(Bytes, Bytes)]) {
        let found: Vec<u64> = pairs
            .iter()
            .map(|(_, value)| std::str::from_utf8(value).ok().and_then(|v| v.parse().ok()))
            .map(|number| number.expect("a list holds numbers"))
            .collect();
        let missing = self.listed.iter().find(|number| !found.contains(number));
        assert!(
            missing.is_none(),
            "acknowledged writes stay: client {} misses {missing:?} in {found:?}",
            self.id
        );
        let known = |number: &u64| self.listed.contains(number) || self.doubts.contains(number);
        let strange = found.iter().find(|number| !known(number));
        assert!(strange.is_none(), "nothing from nowhere: client {} finds {strange:?}", self.id);
    }
}
