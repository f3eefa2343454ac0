//! The error of backups and restores, and tasks that stop at the first error.

use futures_util::{StreamExt, TryStreamExt, stream};

/// Why a backup or a restore failed: one line for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BackupError(pub String);

pub(crate) fn fail<T>(text: impl Into<String>) -> Result<T, BackupError> {
    Err(BackupError(text.into()))
}

/// Runs `work` for each task, so many at a time. The first failure stops the others. The outcomes
/// are in the order of the tasks.
pub async fn for_all<T, R, F: Future<Output = Result<R, BackupError>>>(
    workers: usize,
    tasks: Vec<T>,
    work: impl Fn(T) -> F,
) -> Result<Vec<R>, BackupError> {
    let numbered = |(number, task)| {
        let outcome = work(task);
        async move { outcome.await.map(|outcome| (number, outcome)) }
    };
    let running = stream::iter(tasks).enumerate().map(numbered).buffer_unordered(workers);
    let mut outcomes: Vec<(usize, R)> = running.try_collect().await?;
    outcomes.sort_by_key(|(number, _)| *number);
    Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
}
