//! No request ends a node: seeded requests for every gRPC method and HTTP path, with extreme
//! numbers, empty and inverted ranges, and sizes around the limits.
//!
//! ```text
//!   descriptors ──▶ schema ──▶ messages ─┐  values: extreme, or the facts of the node
//!                                        ├──▶ life: a new node, some hundred requests, a restart
//!   crates/server/web/src ──▶ routes ──▶ pages ─┘
//! ```
//!
//! The node must answer each request, stay within its memory, and start again after a kill. A
//! request may rightly spoil a cluster, so each node gets the requests of a few neighbouring calls
//! only. Addresses and paths in requests are never made up: see `places`.
//!
//! The tests send the requests of `known`, the examples, and an empty message to each method. Drawn
//! requests change with each new field and with timing, so they belong to `./x hunt`, or to:
//!
//! ```text
//! SEED=100 SEEDS=50 ./x requests
//! ONLY=ImportSST PONTOON=/usr/bin/pontoon ./x requests
//! ```

mod calls;
mod facts;
mod known;
mod life;
mod messages;
mod node;
mod pages;
mod places;
mod plans;
mod routes;
mod schema;
mod values;
mod wire;

use std::collections::BTreeMap;

use base::Prng;
use futures_util::{StreamExt, stream};

use crate::requests::calls::Answer;
use crate::requests::life::{Life, Target};
use crate::requests::pages::Example;

/// Calls and paths on which a life concentrates.
const TARGETS_A_LIFE: usize = 24;

/// Requests to each of these targets.
const REQUESTS_A_TARGET: usize = 20;

/// After these calls a node may rightly refuse most requests, so they come in the last quarter of
/// its life.
const SPOILERS: [&str; 7] =
    ["Flashback", "RegionHeartbeat", "Raft", "Suspend", "SafePoint", "reset-ts", "unsafe"];

/// Lives at a time: some requests rightly wait for seconds.
const LIVES_AT_ONCE: usize = 3;

/// How often each target gave each answer.
type Counts = BTreeMap<String, BTreeMap<Answer, u64>>;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("the variable is a number"))
}

fn report(seed: u64, life: &Life, faults: &mut Vec<String>) {
    if let Some(fault) = &life.fault {
        println!("seed {seed}: {}\n{}\n", fault.what, fault.story);
        faults.push(format!("seed {seed}: {}", fault.what));
    }
}

/// The methods that the node serves, found by a request to every method, and all paths.
async fn served(faults: &mut Vec<String>) -> Vec<Target> {
    let methods: Vec<Target> = schema::methods().iter().map(Target::Method).collect();
    let life = Life::run(0, methods.clone()).await;
    report(0, &life, faults);
    let unserved = |target: &Target| life.answers.contains(&(target.name(), Answer::Unserved));
    let methods = methods.into_iter().filter(|target| !unserved(target));
    methods.chain(routes::all().iter().map(Target::Route)).collect()
}

/// The requests of each life of a seed: most for a run of `chosen`, and a fifth for any target.
fn lives(seed: u64, chosen: &[Target], all: &[Target]) -> Vec<(u64, Vec<Target>)> {
    let mut prng = Prng::new(seed);
    let mut chosen = chosen.to_vec();
    let first = prng.below(chosen.len() as u64) as usize;
    chosen.rotate_left(first);
    let life = |run: &[Target]| {
        let mut targets = run.repeat(REQUESTS_A_TARGET);
        targets.extend((0..targets.len() / 4).map(|_| values::pick(&mut prng, all)));
        targets.sort_by_cached_key(|it| prng.below(if is_spoiler(it) { 250 } else { 1000 }));
        targets.reverse();
        (prng.next_u64(), targets)
    };
    chosen.chunks(TARGETS_A_LIFE).map(life).collect()
}

fn is_spoiler(target: &Target) -> bool {
    let name = target.name();
    SPOILERS.iter().any(|part| name.contains(part))
}

/// Sends the requests to one node, which must answer them all and start again.
async fn answers_to(targets: impl Iterator<Item = Target>) -> Vec<(String, Answer)> {
    let mut targets: Vec<Target> = targets.collect();
    targets.sort_by_key(is_spoiler);
    let sent = targets.len();
    let life = Life::run(0, targets).await;
    if let Some(fault) = life.fault {
        panic!("{}\n{}", fault.what, fault.story);
    }
    assert_eq!(life.answers.len(), sent);
    life.answers
}

#[tokio::test]
async fn each_method_answers_an_empty_message() {
    let answers = answers_to(schema::methods().iter().map(Target::Empty)).await;
    assert!(answers.contains(&("/pdpb.PD/GetMembers".to_owned(), Answer::Taken)), "{answers:?}");
}

#[tokio::test]
async fn each_example_of_a_path_is_answered() {
    let answers = answers_to(Example::all().map(Target::Example)).await;
    let taken = answers.iter().filter(|(_, answer)| *answer == Answer::Taken).count();
    assert!(taken * 2 > answers.len(), "most examples are refused: {answers:#?}");
}

#[tokio::test]
#[ignore = "it draws requests: ./x hunt, ./x requests"]
async fn no_drawn_request_ends_a_node() {
    let mut faults = Vec::new();
    let all = served(&mut faults).await;
    let only = std::env::var("ONLY").unwrap_or_default();
    let chosen: Vec<Target> = all.iter().copied().filter(|it| it.name().contains(&only)).collect();
    assert!(!chosen.is_empty(), "no method or path has {only:?} in its name");
    let first = variable("SEED").unwrap_or(1);
    let seeds = first..first + variable("SEEDS").unwrap_or(1);
    let planned = seeds.flat_map(|seed| {
        lives(seed, &chosen, &all).into_iter().map(move |(life, targets)| (seed, life, targets))
    });
    let run = async |(seed, life, targets)| (seed, Life::run(life, targets).await);
    let mut lives = stream::iter(planned).map(run).buffer_unordered(LIVES_AT_ONCE);
    let mut counts = Counts::new();
    while let Some((seed, life)) = lives.next().await {
        report(seed, &life, &mut faults);
        for (name, answer) in life.answers {
            *counts.entry(name).or_default().entry(answer).or_default() += 1;
        }
    }
    let (sent, taken) = sum_up(&counts);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(chosen.iter().all(|target| counts.contains_key(&target.name())));
    assert!(!only.is_empty() || taken * 3 > sent, "most requests fail at the first check");
}

/// Returns the requests, and those that were taken. Prints why a target took few: the code behind
/// that refusal is hardly tested.
fn sum_up(counts: &Counts) -> (u64, u64) {
    let (mut all_sent, mut all_taken) = (0, 0);
    for (target, answers) in counts {
        let sent: u64 = answers.values().sum();
        let taken = answers.get(&Answer::Taken).copied().unwrap_or(0);
        if taken * 8 < sent && !answers.contains_key(&Answer::Unserved) {
            let mut answers: Vec<_> = answers.iter().collect();
            answers.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
            answers.truncate(3);
            println!("{target} took {taken} of {sent}: {answers:?}");
        }
        (all_sent, all_taken) = (all_sent + sent, all_taken + taken);
    }
    println!("{all_sent} requests to {} methods and paths, {all_taken} taken", counts.len());
    (all_sent, all_taken)
}
