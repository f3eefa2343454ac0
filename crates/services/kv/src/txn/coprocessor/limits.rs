//! The memory and the time that a running plan may use, and why a plan was stopped.
//!
//! The default timeout of a request without a deadline is in `mod.rs`.

use std::cell::RefCell;
use std::sync::LazyLock;

use coprocessor::{Error, Limits};
use node::memory::LARGE_BYTES;
use proto::weight::Weights;
use runtime::Runtime;
use txn::mvcc::Reader;
use txn::{AnswerRoom, NoRoom, TxnError};

use super::Plan;
use super::turns::{Turn, Turns};

/// Nearly all plans are shorter, and are not weighed.
const WEIGHED_BYTES: usize = 4 << 10;

static WEIGHTS: LazyLock<Weights> =
    LazyLock::new(|| Weights::new(coprocessor::FILE_DESCRIPTOR_SET));

/// The bytes that a plan of type `tp` takes when it is decoded; weighing ends above `most`.
pub(super) fn weigh(tp: i64, plan: &[u8], most: usize) -> usize {
    match plan.len() {
        ..WEIGHED_BYTES => 0,
        _ => WEIGHTS.weigh(coprocessor::message_name(tp), plan, most as u64) as usize,
    }
}

/// Where a plan runs.
pub(super) enum Thread {
    /// Other calls wait meanwhile. The time of a function grows with its arguments, so a plan that
    /// needs much memory is stopped before the function begins.
    Network,
    /// Long plans take turns, if there are turns.
    Pool(Option<(Turns, Runtime)>),
}

pub(super) struct PlanLimits<'a> {
    interrupted: &'a dyn Fn() -> bool,
    room: AnswerRoom<'a>,
    /// The weight of the plan itself.
    weight: usize,
    /// The plan leaves its thread when it needs so many bytes.
    bytes_max: usize,
    turn: Option<(RefCell<Turn>, Runtime)>,
    reason: RefCell<Option<TxnError>>,
}

impl<'a> PlanLimits<'a> {
    /// The limits of the `reader`, if they leave room for the decoded `plan`.
    pub(super) fn new(reader: &Reader<'a>, thread: &Thread, plan: &Plan) -> Result<Self, TxnError> {
        let (interrupted, room) = reader.limits();
        let (turns, bytes_max) = match thread {
            Thread::Network => (&None, LARGE_BYTES),
            Thread::Pool(turns) => (turns, usize::MAX),
        };
        let turn =
            turns.clone().map(|(turns, runtime)| (turns.begin(runtime.now()).into(), runtime));
        let weight = weigh(plan.tp, &plan.request.data, bytes_max);
        let limits = Self { interrupted, room, weight, bytes_max, turn, reason: None.into() };
        limits.check_memory(0).map(|()| limits)
    }

    /// Ends the plan. The first reason counts.
    pub(super) fn stop(&self, reason: TxnError) -> Error {
        self.reason.borrow_mut().get_or_insert(reason);
        Error::Stopped
    }

    /// Why the plan was stopped, if it was.
    pub(super) fn take_reason(&self) -> Option<TxnError> {
        self.reason.take()
    }

    /// Between two pieces of work: waits if it is the turn of other plans.
    pub(super) fn pause(&self) {
        if let Some((turn, runtime)) = &self.turn {
            turn.borrow_mut().pause(|| runtime.now());
        }
    }

    fn check_memory(&self, bytes: usize) -> Result<(), TxnError> {
        let bytes = bytes.saturating_add(self.weight);
        if bytes >= self.bytes_max {
            return Err(TxnError::Interrupted);
        }
        (self.room)(bytes).map_err(|reason| match reason {
            NoRoom::TooLarge { bytes_max } => NoRoom::PlanTooLarge { bytes_max }.into(),
            other => other.into(),
        })
    }
}

impl Limits for PlanLimits<'_> {
    fn memory(&self, bytes: usize) -> Result<(), Error> {
        self.check_memory(bytes).map_err(|reason| self.stop(reason))
    }

    fn time(&self) -> Result<(), Error> {
        self.pause();
        if (self.interrupted)() { Err(self.stop(TxnError::Interrupted)) } else { Ok(()) }
    }
}
