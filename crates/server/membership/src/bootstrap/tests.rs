//! The roll call against a model: nodes start, die and lose their disks at any step, and the
//! answers of one round are of different moments. For a while a name may lead to a second cluster.

use base::{ClusterId, Prng};

use super::decision::{Answer, DiscoveryRounds, Member, Ticket, Verdict};

/// Node N has the address "N". The last node is a twin: it takes the address "0" for its own.
const NODES: usize = 5;
const TWIN: usize = NODES - 1;

/// The cluster whose stores an outdated name leads to.
const FOREIGN: ClusterId = ClusterId(u64::MAX);

enum Process {
    Down,
    Calling(DiscoveryRounds, Vec<Option<Answer>>),
    /// Asks the cluster for a store id.
    Joining(ClusterId),
    /// The identity is chosen, and not yet on the disk.
    Writing(ClusterId),
    Serving,
}

struct Node {
    join: Vec<String>,
    /// The node that this node reaches at the address "0".
    zero: usize,
    disk: Option<ClusterId>,
    process: Process,
}

struct World {
    seed: u64,
    random: Prng,
    nodes: Vec<Node>,
    foundings: u64,
    /// The name that leads to the foreign cluster just now, and the answer there.
    outdated: Option<(String, Answer)>,
}

fn list(names: &str) -> Vec<String> {
    names.chars().map(String::from).collect()
}

fn member(cluster: ClusterId, advertise: &str, join: &str) -> Answer {
    Answer::Member(Member { cluster, advertise: advertise.to_owned(), join: Some(list(join)) })
}

impl World {
    /// Without `is_muddled` all nodes have one list, in several orders, and no twin is reached.
    fn new(seed: u64, is_muddled: bool) -> Self {
        let mut random = Prng::new(seed);
        let lists = ["012", "210", "120", "012", "123", "12", "013", "23"];
        let node = |number| Node {
            join: list(lists[random.below(if is_muddled { 8 } else { 3 }) as usize]),
            zero: if is_muddled && (number == TWIN || random.one_in(4)) { TWIN } else { 0 },
            disk: None,
            process: Process::Down,
        };
        let nodes = (0..NODES).map(node).collect();
        Self { seed, random, nodes, foundings: 0, outdated: None }
    }

    fn reached(&self, from: usize, address: &str) -> usize {
        match address.parse().unwrap() {
            0 => self.nodes[from].zero,
            number => number,
        }
    }

    fn answer(&self, from: usize, address: &str) -> Answer {
        if let Some((_, answer)) = self.outdated.as_ref().filter(|(name, _)| name == address) {
            return answer.clone();
        }
        let node = &self.nodes[self.reached(from, address)];
        match &node.process {
            Process::Calling(call, _) => Answer::Empty(call.own().clone()),
            Process::Serving => member(node.disk.unwrap(), address, &node.join.concat()),
            Process::Down | Process::Joining(_) | Process::Writing(_) => {
                Answer::Silent(String::new())
            }
        }
    }

    fn start(&mut self, number: usize) -> Process {
        let node = &self.nodes[number];
        let call = DiscoveryRounds::new(Ticket(self.random.next_u64()), &node.join, "V1");
        match node.disk {
            Some(_) => Process::Serving,
            None => Process::Calling(call, vec![None; node.join.len()]),
        }
    }

    fn step(&mut self, number: usize, loses: bool) {
        let join = config::named_nodes(&self.nodes[number].join);
        let asked = self.random.below(join.len() as u64) as usize;
        let answer =
            if loses { Answer::Silent(String::new()) } else { self.answer(number, &join[asked]) };
        let next = match std::mem::replace(&mut self.nodes[number].process, Process::Down) {
            Process::Down => self.start(number),
            Process::Calling(call, mut answers) if answers.contains(&None) => {
                answers[asked].get_or_insert(answer);
                Process::Calling(call, answers)
            }
            Process::Calling(mut call, answers) => {
                match call.judge(&answers.into_iter().flatten().collect::<Vec<_>>()) {
                    Verdict::Found => self.found(number),
                    Verdict::Join(cluster, _) => Process::Joining(cluster),
                    Verdict::Wait(_) => Process::Calling(call, vec![None; join.len()]),
                }
            }
            Process::Joining(cluster) => match answer {
                Answer::Member(it) if it.cluster == cluster => Process::Writing(cluster),
                _ if self.random.one_in(8) => self.start(number),
                _ => Process::Joining(cluster),
            },
            Process::Writing(cluster) => {
                assert_ne!(cluster, FOREIGN, "seed {}: {number} joins", self.seed);
                self.nodes[number].disk = Some(cluster);
                Process::Serving
            }
            Process::Serving => Process::Serving,
        };
        self.nodes[number].process = next;
    }

    /// The promise: no named node has data, or is about to get some.
    fn found(&mut self, founder: usize) -> Process {
        for address in &self.nodes[founder].join {
            let node = &self.nodes[self.reached(founder, address)];
            let is_empty = node.disk.is_none() && !matches!(node.process, Process::Writing(_));
            assert!(is_empty, "seed {}: {founder} founds beside the data of {address}", self.seed);
        }
        self.foundings += 1;
        Process::Writing(ClusterId(self.foundings))
    }

