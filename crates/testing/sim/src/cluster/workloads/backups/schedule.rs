//! The cluster takes its own backups, and a second cluster is restored to a point in time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use backup::Destinations;
use backup::job::{Point, RestoreOrder};
use backup::log::History;
use base::Prng;

use super::Client;
use super::changers::is_doomed;
use super::taker::whole;
use crate::cluster::platform::ms;

const PLACE: &str = "plan";

/// Words of errors that no fault of a run may cause.
const FAULTS: [&str; 3] = ["damaged", "missing", "differs"];

/// Sets the schedule, and ends it once the log has the last change.
pub(super) async fn keep(client: Client, mut prng: Prng) {
    let times = (ms(8_000 + prng.below(40_000)), ms(10_000 + prng.below(60_000)));
    let (place, keys) = (whole(client.open(PLACE)), client.plan.keys());
    loop {
        client.think(&mut prng, 500).await;
        let Ok(job) = client.job(&mut prng).await else { continue };
        if Box::pin(job.schedule(&client, &place, times, keys.iter().next())).await.is_ok() {
            break;
        }
    }
    loop {
        client.think(&mut prng, 1_000).await;
        let Some(last) = client.model().story.last.as_ref().map(|(ts, _)| *ts) else { continue };
        let history =
            whole(History::open(&client, PLACE).await).expect("the place is a schedule's");
        if history.spans().iter().any(|span| *span.end() >= last && span.start() < span.end())
            && let Ok(job) = client.job(&mut prng).await
            && job.end_schedule().await.is_ok()
        {
            return;
        }
    }
}

/// Restores a time at which a watcher has confirmed the state. Runs are killed.
pub(super) async fn restore(client: Client, mut prng: Prng) {
    let history = whole(History::open(&client, PLACE).await).expect("the place is a schedule's");
    let spans = history.spans();
    // Full backups that the log has not reached stand alone.
    let is_ahead = |span: &RangeInclusive<_>| span.start() == span.end();
    assert!(spans[1..].iter().all(is_ahead), "the log has no gap: {spans:?}");
    let (at, wanted, has_doomed) = {
        let story = &client.model().story;
        let (last, state) = story.last.clone().expect("the watcher has ended");
        let earlier: Vec<_> =
            story.states.range(spans[0].clone()).filter(|it| *it.0 < last).collect();
        match earlier.get(prng.below(2 * earlier.len() as u64 + 1) as usize) {
            Some((ts, state)) => (**ts, (*state).clone(), false),
            None => (last.max(*spans[0].start()), state, !story.has_unsure_deletion),
        }
    };
    let (point, chain) = whole(Point::plan(&client, history, Some(at), &client.plan.keys()).await);
    let order = RestoreOrder::of(chain);
    loop {
        client.think(&mut prng, 1_000).await;
        let Ok(job) = client.job(&mut prng).await else { continue };
        let limit = if client.is_calm() || prng.one_in(3) { 1_000_000 } else { prng.below(3_000) };
        match client
            .runtime()
            .timeout(ms(limit), Box::pin(job.restore_point(&order, &point, false)))
            .await
        {
            Some(Ok(_)) => break,
            // A run was killed at its very end.
            Some(Err(error)) if error.0.contains("has data there") => break,
            Some(Err(error)) if FAULTS.iter().any(|fault| error.0.contains(fault)) => {
                whole(Err(error))
            }
            _ => client.model().counts.resumed += 1,
        }
    }
    let db = client.db(&mut prng);
    let found = loop {
        match Box::pin(async { db.snapshot().await?.scan(b"", b"", usize::MAX).await }).await {
            Ok(pairs) => break pairs.into_iter().map(|pair| (pair.key, pair.value)).collect(),
            Err(_) => client.think(&mut prng, 500).await,
        }
    };
    let [found, wanted] = [found, wanted].map(|mut state: BTreeMap<_, _>| {
        state.retain(|key: &bytes::Bytes, _| has_doomed || !is_doomed(key));
        state
    });
    assert_eq!(found, wanted, "a restore equals the model: at {at}");
    let counts = &mut client.model().counts;
    (counts.restored, counts.keys_compared) = (1, found.len() as u64);
}
