//! The requests of the HTTP API, by route.

use std::sync::atomic::AtomicU64;

use base::Instant;
use bytes::Bytes;

use super::series::{Durations, Series, Tally};
use super::slow::{SlowRequest, Target};
use super::{Metrics, add, get, set};

/// What a route does with data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Read,
    Write,
    Neither,
}

/// The last route also counts all unknown names, so the number of series is fixed.
const ROUTES: [(&str, Kind); 10] = [
    ("get", Kind::Read),
    ("put", Kind::Write),
    ("read", Kind::Read),
    ("commit", Kind::Write),
    ("delete", Kind::Write),
    ("scan", Kind::Read),
    ("versions", Kind::Read),
    ("outcome", Kind::Neither),
    ("watch", Kind::Neither),
    ("other", Kind::Neither),
];

#[derive(Debug, Default)]
pub(super) struct HttpRequests {
    routes: [Route; ROUTES.len()],
    watches: AtomicU64,
}

#[derive(Debug, Default)]
struct Route {
    took: Durations,
    client_errors: AtomicU64,
    server_errors: AtomicU64,
}

impl HttpRequests {
    /// The durations of all reads and of all writes, and the number of server errors.
    pub(super) fn totals(&self) -> (Tally, Tally, u64) {
        let tally = |wanted: Kind| {
            let routes = ROUTES.iter().zip(&self.routes).filter(|((_, kind), _)| *kind == wanted);
            routes.map(|(_, route)| route.took.tally()).fold(Tally::default(), Tally::plus)
        };
        let failed = self.routes.iter().map(|route| get(&route.server_errors)).sum();
        (tally(Kind::Read), tally(Kind::Write), failed)
    }

    /// A histogram has some thirty lines, so a route gets its own with its first request.
    pub(super) fn series(&self) -> [Series; 3] {
        let all = || ROUTES.iter().map(|(name, _)| *name).zip(&self.routes);
        let used = all().filter(|(_, route)| route.took.count() > 0);
        let errors = all().flat_map(|(name, route)| {
            [("4xx", &route.client_errors), ("5xx", &route.server_errors)].map(|(class, count)| {
                (vec![("route", name.to_owned()), ("class", class.to_owned())], get(count) as f64)
            })
        });
        let watches = [(vec![], get(&self.watches) as f64)];
        [
            Series::histogram(
                "pontoon_http_request_duration_seconds",
                "Requests of the HTTP API, from their arrival to their response",
                used.map(|(name, route)| (vec![("route", name.to_owned())], &route.took)),
            ),
            Series::counter("pontoon_http_errors", "Error responses of the HTTP API", errors),
            Series::gauge("pontoon_http_watches", "Open watches of the HTTP API", watches),
        ]
    }
}

impl Metrics {
    /// Counts a request of the HTTP API whose response began at `ended`. `key` is the user's key,
    /// without its keyspace, or empty. Only a slow request allocates or takes a lock.
    pub fn http_request(
        &self,
        route: &'static str,
        status: u16,
        key: &[u8],
        began: Instant,
        ended: Instant,
    ) {
        let at = ROUTES.iter().position(|(name, _)| *name == route).unwrap_or(ROUTES.len() - 1);
        let counters = &self.http.routes[at];
        let took = ended.since(began);
        counters.took.add(took);
        match status {
            400..500 => add(&counters.client_errors, 1),
            500.. => add(&counters.server_errors, 1),
            _ => {}
        }
        if self.tells(took, ended) {
            let call = format!("http_{route}");
            let target = Target { region: 0, key: Bytes::copy_from_slice(key) };
            self.tell(SlowRequest { call, target, took, ended, ..SlowRequest::default() }, None);
        }
    }

    /// Sets the number of open watches of the HTTP API.
    pub fn http_watches(&self, open: usize) {
        set(&self.http.watches, open as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn http_requests_count_by_route_and_in_the_charts() {
        let metrics = Metrics::default();
        for (route, status) in [("get", 404), ("scan", 200), ("put", 503), ("unknown", 200)] {
            metrics.http_request(route, status, b"", at(0), at(1));
        }
        metrics.http_watches(7);
        let totals = metrics.totals();
        assert_eq!((totals.reads.count(), totals.writes.count(), totals.errors), (2, 1, 1));
        let mut page = String::new();
        crate::metrics::series::write(&mut page, metrics.series());
        for line in [
            r#"pontoon_http_request_duration_seconds_sum{route="get"} 0.001"#,
            r#"pontoon_http_request_duration_seconds_count{route="other"} 1"#,
            r#"pontoon_http_errors_total{route="get",class="4xx"} 1.0"#,
            r#"pontoon_http_errors_total{route="put",class="5xx"} 1.0"#,
            "pontoon_http_watches 7.0",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in {page}");
        }
    }

    #[test]
    fn a_slow_http_request_is_kept_with_its_key() {
        let metrics = Metrics::default();
        metrics.http_request("get", 200, b"fast", at(0), at(1));
        metrics.http_request("put", 204, b"slow", at(0), at(20));
        let slowest = metrics.slowest().now(at(30));
        let [kept] = &slowest[..] else { panic!("{slowest:?}") };
        assert_eq!((&kept.call[..], &kept.target.key[..]), ("http_put", &b"slow"[..]));
    }
}
