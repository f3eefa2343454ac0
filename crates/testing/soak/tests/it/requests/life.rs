//! The life of one node: its requests, the wait for their answers, and a restart.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use base::Prng;
use bytes::Bytes;
use proto::import_sstpb::SetDownloadSpeedLimitRequest;
use proto::import_sstpb::import_sst_client::ImportSstClient;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::requests::calls::{Answer, Call, Page};
use crate::requests::facts::Facts;
use crate::requests::node::{Node, PATIENCE};
use crate::requests::pages::Example;
use crate::requests::places::Places;
use crate::requests::routes::Route;
use crate::requests::schema::Method;
use crate::requests::values::{Dice, pick};
use crate::requests::wire::Tree;
use crate::requests::{messages, pages};

/// After this time the next request is sent beside a request that has no answer yet.
const TURN: Duration = Duration::from_millis(100);

/// Requests between two looks at the node's regions.
const REQUESTS_A_LOOK: usize = 25;

/// Requests that a report shows.
const SHOWN: usize = 5;

/// The source of a request: drawn for a method or a path, or the same in each run.
#[derive(Clone, Copy)]
pub enum Target {
    Method(&'static Method),
    Route(&'static Route),
    /// A message without fields.
    Empty(&'static Method),
    Example(Example),
}

impl Target {
    pub fn name(&self) -> String {
        match self {
            Self::Method(method) | Self::Empty(method) => method.path.clone(),
            Self::Example(example) => format!("{} {}", example.method, example.path),
            Self::Route(route) => format!("{} {}", route.method, route.path),
        }
    }
}

/// A broken promise.
pub struct Fault {
    pub what: String,
    /// The last requests, and the end of the node's log.
    pub story: String,
}

/// The outcome of a life.
pub struct Life {
    /// By the name of the target.
    pub answers: Vec<(String, Answer)>,
    pub fault: Option<Fault>,
}

/// A request on its way.
struct Sent {
    target: String,
    shown: String,
    /// Empty for a path.
    messages: Vec<Tree>,
    answer: JoinHandle<Answer>,
}

struct Client {
    node: Node,
    channel: Channel,
    places: Places,
    facts: Facts,
    prng: Prng,
    last: VecDeque<String>,
    /// The bytes of the largest request, and its target.
    largest: (usize, String),
    /// The last request of each method that the node took.
    taken: BTreeMap<String, Vec<Tree>>,
    waiting: Vec<Sent>,
    answers: Vec<(String, Answer)>,
}

impl Life {
    /// Sends a request to each of `targets`, in order.
    pub async fn run(seed: u64, targets: Vec<Target>) -> Self {
        let mut prng = Prng::new(seed);
        // Version 1 with TTL has no transactions.
        let of_txns = targets.iter().filter(|target| target.name().contains("/Kv")).count();
        let versions: &[_] =
            if of_txns * 4 > targets.len() { &["1", "2"] } else { &["1", "1ttl", "2"] };
        let api_version = pick(&mut prng, versions);
        let places = Places::open().await;
        let node = Node::start(api_version).await;
        let channel = node.connect().await;
        let facts = Box::pin(Facts::prepare(&channel, api_version, &places, &mut prng)).await;
        let facts = facts.expect("a new node takes ordinary requests");
        let (last, largest, taken, waiting, answers) = Default::default();
        let mut client =
            Client { node, channel, places, facts, prng, last, largest, taken, waiting, answers };
        let fault = Box::pin(client.live(&targets)).await.err().map(|what| {
            let last = Vec::from(client.last).join("\n");
            let (largest, log) = (client.largest, client.node.last_words());
            let story =
                format!("API {api_version}, the largest request: {largest:?}\n{last}\n{log}");
            Fault { what, story }
        });
        Self { answers: client.answers, fault }
    }
}

impl Client {
    async fn live(&mut self, targets: &[Target]) -> Result<(), String> {
        for run in targets.chunks(REQUESTS_A_LOOK) {
            for target in run {
                let mut sent = self.send(*target);
                match timeout(TURN, &mut sent.answer).await {
                    Ok(answer) => self.record(sent, answer.expect("no panic")),
                    Err(_) => self.waiting.push(sent),
                }
                self.node.check()?;
            }
            // Requests may rightly have left the cluster without timestamps or regions.
            let look = timeout(PATIENCE, self.facts.look(&self.channel, &self.places)).await;
            self.node.check()?;
            look.map(drop).map_err(|_| "the placement driver does not answer")?;
        }
        self.await_answers().await?;
        self.ask_status().await?;
        self.node.restart().await.map_err(|why| format!("after a restart {why}"))?;
        self.ask_status().await
    }

    fn record(&mut self, sent: Sent, answer: Answer) {
        let is_small = sent.messages.iter().all(|message| message.encode().len() < 1 << 16);
        if answer == Answer::Taken && is_small && !sent.messages.is_empty() {
            self.taken.insert(sent.target.clone(), sent.messages);
        }
        self.answers.push((sent.target, answer));
    }

    fn send(&mut self, target: Target) -> Sent {
        let (facts, places) = (&self.facts, &self.places);
        let is_packed = self.prng.one_in(20);
        let taken = self.taken.get(&target.name()).filter(|_| self.prng.one_in(2));
        let mut dice = Dice::new(&mut self.prng);
        let mut trees = Vec::new();
        let (shown, answer) = match target {
            Target::Method(method) | Target::Empty(method) => {
                trees = match taken {
                    _ if matches!(target, Target::Empty(_)) => vec![Tree(Vec::new())],
                    Some(taken) => messages::vary(taken, &mut dice),
                    None => messages::Maker::new(method, dice, facts, places).request(),
                };
                trees.iter_mut().for_each(messages::shorten_delays);
                let shown: Vec<String> = trees.iter().map(Tree::to_string).collect();
                let messages: Vec<Bytes> = trees.iter().map(Tree::encode).collect();
                let size = (messages.iter().map(Bytes::len).sum(), target.name());
                self.largest = size.max(self.largest.clone());
                let call = Call { method, messages, cluster_id: facts.cluster_id, is_packed };
                let shown = format!("{} {:.3000}", method.path, shown.join(", "));
                (shown, tokio::spawn(call.send(self.channel.clone())))
            }
            Target::Route(route) => {
                let page = pages::Maker { dice, facts, places, route }.request();
                self.ask(page)
            }
            Target::Example(example) => self.ask(example.page()),
        };
        self.last.push_back(shown.clone());
        self.last.drain(..self.last.len().saturating_sub(SHOWN));
        Sent { target: target.name(), shown, messages: trees, answer }
    }

    fn ask(&self, page: Page) -> (String, JoinHandle<Answer>) {
        let shown = format!("{} {:.500} {:.2000}", page.method, page.path, page.body);
        (shown, tokio::spawn(page.send(self.node.address.clone())))
    }

    /// A download may wait for a limit on its speed, so all limits are ended first.
    async fn await_answers(&mut self) -> Result<(), String> {
        let mut import = ImportSstClient::new(self.channel.clone());
        for task_id in messages::TASKS.map(str::to_owned) {
            let request = SetDownloadSpeedLimitRequest { task_id, ..<_>::default() };
            // A node that has ended is reported below.
            let _ = timeout(PATIENCE, import.set_download_speed_limit(request)).await;
        }
        let began = Instant::now();
        for sent in std::mem::take(&mut self.waiting) {
            let target = sent.target.clone();
            let answer = self.await_answer(sent, began).await?;
            self.answers.push((target, answer));
        }
        Ok(())
    }

    async fn await_answer(&mut self, mut sent: Sent, since: Instant) -> Result<Answer, String> {
        loop {
            let answer = timeout(TURN, &mut sent.answer).await;
            self.node.check()?;
            if let Ok(answer) = answer {
                return Ok(answer.expect("no panic"));
            }
            if since.elapsed() > PATIENCE {
                self.last.push_back(format!("without an answer: {}", sent.shown));
                return Err(format!("{} has no answer", sent.target));
            }
        }
    }

    async fn ask_status(&mut self) -> Result<(), String> {
        let page = Page { method: "GET", path: "/status".to_owned(), body: String::new() };
        let answer = tokio::spawn(page.send(self.node.address.clone()));
        let sent = Sent {
            target: "/status".to_owned(),
            shown: "GET /status".to_owned(),
            messages: Vec::new(),
            answer,
        };
        match self.await_answer(sent, Instant::now()).await? {
            Answer::Taken => Ok(()),
            _ => Err("the node refuses /status".to_owned()),
        }
    }
}
