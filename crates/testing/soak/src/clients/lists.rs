//! Transactions that read lists of numbers and append to them.

use std::cell::{Cell, RefCell};

use base::Prng;
use checkers::{Act, ListId, Outcome, Style, lists};
use client::{ClientError, Txn};
use tools::remote::GrpcLink;

use super::{Db, RIVALS, broken, generation, insist, outcome_of, some_options};
use crate::journal::{Journal, Stuck};

/// Lists that are in use at a time.
const PLACES: u64 = 4;

/// The lists, with the history of all transactions.
pub struct Lists {
    db: Db,
    history: RefCell<Vec<checkers::Txn>>,
    numbers_appended: Cell<u64>,
    journal: Journal,
}

/// The lists that are in use at a time lie far apart.
fn key(list: ListId) -> Vec<u8> {
    format!("list/{}/{list:06}", list % PLACES).into_bytes()
}

fn numbers(value: Option<bytes::Bytes>) -> Vec<u64> {
    let value = value.unwrap_or_default();
    value.as_chunks().0.iter().map(|number| u64::from_be_bytes(*number)).collect()
}

impl Lists {
    pub fn new(db: Db, journal: Journal) -> Self {
        Self { db, history: RefCell::default(), numbers_appended: Cell::new(0), journal }
    }

    /// Runs a transaction on up to three lists.
    pub async fn step(&self, client: usize, prng: &mut Prng) -> Result<(), Stuck> {
        let options = some_options(prng);
        let style = if options.pessimistic { Style::Locking } else { Style::Snapshot };
        let begun = self.journal.now();
        let mut txn = self.db.begin(options).await?;
        let mut acts = Vec::new();
        let (outcome, result) = match self.work(&mut txn, style, &mut acts, prng).await {
            Ok(()) => {
                let commit = txn.commit().await;
                (outcome_of(&commit), commit.map(drop))
            }
            Err(error) => {
                // Locks that stay behind are resolved by their next reader.
                let _ = txn.rollback().await;
                (Outcome::Failed, Err(error))
            }
        };
        let ended = (outcome != Outcome::Unknown).then(|| self.journal.now());
        self.history.borrow_mut().push(checkers::Txn {
            client,
            style,
            acts,
            begun,
            ended,
            outcome,
        });
        Ok(result?)
    }

    async fn work(
        &self,
        txn: &mut Txn<GrpcLink>,
        style: Style,
        acts: &mut Vec<Act>,
        prng: &mut Prng,
    ) -> Result<(), ClientError> {
        for _ in 0..=prng.below(3) {
            let list = generation(&self.journal) * PLACES + prng.below(PLACES);
            let mut found = numbers(match style {
                Style::Locking => txn.get_for_update(&key(list)).await?,
                _ => txn.get(&key(list)).await?,
            });
            acts.push(Act::Read(list, found.clone()));
            if !prng.one_in(3) {
                let number = self.numbers_appended.replace(self.numbers_appended.get() + 1);
                acts.push(Act::Append(list, number));
                found.push(number);
                let value: Vec<u8> = found.iter().flat_map(|number| number.to_be_bytes()).collect();
                txn.put(&key(list), value).await?;
            }
        }
        Ok(())
    }

    /// Reads every list once more, and checks the history.
    pub async fn check(&self) -> Result<(), Stuck> {
        let begun = self.journal.now();
        let snapshot = insist(async || Ok(self.db.snapshot().await?)).await?;
        let mut acts = Vec::new();
        for list in 0..(generation(&self.journal) + 1) * PLACES {
            let value = insist(async || Ok(snapshot.get(&key(list)).await?)).await?;
            acts.push(Act::Read(list, numbers(value)));
        }
        let mut history = self.history.take();
        history.push(checkers::Txn {
            client: RIVALS,
            style: Style::Snapshot,
            acts,
            begun,
            ended: Some(self.journal.now()),
            outcome: Outcome::Committed,
        });
        lists::check(&history).map(drop).map_err(broken)
    }
}
