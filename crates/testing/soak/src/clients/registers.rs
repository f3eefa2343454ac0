//! Single keys that several clients read and replace, as raw keys or as etcd's keys.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use base::Prng;
use bytes::Bytes;
use checkers::linear::{self, Act, Call};
use client::{Expected, NewValue, Raw};
use net::Dialer;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{self as etcd, request_op, response_op};
use tonic::transport::Channel;
use tools::remote::GrpcLink;

use super::{RIVALS, generation, insist};
use crate::journal::{Journal, Stuck};

const SEARCH_STEPS_MAX: u64 = 2_000_000;

/// The way to the keys.
pub enum Protocol {
    /// Without puts: the client sends a put again, which may then take effect twice.
    Raw(Raw<GrpcLink>),
    Etcd(Members),
}

/// The nodes as etcd's members. Calls go to the members in turns, and are sent once.
pub struct Members {
    dialer: Dialer,
    addresses: Vec<String>,
    channels: RefCell<BTreeMap<usize, Channel>>,
    turn: Cell<usize>,
}

/// The end of a swap that was answered.
enum Swapped {
    Yes,
    Found(Option<Bytes>),
}

impl Protocol {
    pub fn etcd(dialer: Dialer, addresses: Vec<String>) -> Self {
        Self::Etcd(Members { dialer, addresses, channels: <_>::default(), turn: Cell::new(0) })
    }

    async fn get(&self, key: &Bytes) -> Result<Option<Bytes>, Stuck> {
        match self {
            Self::Raw(raw) => Ok(raw.get(key).await?),
            Self::Etcd(members) => {
                Ok(value_of(members.next().await?.range(range(key)).await?.into_inner()))
            }
        }
    }

    async fn swap(&self, key: &Bytes, old: Option<Bytes>, new: Bytes) -> Result<Swapped, Stuck> {
        match self {
            Self::Raw(raw) => {
                let expected = old.map_or(Expected::Absent, Expected::Value);
                let outcome = raw.compare_and_swap(key, expected, NewValue::Value(new, 0)).await?;
                Ok(if outcome.swapped { Swapped::Yes } else { Swapped::Found(outcome.found) })
            }
            Self::Etcd(members) => members.swap(key, old, new).await,
        }
    }
}

impl Members {
    async fn next(&self) -> Result<KvClient<Channel>, Stuck> {
        let member = self.turn.replace((self.turn.get() + 1) % self.addresses.len());
        if let Some(channel) = self.channels.borrow().get(&member) {
            return Ok(KvClient::new(channel.clone()));
        }
        let limit = Duration::from_secs(5);
        let address = &self.addresses[member];
        let channel = self.dialer.channel(address, |to| to.connect_timeout(limit).timeout(limit));
        let channel = channel.await?;
        self.channels.borrow_mut().insert(member, channel.clone());
        Ok(KvClient::new(channel))
    }

    async fn swap(&self, key: &Bytes, old: Option<Bytes>, new: Bytes) -> Result<Swapped, Stuck> {
        let (target, with) = match old {
            Some(value) => (CompareTarget::Value, TargetUnion::Value(value)),
            None => (CompareTarget::Version, TargetUnion::Version(0)),
        };
        let only = |request| vec![etcd::RequestOp { request: Some(request) }];
        let request = etcd::TxnRequest {
            compare: vec![etcd::Compare {
                key: key.clone(),
                target: target.into(),
                target_union: Some(with),
                ..<_>::default()
            }],
            success: only(request_op::Request::RequestPut(put(key, new))),
            failure: only(request_op::Request::RequestRange(range(key))),
        };
        let mut answer = self.next().await?.txn(request).await?.into_inner();
        match answer.responses.pop().and_then(|op| op.response) {
            _ if answer.succeeded => Ok(Swapped::Yes),
            Some(response_op::Response::ResponseRange(found)) => {
                Ok(Swapped::Found(value_of(found)))
            }
            other => panic!("a range was answered with {other:?}"),
        }
    }
}

fn range(key: &Bytes) -> etcd::RangeRequest {
    etcd::RangeRequest { key: key.clone(), ..<_>::default() }
}

fn put(key: &Bytes, value: Bytes) -> etcd::PutRequest {
    etcd::PutRequest { key: key.clone(), value, ..<_>::default() }
}

fn value_of(mut found: etcd::RangeResponse) -> Option<Bytes> {
    found.kvs.pop().map(|pair| pair.value)
}

/// The keys of one protocol, with their histories.
pub struct Registers {
    protocol: Protocol,
    calls: RefCell<BTreeMap<Bytes, Vec<Call>>>,
    values_written: Cell<u64>,
    journal: Journal,
}

impl Registers {
    pub fn new(protocol: Protocol, journal: Journal) -> Self {
        Self { protocol, calls: <_>::default(), values_written: Cell::new(0), journal }
    }

    /// Reads a key and replaces its value.
    pub async fn step(&self, client: usize, prng: &mut Prng) -> Result<(), Stuck> {
        let key = Bytes::from(format!("register/{}/{}", prng.below(2), generation(&self.journal)));
        let old = self.read(client, &key).await?;
        let new =
            Bytes::from(self.values_written.replace(self.values_written.get() + 1).to_string());
        let begun = self.journal.now();
        let (act, answer) = match &self.protocol {
            Protocol::Etcd(members) if prng.one_in(3) => {
                let answer = members.next().await?.put(put(&key, new.clone())).await;
                (Act::Write(Some(new)), answer.map(drop).map_err(Stuck::from))
            }
            protocol => match protocol.swap(&key, old.clone(), new.clone()).await {
                Ok(Swapped::Found(found)) => (Act::Read(found), Ok(())),
                answer => (Act::Swap(old, new), answer.map(drop)),
            },
        };
        let end = answer.is_ok().then(|| self.journal.now());
        self.record(&key, Call { client, act, begun, end });
        answer
    }

    async fn read(&self, client: usize, key: &Bytes) -> Result<Option<Bytes>, Stuck> {
        let begun = self.journal.now();
        let found = self.protocol.get(key).await?;
        let end = Some(self.journal.now());
        self.record(key, Call { client, act: Act::Read(found.clone()), begun, end });
        Ok(found)
    }

    fn record(&self, key: &Bytes, call: Call) {
        self.calls.borrow_mut().entry(key.clone()).or_default().push(call);
    }

    /// Reads every key once more, and checks that its calls are linearizable.
    pub async fn check(&self) -> Result<(), Stuck> {
        let keys: Vec<Bytes> = self.calls.borrow().keys().cloned().collect();
        for key in keys {
            insist(async || self.read(RIVALS, &key).await).await?;
            let calls = linear::simplify(self.calls.borrow()[&key].clone());
            match linear::check(&calls, SEARCH_STEPS_MAX) {
                Some(true) => {}
                None => self.journal.count("keys too tangled to check"),
                Some(false) => {
                    let calls: Vec<String> = calls.iter().map(Call::to_string).collect();
                    return Err(Stuck(format!(
                        "{key:?} is not linearizable: {}",
                        calls.join("; ")
                    )));
                }
            }
        }
        Ok(())
    }
}
