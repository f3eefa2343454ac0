//! Numbers of the change feed and of the continuous backup.

use base::TimeStamp;
use node::metrics::series::Series;
use node::pd::host::LogStatuses;

use crate::ShownNode;
use crate::dashboards::tikv::one;

pub(crate) fn series(node: &ShownNode) -> Vec<Series> {
    let LogStatuses { scheduled, of_br } = node.host.log_statuses().clone();
    let now_ms = node.host.wall_ms();
    let age_s = |ts| now_ms.saturating_sub(TimeStamp(ts).physical_ms()) as f64 / 1e3;
    let failing = one(f64::from(scheduled.as_ref().is_some_and(|it| !it.full_trouble.is_empty())));
    // 0 on a node that writes no such log.
    let lags = [("schedule", scheduled), ("br", of_br)].map(|(task, status)| {
        (vec![("task", task.to_owned())], status.map_or(0.0, |status| age_s(status.checkpoint)))
    });
    let listeners = node.store.views().taps().count() as f64;
    vec![
        Series::gauge("pontoon_change_listeners", "Watches and changefeeds here", one(listeners)),
        Series::gauge("pontoon_backup_lag_seconds", "Age of the newest point in the log", lags),
        Series::gauge(
            "pontoon_backup_failing",
            "Whether the last scheduled backup failed",
            failing,
        ),
    ]
}
