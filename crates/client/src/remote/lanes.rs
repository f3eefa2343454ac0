//! Commands over `BatchCommands` streams: many callers share a few connections. Has the timeout of
//! a command.
//!
//! ```text
//!   call ──▶ queue ──▶ one message of all that waits ──▶ stream ──▶ store
//!    ▲                                                                │
//!    └── answer, by request id ◀── reader ◀── message of answers ◀────┘
//! ```
//!
//! When a stream breaks, its pending commands fail, and whether they were served is unknown.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use net::Dialer;
use proto::tikvpb::tikv_client::TikvClient;
use proto::tikvpb::{
    BatchCommandsRequest, BatchCommandsResponse, batch_commands_request, batch_commands_response,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::placement::Placement;
use super::{channel, identity};
use crate::{ClientError, LinkError, StoreReply, StoreRequest};

type Command = batch_commands_request::request::Cmd;
type Answer = batch_commands_response::response::Cmd;

/// Commands in one message at most, as TiKV's own clients have it.
const COMMANDS_A_MESSAGE_MAX: usize = 128;

/// No command is added to a message of this size: a store holds a whole message in memory.
const MESSAGE_BYTES: usize = 1 << 20;

/// Commands that may wait for a stream; more wait in their callers.
const QUEUE_MAX: usize = 4096;

/// Messages that may wait for the connection.
const MESSAGES_MAX: usize = 16;

/// How long one command may take: longer than a store makes anybody wait for a lock.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections to all stores, so many to each.
#[derive(Debug)]
pub(super) struct Lanes {
    connections: usize,
    next: AtomicUsize,
    open: Mutex<BTreeMap<(u64, usize), Lane>>,
    /// Where the user reaches stores.
    given: Mutex<BTreeMap<u64, String>>,
}

impl Lanes {
    pub(super) fn new(connections: usize) -> Lanes {
        assert!(connections > 0, "nothing can be sent without a connection");
        let open = Mutex::default();
        let given = Mutex::default();
        Lanes { connections, next: AtomicUsize::new(0), open, given }
    }

    /// Sends one request over the next connection to the store.
    pub(super) async fn call(
        &self,
        placement: &Placement,
        store_id: u64,
        request: StoreRequest,
    ) -> Result<StoreReply, LinkError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed) % self.connections;
        let lane = self.lane(placement, store_id, number).await.map_err(LinkError::Unsent)?;
        let outcome = match request.into_command() {
            Ok(command) => lane.send(command).await.and_then(reply),
            Err(single) => lane.call(single).await,
        };
        let mut outcome = outcome.map_err(|error| lane.locate(error));
        // Somebody else has the store's address now, or a name of several nodes led to another one.
        let is_elsewhere = outcome.as_mut().is_ok_and(|reply| {
            reply.region_error().as_ref().is_some_and(|error| error.store_not_match.is_some())
        });
        if is_elsewhere {
            self.given().remove(&store_id);
        }
        if is_elsewhere || outcome.is_err() {
            self.forget(store_id, number, &lane);
        }
        outcome
    }

    /// A connection to the store, or why there is none, with the address.
    async fn lane(
        &self,
        placement: &Placement,
        store_id: u64,
        number: usize,
    ) -> Result<Lane, String> {
        let known = self.open().get(&(store_id, number)).cloned();
        if let Some(lane) = known {
            return Ok(lane);
        }
        let lane = self.open_lane(placement, store_id).await?;
        Ok(self.open().entry((store_id, number)).or_insert(lane).clone())
    }

    async fn open_lane(&self, placement: &Placement, store_id: u64) -> Result<Lane, String> {
        let given = self.given().get(&store_id).cloned();
        if let Some(address) = given
            && let Ok(lane) = Lane::open(placement.dialer(), &address, address.clone()).await
        {
            return Ok(lane);
        }
        let store = placement.store(store_id).await.map_err(|error| error.to_string())?;
        let name = format!("{} (as store {store_id} advertises)", store.address);
        let opened = Lane::open(placement.dialer(), &store.address, name.clone()).await;
        if opened.is_err() {
            // The user may have given another address for the store.
            self.look_at_given(placement, placement.given()).await;
        }
        opened.map_err(|error| match error {
            ClientError::Unreachable { cause, .. } => format!("cannot reach {name}: {cause}"),
            error => error.to_string(),
        })
    }

    /// Finds out which stores are at addresses that the user gave. They are reached there, whatever
    /// they advertise: a node behind a proxy advertises what only its own network knows.
    pub(super) async fn look_at_given(&self, placement: &Placement, addresses: &[String]) {
        let dialer = placement.dialer();
        let id = placement.cluster_id();
        for address in addresses {
            if let Some(store_id) = identity::store_at(dialer, address, id).await {
                self.given().insert(store_id, address.clone());
            }
        }
    }

    fn given(&self) -> MutexGuard<'_, BTreeMap<u64, String>> {
        self.given.lock().expect("no holder of this lock panics")
    }

    fn forget(&self, store_id: u64, number: usize, lane: &Lane) {
        let mut open = self.open();
        let is_same = |open: &Lane| open.queue.same_channel(&lane.queue);
        if open.get(&(store_id, number)).is_some_and(is_same) {
            open.remove(&(store_id, number));
        }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<(u64, usize), Lane>> {
        self.open.lock().expect("no holder of this lock panics")
    }
}

