//! Takes backups: full and incremental, two at once into one place, killed and interrupted.

use std::future::pending;

use backup::job::{Keys, Progress, TakeOrder};
use backup::{BackupError, Chain, Destinations};
use base::{Prng, TimeStamp};
use futures_util::future::join;

use super::model::Backup;
use super::{Client, is_collected};
use crate::cluster::platform::ms;

pub(super) async fn live(client: Client, mut prng: Prng) {
    let mut number = 0;
    let mut has_last = false;
    while !has_last {
        client.think(&mut prng, 5_000).await;
        let is_last = client.is_calm();
        let place = format!("backup-{number}");
        let mut rival = prng.fork();
        let has_rival = !is_last && prng.one_in(4);
        let second = async {
            client.think(&mut rival, 200).await;
            if has_rival { take(&client, &place, &mut rival).await } else { None }
        };
        let (first, second) =
            join(Box::pin(take(&client, &place, &mut prng)), Box::pin(second)).await;
        assert!(
            first.is_none() || second.is_none(),
            "a place holds one backup: {first:?} {second:?}"
        );
        let taken = first.or(second);
        has_last = is_last && taken.is_some();
        // The place of a run that failed is mostly tried again.
        number += u64::from(taken.is_some() || prng.one_in(3));
        client.model().backups.extend(taken);
    }
    check_bucket(&client).await;
}

/// One run, which may be cut short.
async fn take(client: &Client, place: &str, prng: &mut Prng) -> Option<Backup> {
    let began = client.port.now();
    let since =
        client.model().backups.last().map(|it| it.place.clone()).filter(|_| !prng.one_in(5));
    let keys = client.plan.keys();
    let since = match since {
        Some(since) => Some(whole(Chain::open(client, &[since], &keys).await)),
        None => None,
    };
    let place = client.open(place).expect("any name is a place");
    let order = TakeOrder { place, since, keys: Keys::default(), key: keys.iter().next().cloned() };
    let job = client.job(prng).await.ok()?;
    let (fate, after) = (if client.is_calm() { 9 } else { prng.below(8) }, ms(prng.below(1_500)));
    let runtime = client.runtime();
    let outcome = match fate {
        0 => runtime.timeout(after, job.take(&order, pending())).await,
        1 => Some(job.take(&order, runtime.sleep(after)).await),
        _ => Some(job.take(&order, pending()).await),
    };
    let counts = &mut client.model().counts;
    let Some(Ok(taken)) = outcome else {
        let error = outcome.and_then(Result::err);
        assert!(!error.as_ref().is_some_and(is_collected), "a hold keeps versions: {error:?}");
        counts.failed += 1;
        return None;
    };
    counts.taken += 1;
    counts.incremental += u64::from(order.since.is_some());
    let (id, ts) = (taken.head.id, TimeStamp(taken.head.timestamp));
    Some(Backup { place: order.place.name, id, ts, ran: began..=client.port.now() })
}

pub(super) fn whole<T>(outcome: Result<T, BackupError>) -> T {
    outcome.unwrap_or_else(|error| panic!("a backup that is done is whole: {error}"))
}

/// Each backup that was reported done is there, and each place with a manifest is whole.
async fn check_bucket(client: &Client) {
    let check = |place: String| async move {
        let done =
            client.model().backups.iter().find(|it| it.place == place).map(|it| it.id.clone());
        let chain = Chain::open(client, std::slice::from_ref(&place), &client.plan.keys()).await;
        if done.is_none() && chain.as_ref().is_err_and(|why| why.0.contains("is no whole backup")) {
            return;
        }
        let chain = whole(chain);
        assert!(done.is_none_or(|id| id == chain.head().id), "a place holds one backup: {place}");
        whole(chain.verify(&Progress::default()).await);
    };
    futures_util::future::join_all(client.plan.bucket.prefixes().into_iter().map(check)).await;
}
