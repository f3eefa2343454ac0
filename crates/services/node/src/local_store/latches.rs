//! The store's [`Latches`], and the callers that wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::lock::Lock;
use tokio::sync::oneshot;
use txn::latches::{Acquired, CommandId, Latches, key_hash};

/// Keys are divided by their hashes among so many tables, each with a lock.
const PARTS: usize = 16;

/// The latches of one store and the callers that wait for theirs.
#[derive(Debug)]
pub struct LatchTable([Lock<Table>; PARTS]);

impl Default for LatchTable {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Lock::new("raw latches", Table::default())))
    }
}

#[derive(Debug, Default)]
struct Table {
    latches: Latches,
    next: CommandId,
    waiting: BTreeMap<CommandId, oneshot::Sender<()>>,
}

impl LatchTable {
    /// Takes the latches of all `keys`; they go back when the guard is dropped. Dropping the future
    /// gives up the place in the queue.
    pub async fn acquire<'a>(
        table: &Arc<Self>,
        keys: impl IntoIterator<Item = &'a [u8]>,
    ) -> LatchGuard {
        let mut keys: Vec<_> = keys.into_iter().map(|key| (part_of(key), key)).collect();
        // All callers go through the parts in one order, so none waits for another in a cycle.
        keys.sort_unstable_by_key(|(part, _)| *part);
        let mut guard = LatchGuard { table: table.clone(), commands: Vec::new() };
        for keys in keys.chunk_by(|a, b| a.0 == b.0) {
            let part = keys[0].0;
            let (command, granted) = table.0[part].lock().enter(keys.iter().map(|(_, key)| *key));
            guard.commands.push((part, command));
            if let Some(granted) = granted {
                granted.await.expect("the table keeps the sender until it grants");
            }
        }
        guard
    }
}

fn part_of(key: &[u8]) -> usize {
    (key_hash(key) >> 32) as usize % PARTS
}

impl Table {
    fn enter<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> (CommandId, Option<oneshot::Receiver<()>>) {
        self.next += 1;
        let command = self.next;
        match self.latches.acquire(command, keys) {
            Acquired::Granted => (command, None),
            Acquired::Waiting => {
                let (send, receive) = oneshot::channel();
                self.waiting.insert(command, send);
                (command, Some(receive))
            }
        }
    }

    fn leave(&mut self, command: CommandId) {
        self.waiting.remove(&command);
        for next in self.latches.release(command) {
            if let Some(waiting) = self.waiting.remove(&next) {
                // A caller that just went away gives the latch back itself.
                let _ = waiting.send(());
            }
        }
    }
}

/// Held latches, or a place in their queues. Given back on drop.
#[derive(Debug)]
pub struct LatchGuard {
    table: Arc<LatchTable>,
    /// The caller's id in each part.
    commands: Vec<(usize, CommandId)>,
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        self.commands.iter().for_each(|(part, command)| self.table.0[*part].lock().leave(*command));
    }
}