struct Waiting {
    command: Command,
    answer: oneshot::Sender<Answer>,
}

/// A stream's answers.
#[derive(Debug)]
enum Stream {
    /// The pending requests, by request id.
    Open(HashMap<u64, oneshot::Sender<Answer>>),
    /// The stream has ended; no more answers will come.
    Ended(LinkError),
}

impl Stream {
    /// Ends the stream; waiters learn of the end from their dropped senders. A refusal concerns a
    /// single command: with several commands pending, the refused command and the outcome of the
    /// rest are unknown.
    fn end(&mut self, why: LinkError) {
        let why = match (&*self, why) {
            (Stream::Open(awaited), LinkError::Refused(why)) if awaited.len() > 1 => {
                LinkError::Lost(why)
            }
            (_, why) => why,
        };
        *self = Stream::Ended(why);
    }
}

/// A connection to a store.
#[derive(Clone, Debug)]
struct Lane {
    /// The store's address and the source of the address.
    at: Arc<str>,
    queue: mpsc::Sender<Waiting>,
    stream: Arc<Mutex<Stream>>,
    single: TikvClient<Channel>,
}

impl Lane {
    async fn open(dialer: &Dialer, address: &str, at: String) -> Result<Lane, ClientError> {
        let single =
            TikvClient::new(channel(dialer, address).await?).max_decoding_message_size(usize::MAX);
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let (messages, outbound) = mpsc::channel(MESSAGES_MAX);
        let stream = Arc::new(Mutex::new(Stream::Open(HashMap::new())));
        tokio::spawn(send_all(waiting, messages, stream.clone()));
        let mut store = single.clone();
        let answers = stream.clone();
        tokio::spawn(async move {
            let ended = read_all(&mut store, outbound, &answers).await;
            lock(&answers).end(ended);
        });
        Ok(Lane { at: at.into(), queue, stream, single })
    }

    /// Names the way on which something was lost.
    fn locate(&self, error: LinkError) -> LinkError {
        match error {
            LinkError::Unsent(why) => LinkError::Unsent(format!("{}: {why}", self.at)),
            LinkError::Lost(why) => LinkError::Lost(format!("{}: {why}", self.at)),
            LinkError::Refused(_) => error,
        }
    }

