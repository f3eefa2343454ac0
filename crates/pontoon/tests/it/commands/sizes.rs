//! Regions are split and reported by their uncompressed bytes and their true number of keys.

use std::fs;

use tools::remote::http;

use crate::commands::node::Node;
use crate::commands::pontoon;
use crate::patience::{PATIENCE, until};

const ROWS: u64 = 400_000;

/// A key has 12 bytes and a value 85.
fn row(number: u64) -> String {
    let value =
        format!(r#"{{"id":"{number:07}","name":"user","city":"Lisbon","active":true,"plan":"#);
    format!("user:{number:07}\t{value}\"standard-annual\"}}\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_rows_that_compress_well_are_counted_and_split() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let settings = "[coprocessor]\nregion-max-keys = 120000\nregion-split-keys = 80000\n\
                    [raftstore]\nsplit-region-check-tick-interval = \"500ms\"\n";
    fs::write(path("config"), settings).unwrap();
    let rows: String = (0..ROWS).map(row).collect();
    let true_mib = (rows.len() as u64 - 2 * ROWS) >> 20;
    fs::write(path("rows.tsv"), rows).unwrap();
    let node = Node::start(&dir.path().join("data"), &["--config", &path("config")]);
    let flags = ["--no-header", "--no-quotes", "--addr", node.address()];
    let output = pontoon(&[&["import", &path("rows.tsv")], &flags[..]].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    until("the regions are small, and their figures add up", async || {
        let asked = http::request(node.address(), "GET", "/pd/api/v1/regions", None, PATIENCE);
        let answer = asked.await.unwrap();
        let regions = answer.body["regions"].as_array().unwrap().iter();
        let figures = |name| regions.clone().map(move |it| it[name].as_u64().unwrap_or(0));
        let is_near = |name, truth: u64| figures(name).sum::<u64>().abs_diff(truth) <= truth / 4;
        figures("approximate_keys").all(|keys| keys < 120_000)
            && is_near("approximate_keys", ROWS)
            && is_near("approximate_size", true_mib)
    })
    .await;
}
