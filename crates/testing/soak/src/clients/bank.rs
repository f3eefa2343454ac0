//! Transfers between accounts, each with a receipt. Plans of the coprocessor audit the accounts.

use std::cell::RefCell;
use std::collections::BTreeSet;

use base::Prng;
use checkers::Outcome;
use checkers::bank::{self, Balances, Transfer};
use client::{ClientError, Snapshot, Txn, TxnOptions};
use tools::remote::GrpcLink;

use super::table::{self, Part};
use super::{Db, broken, insist, outcome_of, some_options};
use crate::journal::{Journal, Stuck};

const ACCOUNTS: u64 = 12;
const BALANCE: i64 = 100;
const RECEIPTS: &[u8] = b"receipt/";

/// The accounts, with all transfers that were tried. The id of a transfer is its place.
pub struct Bank {
    db: Db,
    transfers: RefCell<Vec<Transfer>>,
    journal: Journal,
}

/// Accounts and balances of the rows, and of the index.
type Parts = [Vec<(u64, i64)>; 2];

impl Bank {
    pub async fn open(db: Db, journal: Journal) -> Result<Self, Stuck> {
        let mut txn = db.begin(TxnOptions::optimistic()).await?;
        for account in 0..ACCOUNTS {
            txn.put(&table::row_key(account), table::row(BALANCE)).await?;
            txn.put(&table::entry_key(BALANCE, account), "0").await?;
        }
        txn.commit().await?;
        Ok(Self { db, transfers: RefCell::default(), journal })
    }

    pub async fn transfer(&self, prng: &mut Prng) -> Result<(), Stuck> {
        let from = prng.below(ACCOUNTS);
        let to = (from + 1 + prng.below(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = 1 + prng.below(9) as i64;
        let options = some_options(prng);
        let locks = options.pessimistic;
        let mut txn = self.db.begin(options).await?;
        for (account, change) in [(from, -amount), (to, amount)] {
            if let Err(error) = self.change(&mut txn, locks, account, change).await {
                // Locks that stay behind are resolved by their next reader.
                let _ = txn.rollback().await;
                return Err(error.into());
            }
        }
        let id = self.transfers.borrow().len() as u64;
        self.transfers.borrow_mut().push(Transfer {
            id,
            from,
            to,
            amount,
            outcome: Outcome::Unknown,
        });
        txn.put_unlocked(&[RECEIPTS, &id.to_be_bytes()].concat(), "paid");
        let commit = txn.commit().await;
        self.transfers.borrow_mut()[id as usize].outcome = outcome_of(&commit);
        Ok(commit.map(drop)?)
    }

    async fn change(
        &self,
        txn: &mut Txn<GrpcLink>,
        locks: bool,
        account: u64,
        change: i64,
    ) -> Result<(), ClientError> {
        let key = table::row_key(account);
        let row = if locks { txn.get_for_update(&key).await? } else { txn.get(&key).await? };
        let before = row.as_deref().and_then(table::balance).unwrap_or_else(|| {
            self.journal.find("bank", format_args!("account {account} is {row:?}"));
            0
        });
        txn.put(&key, table::row(before + change)).await?;
        txn.delete(&table::entry_key(before, account)).await?;
        txn.put_unlocked(&table::entry_key(before + change, account), "0");
        Ok(())
    }

    /// Checks the sum and the index of one snapshot.
    pub async fn audit(&self, prng: &mut Prng) -> Result<(), Stuck> {
        let page = [0, 5][prng.below(2) as usize];
        if let Err(Stuck(why)) = judge(read(&self.db.snapshot().await?, page).await?) {
            self.journal.find("bank", why);
        }
        Ok(())
    }

    pub fn committed(&self) -> Vec<u64> {
        let transfers = self.transfers.borrow();
        transfers.iter().filter(|one| one.outcome == Outcome::Committed).map(|one| one.id).collect()
    }

    /// Checks that the balances in `db` follow from the receipts, and the receipts from what the
    /// clients were told. A backup need only hold the commits `before_backup`, which ascend.
    pub async fn check(&self, db: &Db, before_backup: Option<&[u64]>) -> Result<(), Stuck> {
        let (parts, receipts) = insist(async || {
            let snapshot = db.snapshot().await?;
            Ok((read(&snapshot, 0).await?, snapshot.scan(RECEIPTS, b"receipt0", usize::MAX).await?))
        })
        .await?;
        let ids = receipts.iter().filter_map(|pair| pair.key.last_chunk().copied());
        let receipts: BTreeSet<u64> = ids.map(u64::from_be_bytes).collect();
        let mut transfers = self.transfers.borrow().clone();
        for transfer in transfers.iter_mut().filter(|one| one.outcome == Outcome::Committed) {
            if before_backup.is_some_and(|ids| ids.binary_search(&transfer.id).is_err()) {
                transfer.outcome = Outcome::Unknown;
            }
        }
        let first: Balances = (0..ACCOUNTS).map(|account| (account, BALANCE)).collect();
        bank::check_end(&first, &judge(parts)?, &receipts, &transfers).map_err(broken)
    }
}

async fn read(snapshot: &Snapshot<GrpcLink>, page: u64) -> Result<Parts, Stuck> {
    Ok([
        table::read(snapshot, Part::Rows, page).await?,
        table::read(snapshot, Part::Index, page).await?,
    ])
}

/// The balances of a snapshot that has all the money, and one index entry for each row.
fn judge([rows, entries]: Parts) -> Result<Balances, Stuck> {
    if rows.len() != entries.len() {
        return Err(Stuck(format!("the index has {entries:?}, the rows {rows:?}")));
    }
    let found =
        bank::Bank { accounts: rows.into_iter().collect(), index: entries.into_iter().collect() };
    bank::check_index(&found).map_err(broken)?;
    bank::check_sum(&found.accounts, ACCOUNTS, BALANCE * ACCOUNTS as i64).map_err(broken)?;
    Ok(found.accounts)
}
