//! Converts a region leader's report to the message for the placement driver.

use proto::pdpb;

use crate::report::RegionReport;

/// Counts of requests in PD's form. Stores do not tell kinds of reads apart, and a written key is a
/// request.
pub fn query_stats(read_requests: u64, written_keys: u64) -> pdpb::QueryStats {
    pdpb::QueryStats { get: read_requests, put: written_keys, ..Default::default() }
}

impl RegionReport {
    /// The heartbeat of the region, under the cluster's `header`. Members that are not in its
    /// descriptor any more are left out.
    pub fn to_proto(&self, header: Option<pdpb::RequestHeader>) -> pdpb::RegionHeartbeatRequest {
        let peer = |id| self.region.peer(id).map(proto::peer_to_proto);
        let down = self.down.iter().filter_map(|(id, down_seconds)| {
            Some(pdpb::PeerStats { peer: Some(peer(*id)?), down_seconds: *down_seconds })
        });
        pdpb::RegionHeartbeatRequest {
            header,
            region: Some(proto::region_to_proto(&self.region)),
            leader: Some(proto::peer_to_proto(&self.leader)),
            down_peers: down.collect(),
            pending_peers: self.pending.iter().filter_map(|id| peer(*id)).collect(),
            term: self.term,
            bytes_written: self.written_bytes,
            keys_written: self.written_keys,
            bytes_read: self.read_bytes,
            keys_read: self.read_keys,
            query_stats: Some(query_stats(self.read_requests, self.written_keys)),
            approximate_size: self.approximate_bytes,
            approximate_keys: self.approximate_keys,
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base::{Peer, PeerId, Region, RegionId, StoreId};

    use super::*;

    fn report() -> RegionReport {
        let leader = Peer::voter(PeerId(3), StoreId(1));
        RegionReport::new(Arc::new(Region::first(RegionId(2), leader)), leader, 6, 10)
    }

    #[test]
    fn a_heartbeat_counts_read_requests_and_written_keys_as_queries() {
        let busy = RegionReport { read_requests: 5, read_keys: 50, written_keys: 2, ..report() };
        let counts = busy.to_proto(None).query_stats.expect("a heartbeat has counts");
        assert_eq!((counts.get, counts.put), (5, 2));
    }

    #[test]
    fn a_report_with_traffic_or_a_change_is_no_repeat() {
        assert!(RegionReport { applied: 11, ..report() }.repeats(&report()));
        for changed in [
            RegionReport { read_requests: 1, ..report() },
            RegionReport { written_keys: 1, ..report() },
            RegionReport { term: 7, ..report() },
            RegionReport { approximate_bytes: 1, ..report() },
            RegionReport { pending: vec![PeerId(4)], ..report() },
            RegionReport { down: vec![(PeerId(4), 60)], ..report() },
        ] {
            assert!(!changed.repeats(&report()), "{changed:?}");
        }
    }
}
