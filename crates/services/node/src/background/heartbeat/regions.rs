//! Heartbeats of the regions led here, and the orders that answer them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::RegionId;
use futures_util::StreamExt;
use placement::{Order, Repeats, Step};
use proto::pdpb;
use runtime::Runtime;
use runtime::backoff::Backoff;
use store::{
    ChangePeersRequest, MergeRequest, RegionError, RegionReport, Report, RequestHeader, ShardInput,
    TransferRequest,
};
use tokio::sync::{Notify, mpsc, watch};

use super::flow::Unreported;
use super::{RETRY_LONGEST, retries};
use crate::local_store::handle::reply_into;
use crate::metrics::work::Ordered;
use crate::network::Inbound;
use crate::pd::link::PlacementLink;
use crate::splitter::{halve_region, split_region};

/// Region heartbeats on their way to another node.
const STREAM_HEARTBEATS_MAX: usize = 1_024;

/// A leader of the placement driver that does not take a heartbeat for so long is given up.
const STREAM_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a node that has a replica of the system region looks whether that has another leader.
const LEADER_LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Reports the regions led here.
pub(super) struct Regions {
    pub(super) link: PlacementLink,
    /// Pauses until the next stream.
    pub(super) retries: Backoff,
    pub(super) regions: mpsc::UnboundedReceiver<Report>,
    /// The latest report of each region led here, and how often that report was repeated.
    pub(super) led: BTreeMap<RegionId, (RegionReport, Repeats)>,
    /// Told what was read and written.
    pub(super) unreported: Unreported,
    pub(super) again: Arc<Notify>,
    pub(super) hurry: Arc<Notify>,
}

/// Whether there is more to do.
#[derive(PartialEq, Eq)]
enum Then {
    GoOn,
    /// The store thread is gone.
    End,
}

/// A stream to the placement driver elsewhere.
struct Stream {
    heartbeats: mpsc::Sender<pdpb::RegionHeartbeatRequest>,
    answers: Inbound<pdpb::RegionHeartbeatResponse>,
}

impl Regions {
    fn runtime(&self) -> &Runtime {
        self.link.host().store().runtime()
    }

    pub(super) async fn run(mut self) {
        self.unreported.follow(self.link.host().store());
        let mut leads = self.link.host().leads();
        loop {
            let here = *leads.borrow_and_update();
            let then = if here { self.report_here().await } else { self.report_elsewhere().await };
            if then == Then::End {
                return;
            }
        }
    }

    /// As long as the placement driver runs here.
    async fn report_here(&mut self) -> Then {
        let mut leads = self.link.host().leads();
        let mut orders = self.link.host().bind(self.link.host().store().store_id());
        self.hurry.notify_one();
        self.tell_all();
        let again = self.again.clone();
        loop {
            tokio::select! {
                // Reports come last: there may always be another one.
                biased;
                () = until(&mut leads, false) => return Then::GoOn,
                () = again.notified() => self.tell_all(),
                order = orders.recv() => match order {
                    Some(order) => self.obey(order),
                    // The placement driver has ended. Its successor may run here, too.
                    None => return Then::GoOn,
                },
                report = self.regions.recv() => match report {
                    Some(report) => if let Some(report) = self.take(report) {
                        self.tell(&report);
                    },
                    None => return Then::End,
                },
            }
        }
    }

    /// As long as it runs elsewhere, or has no leader.
    async fn report_elsewhere(&mut self) -> Then {
        let mut leads = self.link.host().leads();
        let link = self.link.clone();
        // A member that is about to stop takes a stream, and ends it at once.
        let pause = self.retries.pause();
        let mut opening = Box::pin(open_stream(&link, pause));
        let mut stream = loop {
            tokio::select! {
                biased;
                () = until(&mut leads, true) => return Then::GoOn,
                stream = &mut opening => break stream,
                report = self.regions.recv() => match report {
                    Some(report) => drop(self.take(report)),
                    None => return Then::End,
                },
            }
        };
        let runtime = link.host().store().runtime();
        let opened = runtime.now();
        let leader = link.host().placement_leader();
        self.hurry.notify_one();
        let led: Vec<_> = self.led.values().map(|(report, _)| report.clone()).collect();
        for report in &led {
            if !self.send(&stream.heartbeats, report).await {
                return Then::GoOn;
            }
        }
        let mut look_at = opened;
        loop {
            let alive = tokio::select! {
                biased;
                () = until(&mut leads, true) => return Then::GoOn,
                // A machine that vanishes does not end its streams.
                () = runtime.sleep_until(Some(look_at)) => {
                    look_at = runtime.now() + LEADER_LOOK_INTERVAL;
                    link.host().placement_leader().is_none_or(|now| Some(now) == leader)
                }
                answer = stream.answers.next() => self.answered(answer),
                report = self.regions.recv() => match report {
                    Some(report) => match self.take(report) {
                        Some(report) => self.send(&stream.heartbeats, &report).await,
                        None => true,
                    },
                    None => return Then::End,
                },
            };
            if runtime.now().since(opened) >= RETRY_LONGEST {
                self.retries.reset();
            }
            if !alive {
                link.network().forget_placement_leader();
                return Then::GoOn;
            }
        }
    }