    /// In each phase some nodes stand still or stay down, so that answers grow old.
    fn run_with_faults(&mut self, wipes: bool) {
        let loss = [3, 8, 50][self.random.below(3) as usize];
        for _ in 0..20 {
            for node in &mut self.nodes {
                if self.random.one_in(4) {
                    node.process = Process::Down;
                    node.disk.take_if(|_| wipes && self.random.one_in(2));
                }
            }
            // The foreign store has a list of its own, or by mistake one with the outdated name.
            let name = self.random.below(3).to_string();
            let join = if self.random.one_in(2) { "xy".to_owned() } else { format!("x{name}") };
            self.outdated = self.random.one_in(4).then(|| (name, member(FOREIGN, "x", &join)));
            let running: Vec<_> = (0..NODES).filter(|_| !self.random.one_in(3)).collect();
            for _ in 0..self.random.below(30) {
                for &number in &running {
                    let loses = self.random.one_in(loss);
                    self.step(number, loses);
                }
            }
        }
        self.outdated = None;
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("SEEDS").map_or(100, |seeds| seeds.parse().unwrap())
}

#[test]
fn no_node_founds_beside_data_under_kills_wipes_twins_and_different_lists() {
    let mut foundings = 0;
    for seed in seeds() {
        let mut world = World::new(seed, seed % 2 == 0);
        world.run_with_faults(true);
        foundings += world.foundings;
    }
    assert!(foundings > seeds().end / 10, "{foundings} foundings prove little");
}

#[test]
fn nodes_that_keep_their_disks_end_in_one_cluster() {
    for seed in seeds() {
        let mut world = World::new(seed, false);
        world.run_with_faults(false);
        (0..100 * NODES).for_each(|step| world.step(step % NODES, false));
        let clusters: Vec<_> = world.nodes.iter().map(|node| node.disk).collect();
        assert!(clusters.iter().all(|it| it.is_some() && *it == clusters[0]), "seed {seed}");
    }
}

#[test]
fn a_node_that_waits_names_the_obstacle() {
    let empty = |ticket, names| {
        let mut own = DiscoveryRounds::new(Ticket(ticket), &list(names), "V1").own().clone();
        own.first = Some(Ticket(1));
        Answer::Empty(own)
    };
    let of_version_2 =
        Answer::Empty(DiscoveryRounds::new(Ticket(2), &list("ab"), "V2").own().clone());
    let of = |cluster, advertise| member(ClusterId(cluster), advertise, "ab");
    let judge = |ticket, rounds: &[[Answer; 2]]| {
        let mut call = DiscoveryRounds::new(Ticket(ticket), &list("Ba"), "V1");
        rounds.iter().map(|round| call.judge(round)).collect::<Vec<_>>().pop().unwrap()
    };
    let both = [empty(1, "ab"), empty(2, "ab")];
    assert_eq!(judge(1, &[both.clone(), both.clone()]), Verdict::Found);
    for advertise in ["B", "b.example"] {
        let verdict = judge(1, &[[empty(1, "ab"), of(7, advertise)]]);
        assert_eq!(verdict, Verdict::Join(ClusterId(7), "b".to_owned()));
    }
    for (ticket, round, reason) in [
        (2, both.clone(), "a is to found"),
        (1, [empty(1, "ab"), Answer::Silent("refused".to_owned())], "b: refused"),
        (1, [empty(1, "ab"), empty(2, "abc")], "b has --join a,b,c"),
        (1, [empty(1, "ab"), of_version_2], "b has API version V2 and this node V1"),
        (3, [empty(1, "ab"), Answer::Silent(String::new())], "no address of --join leads here"),
        (1, [empty(1, "ab"), empty(1, "ab")], "a and b are one node"),
        (3, [empty(3, "ab"), empty(2, "ab")], "has not found this node at a"),
        (1, [of(7, "a"), of(8, "b")], "a is of cluster 7, but b of cluster 8"),
        (1, [empty(1, "ab"), of(7, "a")], "b leads to a store of cluster 7 that advertises a"),
        // Node b was started again, and may have had data in between.
        (1, [empty(1, "ab"), empty(3, "ab")], "once more"),
    ] {
        let verdict = judge(ticket, &[both.clone(), round]);
        assert!(matches!(&verdict, Verdict::Wait(text) if text.contains(reason)), "{verdict:?}");
    }
}

#[test]
fn two_stores_of_an_earlier_release_are_joined_under_other_names() {
    let (cluster, silent) = (ClusterId(7), Answer::Silent("no answer".to_owned()));
    let old = |name: &str| Answer::Member(Member { cluster, advertise: name.into(), join: None });
    let judge = |answers| DiscoveryRounds::new(Ticket(1), &list("abc"), "1").judge(answers);
    let (one, two) = ([silent.clone(), old("x"), silent.clone()], [silent, old("x"), old("y")]);
    assert!(matches!(judge(&one), Verdict::Wait(_)));
    assert_eq!(judge(&two), Verdict::Join(cluster, "b".to_owned()));
}
