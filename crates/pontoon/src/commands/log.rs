//! The log of a node's process: on standard error, and the latest lines in memory for searches.

use std::io;
use std::sync::Arc;

use server::{SetLogLevel, Setup, let_log_level_change};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::reload::Handle;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use super::log_filter;
use super::log_limit::Limit;
use super::log_output::Output;

/// Sets the log up, once in a process.
pub(super) fn init(setup: &Setup) -> io::Result<Arc<Output>> {
    let output = Output::to(io::stderr())?;
    let filter = EnvFilter::new(log_filter::renamed(setup.log_level().unwrap_or("info")));
    let log = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_writer(output.clone())
        .with_env_filter(filter);
    if setup.logs_json() {
        let log = log.json().with_filter_reloading();
        let_log_level_change(setter(log.reload_handle()));
        log.finish().with(ForSearches).with(Limit::default()).init();
    } else {
        let log = log.with_ansi(false).with_filter_reloading();
        let_log_level_change(setter(log.reload_handle()));
        log.finish().with(ForSearches).with(Limit::default()).init();
    }
    server::log_begins(setup);
    Ok(output)
}

/// Returns the callback that changes the log filter while the node runs.
fn setter<S: 'static>(filter: Handle<EnvFilter, S>) -> SetLogLevel {
    Box::new(move |text| filter.reload(log_filter::parse(text)?).map_err(|error| error.to_string()))
}

/// Hands the lines that pass the filter to the node.
struct ForSearches;

impl<S: Subscriber> Layer<S> for ForSearches {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = String::new();
        if DefaultFields::new().format_fields(Writer::new(&mut fields), event).is_ok() {
            server::keep_log_line(event.metadata(), &fields);
        }
    }
}
