//! The tools beside dead stores: their verdicts, and the ways out that they name.

use std::process::{Command, Output};
use std::time::Instant;

use serde_json::Value;

use crate::failover::PATIENCE;
use crate::failover::cluster::{Cluster, PONTOON};

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Ran {
    #[track_caller]
    pub(crate) fn says(&self, code: i32, words: &[&str]) -> &Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        for word in words {
            assert!(self.out.contains(word) || self.err.contains(word), "{word}: {self:?}");
        }
        self
    }
}

/// Runs the program with `--addr` behind the first word of `line`.
pub(crate) fn run(address: &str, line: &[&str]) -> Ran {
    let mut command = Command::new(PONTOON);
    let ran = command.arg(line[0]).args(["--addr", address]).args(&line[1..]).output();
    let Output { status, stdout, stderr } = ran.expect("it was built for this test");
    let text = |bytes| String::from_utf8(bytes).expect("it prints text");
    Ran { code: status.code(), out: text(stdout), err: text(stderr) }
}

/// Runs the command again and again until its result is `wanted`.
#[track_caller]
pub(crate) fn until(address: &str, line: &[&str], wanted: impl Fn(&Ran) -> bool) -> Ran {
    let began = Instant::now();
    loop {
        let ran = run(address, line);
        if wanted(&ran) {
            return ran;
        }
        assert!(began.elapsed() < PATIENCE, "{line:?}: {ran:?}");
    }
}

#[track_caller]
pub(crate) fn until_healthy(address: &str) -> Ran {
    until(address, &["ctl", "health"], |ran| ran.code == Some(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_name_the_missing_stores_with_and_without_a_majority() {
    let mut cluster = Cluster::start(3);
    let placed = cluster.wait_until_whole().await;
    let at = cluster.addresses();
    let ids: Vec<String> = placed.stores.iter().map(u64::to_string).collect();
    let missing = |node: usize| format!("store {} at {} is missing", ids[node], at[node]);
    until_healthy(&at[2]).says(0, &["healthy: 3 of 3 stores answer"]);
    until(&at[2], &["ctl", "may-stop", &ids[0]], |ran| ran.code == Some(0));
    run(&at[2], &["ctl", "may-stop", "999"]).says(1, &["999"]);

    // No heartbeat is overdue yet.
    cluster.kill(1);
    let at_risk = format!("store {} must not stop now: regions system, 2", ids[0]);
    run(&at[2], &["ctl", "may-stop", &ids[0]]).says(1, &[&at_risk, &missing(1)]);
    run(&at[2], &["ctl", "may-stop", &ids[1]]).says(0, &["may stop"]);
    let health = until(&at[2], &["ctl", "health", "--json"], |ran| ran.out.contains("degraded"));
    let page: Value = serde_json::from_str(&health.says(1, &[&missing(1)]).out).expect("JSON");
    assert_eq!(page["regions"]["under_replicated"], 2, "{page}");
    run(&at[2], &["ctl", "stores"]).says(0, &[&missing(1)]);
    run(&at[2], &["ctl", "evict-leaders", &ids[0]]).says(0, &["leads nothing", &at_risk]);
    run(&at[2], &["ctl", "evict-leaders", &ids[0], "--end"]).says(0, &[]);

    cluster.kill(0);
    let recover = format!("pontoon ctl recover {} {}", ids[0], ids[1]);
    let cause = ["1 of 3 members answer", &missing(0), &missing(1), &recover];
    until(&at[2], &["ctl", "health"], |ran| ran.out.contains("members answer")).says(1, &cause);
    let looks: [(&[&str], &str); 9] = [
        (&["ctl", "stores"], "answers"),
        (&["ctl", "regions"], "no majority: missing on"),
        (&["ctl", "region", "system"], "committed"),
        (&["ctl", "why", "2"], "no majority: missing on"),
        (&["ctl", "operators"], ""),
        (&["ctl", "may-stop", &ids[2]], "must not stop"),
        (&["ctl", "--timeout", "8", "split", "2", "m"], "not done within"),
        (&["shell", "-e", "begin"], "Tso"),
        (&["get", "k", "--keyspace", "app", "--api-version", "2"], ""),
    ];
    std::thread::scope(|scope| {
        for (line, shown) in looks {
            let (at, cause) = (&at, &cause);
            scope.spawn(move || run(&at[2], line).says(1, cause).says(1, &[shown]).code);
        }
    });

    cluster.start_again(0);
    cluster.start_again(1);
    until_healthy(&at[2]);
}
