//! Tasks of clients and nodes, on simulated time.
//!
//! Outside of its process a task waits for two things alone: the answer to a call, and the end of a
//! sleep. Both are *leaves*: asked for through the [`Port`], fetched from there by the world, and
//! answered by it when their time comes. A task that is woken is polled a little later, in an order
//! that the seed decides. A process that is killed is its tasks dropped, wherever they were.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use base::{Instant, StoreId};
use client::StoreRequest;

use super::Slot;
use super::messages::{CallId, Caller, Reply, Request};

/// A task, by number.
pub(crate) type TaskId = u64;

/// The process that a task belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// A transactional client.
    Client(usize),
    /// The store that runs on a node.
    Node(Slot),
}

/// Something that a task waits for, by number.
pub(crate) type LeafId = u64;

/// Where a request to a store goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// To the leader, as the client knows it.
    Leader,
    /// To any replica; the replica asks the leader for a read index.
    Replica,
    /// To any replica, as a stale read; now and then to the leader.
    Past,
}

/// A request of a task to the simulated world.
#[derive(Debug)]
pub(crate) enum Ask {
    Call {
        to: Slot,
        request: Box<Request>,
        patience: Duration,
    },
    /// A call to the store with this id, on whichever node; `route` may choose a different store.
    Store {
        store: StoreId,
        request: Box<StoreRequest>,
        route: Route,
        patience: Duration,
    },
    /// A call from a node: to another store, or (`None`) to the placement driver.
    Node {
        to: Option<StoreId>,
        request: Box<Request>,
        patience: Duration,
    },
    /// A client's call to the node of a store, as it is.
    At {
        store: StoreId,
        request: Box<Request>,
        patience: Duration,
    },
    Sleep(Duration),
    /// Of a node: that a message gets to another store.
    Travel(StoreId),
    /// Of a node: whether the machine of another store takes connections.
    Knock(StoreId),
}

/// Notifications and replies from the tasks of a node.
pub(crate) enum News {
    /// The node is ready.
    Ready,
    /// The node's disk or engine failed.
    Broken(String),
    /// The cluster did not let the node start; the node will be started again.
    GivesUp(String),
    /// The answer to a call.
    Answer((CallId, Caller), Box<Reply>),
    /// The stores of the cluster.
    Knows(Vec<StoreId>),
    /// The placement driver is not at the expected node.
    NoPlacement,
}

/// A future of a client.
pub(crate) type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default)]
struct Leaves {
    now: Instant,
    next: LeafId,
    /// Not fetched by the world yet.
    asks: Vec<(LeafId, Owner, Ask)>,
    answers: BTreeMap<LeafId, Option<Reply>>,
    wakers: BTreeMap<LeafId, Waker>,
    spawned: Vec<(Owner, TaskFuture)>,
    /// For threads of nodes that may wait for the disk.
    works: Vec<(Slot, Work)>,
    /// Pending notifications from nodes.
    news: Vec<(Slot, News)>,
}

/// A process's handle to the simulated world.
#[derive(Clone)]
pub(crate) struct Port {
    owner: Owner,
    leaves: Arc<Mutex<Leaves>>,
}

