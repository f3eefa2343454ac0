//! Runs reads on the threads that may wait for the disk, each in its turn for a thread and for
//! memory.
//!
//! The timeout of a read's wait for memory is set here.

use std::time::Duration;

use node::StoreHandle;
use node::errors::{self, Refusal};
use node::memory::AnswerMeter;
use tonic::Status;
use txn::NoRoom;

use crate::request::Target;

/// A read whose client names no deadline waits so long for memory. TiKV's Go client gives a read up
/// after 30 seconds at the earliest.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(20);

/// Runs a read whose answer may grow large. Without room for the answer the read waits for memory,
/// and runs again.
pub(crate) async fn read_in_turn<T: Send + 'static>(
    store: &StoreHandle,
    target: &Target,
    mut read: impl Fn(&AnswerMeter) -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let runtime = store.runtime();
    let deadline = target.deadline.unwrap_or(target.began + MEMORY_WAIT_MAX);
    let mut meter = store.memory().answer().with_priority(target.priority);
    loop {
        // The meter comes back with the answer, which so stays charged until the caller has it.
        let attempt = move || Ok((read(&meter), read, meter));
        let found;
        (found, read, meter) = read_on_pool(store, target, attempt).await?;
        if !meter.must_wait() {
            return found;
        }
        drop(found);
        let patience = deadline.since(runtime.now());
        meter = runtime.timeout(patience, meter.wait()).await.ok_or(NoRoom::Busy)?;
    }
}

/// Runs a read where it may wait for the disk, unless reads wait longer for that here than the
/// client is ready to.
pub(crate) async fn read_on_pool<T: Send + 'static>(
    store: &StoreHandle,
    target: &Target,
    read: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    if let Some(wait) = target.unwanted_wait(store) {
        return Err(Refusal::Region(Box::new(errors::reads_wait(wait))));
    }
    let permitted = store.runtime().now();
    let turn = match target.is_low {
        true => Some(store.read_queue().wait_behind_others().await),
        false => None,
    };
    let mut place = store.read_queue().enter(target.is_low);
    let thread = store.read_thread(target.priority).await;
    let served = store.clone();
    let region = target.header.region_id;
    let came = target.began;
    on_pool(store, move || {
        let _held = (turn, thread);
        place.begin();
        let began = served.runtime().now();
        let found = read();
        served.metrics().read(region, [came, permitted, began, served.runtime().now()]);
        found
    })
    .await
}

/// Runs `work` where it may wait for the disk.
pub(crate) async fn on_pool<T: Send + 'static>(
    store: &StoreHandle,
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    store.runtime().block(work).await.unwrap_or_else(|| Err(not_finished()))
}

/// Runs `work` to its end even if the caller stops waiting.
pub(crate) async fn to_the_end<T: Send + 'static>(
    store: &StoreHandle,
    work: impl Future<Output = Result<T, Refusal>> + Send + 'static,
) -> Result<T, Refusal> {
    store.runtime().finish(work).await.unwrap_or_else(|| Err(not_finished()))
}

/// A bug, or the node stops: the client shall not wait.
fn not_finished() -> Refusal {
    Refusal::Call(Status::internal("the request was not finished"))
}
