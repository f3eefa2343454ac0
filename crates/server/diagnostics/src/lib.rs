//! The gRPC services through which TiDB and its tools inspect a node, and the latest log lines.
//!
//! This file has `diagnosticspb.Diagnostics`, from which TiDB fills `CLUSTER_HARDWARE`,
//! `CLUSTER_SYSTEMINFO`, `CLUSTER_LOAD` and `CLUSTER_LOG`. Each node answers for itself, whether it
//! is asked as a store or as a member of the placement driver.
//!
//! `machine` has what stays the same, `load` what is measured for a second, and `search` the log.
//! A figure that the system does not give is left out.
//!
//! [`mod@log`] keeps the lines, [`top_sql`] feeds TiDB's Top SQL, and
//! [`mod@debug`] answers import tools.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`, `threads` and
//! `web`.
//!
//! Where to start: [`DiagnosticsService`].

pub mod debug;
mod item;
mod load;
pub mod log;
mod machine;
mod search;
pub mod top_sql;

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::{TryStreamExt, stream};
use proto::diagnosticspb::diagnostics_server::{Diagnostics, DiagnosticsServer};
use proto::diagnosticspb::{
    SearchLogRequest, SearchLogResponse, ServerInfoRequest, ServerInfoResponse, ServerInfoType,
};
use tokio::sync::Semaphore;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use self::load::Counters;
use self::search::Search;

/// The load is measured for so long.
const LOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The threads that these calls may take from the reads of the process.
static THREADS: Semaphore = Semaphore::const_new(2);

/// Answers with this machine's hardware, load and log.
pub struct DiagnosticsService {
    data_dir: PathBuf,
}

/// The service, ready to be added to a router.
pub fn server(data_dir: &Path) -> DiagnosticsServer<DiagnosticsService> {
    DiagnosticsServer::new(DiagnosticsService { data_dir: data_dir.to_owned() })
        .accept_compressed(CompressionEncoding::Gzip)
}

#[tonic::async_trait]
impl Diagnostics for DiagnosticsService {
    async fn search_log(
        &self,
        request: Request<SearchLogRequest>,
    ) -> Result<Response<BoxStream<SearchLogResponse>>, Status> {
        let search = on_thread(|| Search::new(request.into_inner())).await?;
        let search = search.map_err(Status::invalid_argument)?;
        // A page is looked for when the client has taken the last one.
        let pages = stream::try_unfold(search, |mut search| {
            on_thread(move || search.next_page().map(|page| (page, search)))
        });
        Ok(Response::new(Box::pin(pages.map_ok(|messages| SearchLogResponse { messages }))))
    }

    async fn server_info(
        &self,
        request: Request<ServerInfoRequest>,
    ) -> Result<Response<ServerInfoResponse>, Status> {
        let number = request.into_inner().tp;
        let unknown = |_| Status::invalid_argument(format!("{number} is no ServerInfoType"));
        let asked = ServerInfoType::try_from(number).map_err(unknown)?;
        let wants = |part| asked == part || asked == ServerInfoType::All;
        let mut items = Vec::new();
        if wants(ServerInfoType::LoadInfo) {
            let before = on_thread(Counters::read).await?;
            tokio::time::sleep(LOAD_INTERVAL).await;
            items.extend(on_thread(move || load::since(&before)).await?);
        }
        if wants(ServerInfoType::HardwareInfo) {
            let data_dir = self.data_dir.clone();
            items.extend(on_thread(move || machine::hardware(&data_dir)).await?);
        }
        if wants(ServerInfoType::SystemInfo) {
            items.extend(on_thread(machine::system).await?);
        }
        items.retain(|item| !item.pairs.is_empty());
        items.sort_by(|a, b| (&a.tp, &a.name).cmp(&(&b.tp, &b.name)));
        Ok(Response::new(ServerInfoResponse { items }))
    }
}

/// Runs work that reads files or matches patterns, away from the threads of the network.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let thread = THREADS.acquire().await.expect("it is never closed");
    let done = tokio::task::spawn_blocking(move || {
        let _held = thread;
        work()
    });
    done.await.map_err(|_| Status::unavailable("the node stops"))
}