impl Port {
    fn leaves(&self) -> MutexGuard<'_, Leaves> {
        self.leaves.lock().expect("one thread")
    }

    /// The number of the client whose port it is.
    pub(crate) fn client(&self) -> usize {
        let Owner::Client(client) = self.owner else { unreachable!("a node is no client") };
        client
    }

    /// The current time.
    pub(crate) fn now(&self) -> Instant {
        self.leaves().now
    }

    fn ask(&self, ask: Ask) -> Leaf {
        let mut leaves = self.leaves();
        leaves.next += 1;
        let id = leaves.next;
        leaves.asks.push((id, self.owner, ask));
        Leaf { id, port: self.clone() }
    }

    /// Calls a node. `None`: nobody answered in time.
    pub(crate) async fn call(
        &self,
        to: Slot,
        request: Request,
        patience: Duration,
    ) -> Option<Reply> {
        self.ask(Ask::Call { to, request: Box::new(request), patience }).await
    }

    pub(crate) async fn call_store(
        &self,
        store: StoreId,
        request: StoreRequest,
        route: Route,
        patience: Duration,
    ) -> Option<Reply> {
        self.ask(Ask::Store { store, request: Box::new(request), route, patience }).await
    }

    /// Calls the node of a store. The call comes once or not at all.
    pub(crate) async fn call_at(
        &self,
        store: StoreId,
        request: Request,
        patience: Duration,
    ) -> Option<Reply> {
        self.ask(Ask::At { store, request: Box::new(request), patience }).await
    }

    /// Calls another store, or (`None`) the placement driver, for a node.
    pub(crate) async fn call_node(
        &self,
        to: Option<StoreId>,
        request: Request,
        patience: Duration,
    ) -> Option<Reply> {
        self.ask(Ask::Node { to, request: Box::new(request), patience }).await
    }

    pub(crate) async fn sleep(&self, time: Duration) {
        self.ask(Ask::Sleep(time)).await;
    }

    /// Returns when a message of a node has come to another store. False: it is lost.
    pub(crate) async fn travel(&self, to: StoreId) -> bool {
        self.ask(Ask::Travel(to)).await.is_none()
    }

    /// Whether the machine of another store takes connections.
    pub(crate) async fn knock(&self, at: StoreId) -> bool {
        self.ask(Ask::Knock(at)).await.is_some()
    }

    /// Spawns a task in this process.
    pub(crate) fn spawn(&self, task: TaskFuture) {
        self.leaves().spawned.push((self.owner, task));
    }

    /// Work for a thread of this node that may wait for the disk.
    pub(crate) fn block(&self, work: Work) {
        let Owner::Node(slot) = self.owner else { unreachable!("clients have no disk") };
        self.leaves().works.push((slot, work));
    }

    /// Queues a notification from this node.
    pub(crate) fn tell(&self, news: News) {
        let Owner::Node(slot) = self.owner else { unreachable!("clients have no news") };
        self.leaves().news.push((slot, news));
    }
}

struct Leaf {
    id: LeafId,
    port: Port,
}