    /// Takes a report down; returns it if it is to be passed on.
    fn take(&mut self, report: Report) -> Option<RegionReport> {
        match report {
            Report::Leads(report) => {
                let metrics = self.link.host().store().metrics();
                metrics.region_size(report.approximate_bytes);
                metrics.lag(report.lag);
                metrics.ordered(Ordered::Nothing);
                let id = report.region.id;
                let (earlier, repeats) = self.led.remove(&id).unzip();
                let mut repeats = repeats.unwrap_or_default();
                let is_repeated = earlier.is_some_and(|earlier| report.repeats(&earlier));
                let is_sent = repeats.count(is_repeated, id, self.led.len() + 1);
                self.led.insert(id, (report.clone(), repeats));
                is_sent.then_some(report)
            }
            Report::Lost(region) => {
                self.led.remove(&region);
                None
            }
            Report::WantsSplit(_)
            | Report::Orphan(_)
            | Report::Silent(_)
            | Report::Differs(_)
            | Report::LeftPlacement(_) => None,
        }
    }

    fn tell_all(&self) {
        self.led.values().for_each(|(report, _)| self.tell(report));
    }

    /// Tells the placement driver here.
    fn tell(&self, report: &RegionReport) {
        let host = self.link.host();
        let request = report.to_proto(self.link.header());
        // A heartbeat that finds no placement driver, or one that does not know the cluster yet, is
        // made good by a later one.
        match host.update(|placement| placement.region_heartbeat(&request)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "heartbeat refused"),
            Err(error) => tracing::debug!(%error, "heartbeat not delivered"),
        }
        host.look_soon();
    }

    /// Tells the placement driver elsewhere; false if the stream is of no use any more.
    async fn send(
        &self,
        heartbeats: &mpsc::Sender<pdpb::RegionHeartbeatRequest>,
        report: &RegionReport,
    ) -> bool {
        let heartbeat = heartbeats.send(report.to_proto(self.link.header()));
        let sent = matches!(self.runtime().timeout(STREAM_TIMEOUT, heartbeat).await, Some(Ok(())));
        self.link.host().look_soon();
        sent
    }

    /// Returns whether the stream goes on.
    fn answered(
        &self,
        answer: Option<Result<pdpb::RegionHeartbeatResponse, tonic::Status>>,
    ) -> bool {
        let answer = match answer {
            Some(Ok(answer)) => answer,
            None => return false,
            Some(Err(status)) => {
                tracing::debug!(error = status.message(), "the stream of heartbeats ended");
                return false;
            }
        };
        if let Some(error) = answer.header.as_ref().and_then(|header| header.error.as_ref()) {
            tracing::debug!(error = error.message, "heartbeat refused");
        }
        if let Some(order) = Order::from_wire(&answer) {
            self.obey(order);
        }
        true
    }

    /// Hands an order to the store. It is checked there against the region as it is; if it is
    /// refused, the placement driver sees that nothing happened.
    fn obey(&self, order: Order) {
        let Order { region_id, epoch, leader, step } = order;
        tracing::info!(region = %region_id, ?step, "ordered");
        let header = RequestHeader::new(region_id, leader, epoch);
        let (send, receive) = tokio::sync::oneshot::channel();
        let reply = reply_into(send);
        self.link.host().store().metrics().ordered(match step {
            Step::ChangePeers(_) => Ordered::ChangePeers,
            Step::TransferLeader(_) => Ordered::TransferLeader,
            Step::Merge(_) => Ordered::Merge,
            Step::Split(_) => Ordered::Split,
        });
        let input = match step {
            Step::ChangePeers(changes) => {
                ShardInput::ChangePeers(ChangePeersRequest { header, changes, reply })
            }
            Step::TransferLeader(to) => {
                ShardInput::TransferLeader(TransferRequest { header, to: to.id, reply })
            }
            Step::Merge(target) => ShardInput::Merge(MergeRequest { header, target, reply }),
            Step::Split(keys) => {
                self.runtime().spawn(cut_at(self.link.clone(), header, keys));
                return;
            }
        };
        self.link.host().store().request(input);
        self.runtime().spawn(async move {
            if let Err(error) = receive.await.unwrap_or(Err(RegionError::Undetermined)) {
                tracing::debug!(region = %region_id, %error, "order refused");
            }
        });
    }
}

/// Cuts a region as it was ordered.
async fn cut_at(link: PlacementLink, header: RequestHeader, keys: Vec<bytes::Bytes>) {
    let region = header.region_id;
    let Some(view) = link.host().store().views().get(region) else { return };
    if header.epoch != Some(view.region.epoch) || !view.is_leader() {
        tracing::debug!(%region, "an order to split that does not fit");
        return;
    }
    let split = match keys.is_empty() {
        true => halve_region(&link, &view.region, view.peer).await,
        false => split_region(&link, &view.region, view.peer, keys).await,
    };
    if let Err(error) = split {
        tracing::debug!(%region, %error, "order refused");
    }
}

/// Until the placement driver runs here, or does not.
async fn until(leads: &mut watch::Receiver<bool>, here: bool) {
    // The sender lives as long as the link.
    let _ = leads.wait_for(|leads| *leads == here).await;
}

/// Opens a stream to the leader, after a pause, as soon as there is one.
async fn open_stream(link: &PlacementLink, pause: Duration) -> Stream {
    let mut retry = retries(link);
    let runtime = link.host().store().runtime();
    runtime.sleep(pause).await;
    loop {
        match try_open(link).await {
            Ok(stream) => return stream,
            Err(cause) => {
                tracing::debug!(cause, "no stream of heartbeats");
                link.network().forget_placement_leader();
                runtime.sleep(retry.pause()).await;
            }
        }
    }
}

async fn try_open(link: &PlacementLink) -> Result<Stream, String> {
    let (heartbeats, receiver) = mpsc::channel(STREAM_HEARTBEATS_MAX);
    let open = link.network().region_heartbeats(receiver);
    let opened = link.host().store().runtime().timeout(STREAM_TIMEOUT, open).await;
    let answers = opened.unwrap_or_else(|| Err("no answer".to_owned()))?;
    Ok(Stream { heartbeats, answers })
}
