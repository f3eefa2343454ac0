//! Writers: each puts its keys in order and tells of every answer.

use tikv_client::RawClient;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::UnboundedSender;

use crate::ledger::{self, Answer};

/// The writers of a round, on threads of their own. The client repeats a put in a task that
/// outlives its caller (`request/plan.rs` of 0.4), and such a put would overwrite a head in a later
/// round. Only the end of their runtime ends those tasks.
pub struct Writers(Option<Runtime>);

impl Writers {
    pub fn new() -> std::io::Result<Self> {
        Runtime::new().map(|runtime| Self(Some(runtime)))
    }

    pub fn spawn(&self, writer: impl Future<Output = ()> + Send + 'static) {
        self.0.as_ref().expect("the writers have not ended").spawn(writer);
    }

    /// Returns when no task of a writer is left.
    pub async fn end(mut self) -> Result<(), tokio::task::JoinError> {
        let runtime = self.0.take();
        tokio::task::spawn_blocking(move || drop(runtime)).await
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        // A task may not wait for the end of a runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Writes until the server is gone, or until it is told to stop. Each number is written to a key of
/// its own and to the writer's head, which is overwritten every time.
pub async fn write(
    client: RawClient,
    seed: u64,
    writer: usize,
    first: u64,
    answers: UnboundedSender<Answer>,
) {
    for number in first.. {
        let value = ledger::value(seed, writer, number);
        if client.put(ledger::key(writer, number), value.clone()).await.is_err() {
            return;
        }
        if answers.send(Answer::Key { writer, number }).is_err() {
            return;
        }
        if client.put(ledger::head(writer), number.to_string()).await.is_err() {
            return;
        }
        if answers.send(Answer::Head { writer, number }).is_err() {
            return;
        }
    }
}