impl Future for Leaf {
    type Output = Option<Reply>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Reply>> {
        let mut leaves = self.port.leaves();
        match leaves.answers.remove(&self.id) {
            Some(reply) => Poll::Ready(reply),
            None => {
                leaves.wakers.insert(self.id, context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Drop for Leaf {
    fn drop(&mut self) {
        let mut leaves = self.port.leaves();
        leaves.answers.remove(&self.id);
        leaves.wakers.remove(&self.id);
        leaves.asks.retain(|(id, ..)| *id != self.id);
    }
}

struct Awake {
    task: TaskId,
    woken: Arc<Mutex<Vec<TaskId>>>,
}

impl Wake for Awake {
    fn wake(self: Arc<Self>) {
        self.woken.lock().expect("one thread").push(self.task);
    }
}

struct Task {
    owner: Owner,
    /// Not there while it is polled.
    future: Option<TaskFuture>,
    waker: Waker,
    /// It will be polled.
    due: bool,
}

/// Runs the tasks of every process.
#[derive(Default)]
pub(crate) struct Executor {
    tasks: BTreeMap<TaskId, Task>,
    last: TaskId,
    leaves: Arc<Mutex<Leaves>>,
    woken: Arc<Mutex<Vec<TaskId>>>,
}

impl Executor {
    /// Creates the handle of a process to the simulated world.
    pub(crate) fn port(&self, owner: Owner) -> Port {
        Port { owner, leaves: self.leaves.clone() }
    }

    /// Sets the current time.
    pub(crate) fn set_time(&mut self, now: Instant) {
        self.leaves.lock().expect("one thread").now = now;
    }

    /// A task of a process begins.
    pub(crate) fn spawn(&mut self, owner: Owner, future: TaskFuture) {
        self.last += 1;
        let id = self.last;
        let waker = Waker::from(Arc::new(Awake { task: id, woken: self.woken.clone() }));
        waker.wake_by_ref();
        self.tasks.insert(id, Task { owner, future: Some(future), waker, due: false });
    }

    /// The process ends, whatever it was doing.
    pub(crate) fn kill(&mut self, owner: Owner) {
        // Dropping a task takes its leaves back, which needs their lock.
        let dead = self.tasks.extract_if(.., |_, task| task.owner == owner);
        let dead: Vec<_> = dead.collect();
        drop(dead);
        // Drop the tasks, work and news that the process queued and the world has not taken yet.
        let mut leaves = self.leaves.lock().expect("one thread");
        let begun = leaves.spawned.extract_if(.., |(of, _)| *of == owner).collect::<Vec<_>>();
        let works = leaves.works.extract_if(.., |(slot, _)| Owner::Node(*slot) == owner);
        let works = works.collect::<Vec<_>>();
        leaves.news.retain(|(slot, _)| Owner::Node(*slot) != owner);
        drop(leaves);
        drop((begun, works));
    }

    /// Whether a client has anything left to do.
    pub(crate) fn is_idle(&self, client: usize) -> bool {
        self.tasks.values().all(|task| task.owner != Owner::Client(client))
    }

    /// The process of a task that is not at its end.
    pub(crate) fn owner(&self, id: TaskId) -> Option<Owner> {
        self.tasks.get(&id).map(|task| task.owner)
    }

    /// Tasks that are to be polled, and were not told so before.
    pub(crate) fn take_woken(&mut self) -> Vec<TaskId> {
        let spawned = std::mem::take(&mut self.leaves.lock().expect("one thread").spawned);
        for (owner, future) in spawned {
            self.spawn(owner, future);
        }
        if self.tasks.is_empty() {
            return Vec::new();
        }
        let mut woken = std::mem::take(&mut *self.woken.lock().expect("one thread"));
        // Those who wait for one thing are woken in an order that no seed decides.
        woken.sort_unstable();
        let mut due = Vec::new();
        for id in woken {
            if let Some(task) = self.tasks.get_mut(&id).filter(|task| !task.due) {
                task.due = true;
                due.push(id);
            }
        }
        due
    }

    /// Polls a task. The caller must then fetch the task's requests.
    pub(crate) fn poll(&mut self, id: TaskId) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.due = false;
        let mut future = task.future.take().expect("polled by nobody else");
        let waker = task.waker.clone();
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(()) => drop(self.tasks.remove(&id)),
            Poll::Pending => {
                self.tasks.get_mut(&id).expect("it is not done").future = Some(future);
            }
        }
    }

    /// Takes the work for threads that may wait for the disk.
    pub(crate) fn take_works(&mut self) -> Vec<(Slot, Work)> {
        std::mem::take(&mut self.leaves.lock().expect("one thread").works)
    }

    /// Takes the notifications from the tasks of nodes.
    pub(crate) fn take_news(&mut self) -> Vec<(Slot, News)> {
        std::mem::take(&mut self.leaves.lock().expect("one thread").news)
    }

    /// Takes the pending requests of the tasks.
    pub(crate) fn take_asks(&mut self) -> Vec<(LeafId, Owner, Ask)> {
        std::mem::take(&mut self.leaves.lock().expect("one thread").asks)
    }

    /// The answer, or the end of the sleep or of the patience.
    pub(crate) fn answer(&mut self, leaf: LeafId, reply: Option<Reply>) {
        let mut leaves = self.leaves.lock().expect("one thread");
        // The task that asked may have been killed.
        let Some(waker) = leaves.wakers.remove(&leaf) else { return };
        leaves.answers.insert(leaf, reply);
        waker.wake();
    }
}

/// Work for a thread that may wait for the disk.
pub(crate) type Work = Box<dyn FnOnce() + Send>;