    async fn send(&self, command: Command) -> Result<Answer, LinkError> {
        let (sender, answer) = oneshot::channel();
        let waiting = Waiting { command, answer: sender };
        if self.queue.send(waiting).await.is_err() {
            return Err(LinkError::Unsent("the stream ended".to_owned()));
        }
        match tokio::time::timeout(COMMAND_TIMEOUT, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => match &*lock(&self.stream) {
                Stream::Ended(why) => Err(why.clone()),
                Stream::Open(_) => Err(LinkError::Lost("the command was dropped".to_owned())),
            },
            Err(_) => Err(LinkError::Lost("no answer in time".to_owned())),
        }
    }

    /// Sends a request that has no command for the stream.
    async fn call(&self, request: StoreRequest) -> Result<StoreReply, LinkError> {
        let mut store = self.single.clone();
        let called = request.send(&mut store);
        match tokio::time::timeout(COMMAND_TIMEOUT, called).await {
            Ok(outcome) => outcome.map_err(|status| LinkError::from(&status)),
            Err(_) => Err(LinkError::Lost("no answer in time".to_owned())),
        }
    }
}

/// The reply in an answer.
fn reply(answer: Answer) -> Result<StoreReply, LinkError> {
    let unknown = "the answer is of a kind that nobody asked for";
    StoreReply::from_answer(answer).map_err(|_| LinkError::Lost(unknown.to_owned()))
}

fn lock(stream: &Mutex<Stream>) -> MutexGuard<'_, Stream> {
    stream.lock().expect("no holder of this lock panics")
}

/// Sends what waits, as much of it as there is in one message, until the stream or its callers are
/// gone.
async fn send_all(
    mut waiting: mpsc::Receiver<Waiting>,
    messages: mpsc::Sender<BatchCommandsRequest>,
    stream: Arc<Mutex<Stream>>,
) {
    let mut taken = Vec::with_capacity(COMMANDS_A_MESSAGE_MAX);
    let mut last_id = 0;
    while !taken.is_empty() || waiting.recv_many(&mut taken, COMMANDS_A_MESSAGE_MAX).await > 0 {
        let mut bytes = 0;
        let fits = |waiting: &&Waiting| {
            let fits = bytes < MESSAGE_BYTES;
            bytes += waiting.command.encoded_len();
            fits
        };
        let count = taken.iter().take_while(fits).count();
        let mut message = BatchCommandsRequest::default();
        {
            let mut stream = lock(&stream);
            let Stream::Open(awaited) = &mut *stream else { return };
            for Waiting { command, answer } in taken.drain(..count) {
                last_id += 1;
                message.request_ids.push(last_id);
                message.requests.push(batch_commands_request::Request { cmd: Some(command) });
                awaited.insert(last_id, answer);
            }
        }
        // A stream that has ended drops what it cannot send; its reader has told the callers.
        if messages.send(message).await.is_err() {
            return;
        }
    }
}

/// Reads answers until there are no more, and says why.
async fn read_all(
    store: &mut TikvClient<Channel>,
    outbound: mpsc::Receiver<BatchCommandsRequest>,
    stream: &Mutex<Stream>,
) -> LinkError {
    let mut answers = match store.batch_commands(ReceiverStream::new(outbound)).await {
        Ok(answers) => answers.into_inner(),
        Err(status) => return LinkError::from(&status),
    };
    loop {
        match answers.message().await {
            Ok(Some(message)) => hand_out(message, stream),
            Ok(None) => return LinkError::Lost("the stream ended".to_owned()),
            // A withdrawn user loses the stream, and commands under way may be carried out.
            Err(status) if crate::is_denied(&status) => {
                return LinkError::Lost(status.message().to_owned());
            }
            Err(status) => return LinkError::from(&status),
        }
    }
}

fn hand_out(message: BatchCommandsResponse, stream: &Mutex<Stream>) {
    let mut stream = lock(stream);
    let Stream::Open(awaited) = &mut *stream else {
        unreachable!("only the reader, which is us, ends it")
    };
    for (id, response) in message.request_ids.iter().zip(message.responses) {
        if let Some(sender) = awaited.remove(id)
            && let Some(answer) = response.cmd
        {
            // A caller that has stopped waiting needs no answer.
            let _ = sender.send(answer);
        }
    }
}
