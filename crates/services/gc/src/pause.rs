//! `gc.ratio-threshold`: a negative value switches collection off, as BR does for a restore.
//!
//! The store stops its sweeps and compaction filters at once. A label tells the placement driver,
//! which begins no round while any store has the label.

use std::time::Duration;

use node::local_store::GcTask;
use node::{PlacementLink, StoreHandle};
use placement::GC_PAUSED_LABEL;
use proto::{metapb, pdpb};

/// Patience with the placement driver, for a try and for the caller.
const BUDGET: Duration = Duration::from_secs(2);

/// Sets the store's ratio. When this returns with a negative ratio, the store drops no more
/// deletions. An error is a text for the client.
pub async fn set_ratio_threshold(store: &StoreHandle, ratio: f64) -> Result<(), String> {
    let (gc, engine) = (store.gc().clone(), store.engine().clone());
    let set = store.runtime().block(move || {
        // A step of a sweep holds this lock.
        let _replacing = gc.replacing();
        gc.state().set_ratio_threshold(ratio, &*engine)
    });
    set.await.ok_or("the node stops")?.map_err(|error| error.to_string())?;
    tracing::info!(ratio, is_paused = ratio < 0.0, "gc.ratio-threshold is set");
    store.gc().ask(GcTask::Sweep);
    store.gc().is_untold.send_replace(true);
    let mut is_untold = store.gc().is_untold.subscribe();
    // A placement driver that is away hears of the change later, and begins no round meanwhile.
    let _ = store.runtime().timeout(BUDGET, is_untold.wait_for(|is_untold| !is_untold)).await;
    Ok(())
}

/// The label that tells whether collection is off on the store. An empty value removes a label.
pub fn paused_label(store: &StoreHandle) -> metapb::StoreLabel {
    let value = if store.gc().state().is_paused() { "true" } else { "" };
    metapb::StoreLabel { key: GC_PAUSED_LABEL.to_owned(), value: value.to_owned() }
}

/// Tells the placement driver of each change. Runs until it is aborted.
pub(crate) async fn tell_changes(link: PlacementLink) {
    let store = link.host().store();
    let mut changes = store.gc().is_untold.subscribe();
    while changes.wait_for(|is_untold| *is_untold).await.is_ok() {
        let label = paused_label(store);
        let labels = vec![label.clone()];
        let record = metapb::Store { id: store.store_id().0, labels, ..Default::default() };
        let request = pdpb::PutStoreRequest { header: link.header(), store: Some(record) };
        match link.put_store(&request, BUDGET).await {
            Ok(()) => store.gc().is_untold.send_modify(|it| *it = label != paused_label(store)),
            Err(error) => {
                tracing::debug!(%error, "the placement driver has not heard of gc.ratio-threshold");
                store.runtime().sleep(BUDGET / 4).await;
            }
        }
    }
}
