//! The output that scripts read: exit codes, lines and columns, fields of JSON, flags, metrics.
//!
//! `output.txt` has steps against one node, and below each step the facts that the release showed.
//! A later version may add facts, and words at the end of a line. It must not lose any.
//!
//! ```text
//!   $ ARGUMENTS    the program runs once
//!   ? ARGUMENTS    the program runs until the facts hold: reports of the store take their time
//!   ? /PATH        the same for a GET
//! ```
//!
//! After a release, `PONTOON_RELEASED=PROGRAM` makes the test record that program's facts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use net::Dialer;
use net::http::{RawAnswer, exchange};
use pontoon::commands::shell::split;
use serde_json::Value;

use crate::commands::node::{Node, PONTOON};

const RECORD: &str = "tests/it/released/output.txt";

const PATIENCE: Duration = Duration::from_secs(60);

/// A recording takes the facts that a step shows all this time.
const STEADY: Duration = Duration::from_millis(500);

const INDENT: &str = "    ";

type Facts = BTreeSet<String>;

struct Run<'a> {
    program: &'a Path,
    folder: &'a Path,
    node: Node,
}

impl Run<'_> {
    async fn step(&self, step: &str) -> Facts {
        let step = step[2..].replace("ADDR", self.node.address());
        if step.starts_with('/') {
            return self.get(&step).await;
        }
        let words = split(&step).expect("the step has whole quotes");
        let words = words.into_iter().map(|word| String::from_utf8(word.bytes).expect("text"));
        let mut command = Command::new(self.program);
        let output = command.args(words).current_dir(self.folder).output().expect("it starts");
        let text = String::from_utf8(output.stdout).expect("it prints text");
        let text = text.replace(self.node.address(), "ADDR");
        let json = step.contains("--json").then(|| serde_json::from_str(&text).ok()).flatten();
        with(
            output.status.to_string(),
            json.map_or_else(|| facts_of(&step, &text), |it| fields("", &it)),
        )
    }

    /// Asks as curl does.
    async fn get(&self, path: &str) -> Facts {
        let address = self.node.address();
        let head = format!(
            "GET {path} HTTP/1.1\r\nhost: {address}\r\naccept: */*\r\nconnection: close\r\n\r\n"
        );
        let answer = exchange(&Dialer::default(), address, &head, &[], PATIENCE).await;
        let RawAnswer { status, body, .. } = answer.expect("the node answers");
        let facts = match serde_json::from_slice(&body) {
            Ok(json) => fields("", &json),
            Err(_) => facts_of(path, &String::from_utf8_lossy(&body)),
        };
        with(format!("status {status}"), facts)
    }

    async fn record(&self, step: &str) -> Facts {
        let (began, mut facts) = (Instant::now(), self.step(step).await);
        while step.starts_with('?') && began.elapsed() < STEADY {
            facts = &facts & &self.step(step).await;
        }
        facts
    }

    /// The recorded facts that do not hold, with those that do.
    async fn check(&self, step: &str, recorded: &[&str]) -> Option<String> {
        let began = Instant::now();
        loop {
            let facts = self.step(step).await;
            let holds = |recorded: &str| {
                let longer = format!("{recorded} ");
                facts.contains(recorded) || facts.iter().any(|fact| fact.starts_with(&longer))
            };
            let lost: Vec<_> = recorded.iter().filter(|fact| !holds(fact)).collect();
            if lost.is_empty() {
                return None;
            }
            if step.starts_with('$') || began.elapsed() > PATIENCE {
                let new: Vec<_> = facts.iter().filter(|it| !recorded.contains(&&it[..])).collect();
                return Some(format!("{step}\nlost: {lost:#?}\nnew: {new:#?}"));
            }
        }
    }
}

fn with(fact: String, mut facts: Facts) -> Facts {
    facts.insert(fact);
    facts
}

fn facts_of(step: &str, text: &str) -> Facts {
    let lines = text.lines();
    if step == "/metrics" {
        return lines.filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect();
    }
    if step.ends_with("--help") {
        return lines.filter_map(flag_or_command).collect();
    }
    // The reasons of `ctl why` are for people.
    let lines = lines.filter(|line| !line.starts_with("- "));
    lines.map(without_numbers).filter(|line| !line.is_empty()).collect()
}

/// The path and type of each value in the JSON.
fn fields(path: &str, value: &Value) -> Facts {
    let (kind, inner) = match value {
        Value::Null => return Facts::new(),
        Value::Bool(_) => ("bool", Facts::new()),
        Value::Number(_) => ("number", Facts::new()),
        Value::String(_) => ("string", Facts::new()),
        Value::Array(items) => {
            ("array", items.iter().flat_map(|item| fields(&format!("{path}[]"), item)).collect())
        }
        Value::Object(map) => {
            let inner = map.iter().flat_map(|(name, it)| fields(&format!("{path}.{name}"), it));
            ("object", inner.collect())
        }
    };
    with(format!("{path}: {kind}"), inner)
}

/// The long flag or the command that a line of help introduces.
fn flag_or_command(line: &str) -> Option<String> {
    let indent = line.len() - line.trim_start().len();
    let word = line.split_whitespace().find(|word| !word.ends_with(','))?;
    let is_command = indent == 2 && word.starts_with(|c: char| c.is_ascii_lowercase());
    (is_command || indent <= 6 && word.starts_with("--")).then(|| word.to_owned())
}

/// Single blanks between words, and `N` for a word that begins with a digit.
fn without_numbers(line: &str) -> String {
    let word = |word: &str| {
        let number = word.trim_start_matches(['(', '[']);
        let is_number = number.starts_with(|c: char| c.is_ascii_digit());
        if is_number { "N".to_owned() } else { word.to_owned() }
    };
    line.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn scripts_read_what_the_release_printed() {
    let released = std::env::var_os("PONTOON_RELEASED").map(PathBuf::from);
    let program = released.as_deref().unwrap_or(Path::new(PONTOON));
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start_program(program, &folder.path().join("node"), &[], Stdio::null());
    let run = Run { program, folder: folder.path(), node };
    let record = std::fs::read_to_string(RECORD).expect("the record is beside the test");
    let lines: Vec<&str> = record.lines().collect();
    let mut written = String::new();
    for lines in lines.chunk_by(|_, next| next.starts_with(INDENT)) {
        let step = lines[0];
        if released.is_some() {
            written += &format!("{step}\n");
            written.extend(run.record(step).await.iter().map(|fact| format!("{INDENT}{fact}\n")));
            continue;
        }
        let recorded: Vec<&str> = lines[1..].iter().map(|line| line.trim_start()).collect();
        assert!(!recorded.is_empty(), "{step} has no facts: record them");
        if let Some(broken) = run.check(step, &recorded).await {
            panic!("{broken}");
        }
    }
    if released.is_some() {
        std::fs::write(RECORD, written).expect("the record can be written");
    }
}
