//! State shared by all expressions of a request: the rules of the statement, the time zone, the
//! clock, and the collected warnings.

use std::cell::RefCell;

use jiff::tz::{Offset, TimeZone};

use crate::allowance::{Allowance, Limits, Unlimited};
use crate::error::{Error, Result, codes, quote};
use crate::tipb;
use crate::values::TimeRules;

/// Bits of `DAGRequest.flags`.
pub mod flags {
    /// Cut values: silent.
    pub const IGNORE_TRUNCATE: u64 = 1;
    /// Cut values: a warning. Without this bit and the one before: an error.
    pub const TRUNCATE_AS_WARNING: u64 = 1 << 1;
    /// The statement is an INSERT.
    pub const IN_INSERT: u64 = 1 << 3;
    /// The statement is an UPDATE or a DELETE.
    pub const IN_UPDATE_OR_DELETE: u64 = 1 << 4;
    /// The statement is a SELECT.
    pub const IN_SELECT: u64 = 1 << 5;
    /// A cast beyond its type: a warning and the nearest value. Without it: an error.
    pub const OVERFLOW_AS_WARNING: u64 = 1 << 6;
    /// Dates may have a month or a day 0.
    pub const IGNORE_ZERO_IN_DATE: u64 = 1 << 7;
    /// Division by 0: a warning.
    pub const DIVIDED_BY_ZERO_AS_WARNING: u64 = 1 << 8;
}

/// Bits of `DAGRequest.sql_mode`.
pub mod sql_modes {
    /// Bad values are errors in tables that know transactions.
    pub const STRICT_TRANS_TABLES: u64 = 1 << 22;
    /// Bad values are errors in all tables.
    pub const STRICT_ALL_TABLES: u64 = 1 << 23;
    /// No month and no day may be 0.
    pub const NO_ZERO_IN_DATE: u64 = 1 << 24;
    /// No date may be all zeros.
    pub const NO_ZERO_DATE: u64 = 1 << 25;
    /// Division by 0 is reported.
    pub const ERROR_FOR_DIVISION_BY_ZERO: u64 = 1 << 27;
}

/// Decimals that a division adds where the request does not say it.
const DIVISION_DECIMALS: u32 = 4;

/// Warnings that are sent where the request does not say it; all are counted.
const WARNINGS_MAX: u64 = 64;

/// Facts that a request needs and that this crate does not look up itself.
#[derive(Clone, Debug)]
pub struct Surroundings {
    /// Tells the time in nanoseconds since 1970.
    pub clock: fn() -> i64,
    /// The time zone of the machine: what a request calls `System`.
    pub zone: TimeZone,
    /// Where random numbers begin.
    pub seed: u64,
}

/// The rules of one request and its warnings.
#[derive(Debug)]
pub struct Context<'a> {
    /// Bits of [`flags`].
    pub flags: u64,
    /// Bits of [`sql_modes`].
    pub sql_mode: u64,
    /// Times of type TIMESTAMP are shown in it.
    pub zone: TimeZone,
    /// The number of decimals that a division adds to the dividend's scale.
    pub division_decimals: u32,
    /// Nanoseconds since 1970, when the request began.
    pub now: i64,
    /// Where random numbers begin.
    pub seed: u64,
    /// The memory and the time that the request has used.
    pub allowance: Allowance<'a>,
    warnings: RefCell<Warnings>,
}

/// The warnings of a request.
#[derive(Clone, Debug, Default)]
pub struct Warnings {
    /// The first ones: number and text.
    pub first: Vec<(u32, String)>,
    /// How many there were.
    pub count: u64,
    most: u64,
}

impl<'a> Context<'a> {
    /// The rules that a plan brings.
    pub fn new(plan: &tipb::DagRequest, surroundings: &Surroundings) -> Result<Self> {
        let zone = zone(&plan.time_zone_name, plan.time_zone_offset, surroundings)?;
        let most = plan.max_warning_count.unwrap_or(WARNINGS_MAX);
        Ok(Self {
            flags: plan.flags,
            sql_mode: plan.sql_mode,
            zone,
            division_decimals: plan.div_precision_increment.unwrap_or(DIVISION_DECIMALS),
            now: (surroundings.clock)(),
            seed: surroundings.seed,
            allowance: Allowance::new(&Unlimited),
            warnings: RefCell::new(Warnings { most, ..Warnings::default() }),
        })
    }

    /// The same for a request that keeps to `limits`.
    #[must_use]
    pub fn within(self, limits: &'a dyn Limits) -> Self {
        Self { allowance: Allowance::new(limits), ..self }
    }

    /// Whether one of these [`flags`] is set.
    pub fn has(&self, flags: u64) -> bool {
        self.flags & flags != 0
    }

    /// Which times there are.
    pub fn time_rules(&self) -> TimeRules<'_> {
        TimeRules { zone: &self.zone, zero_in_date: self.has(flags::IGNORE_ZERO_IN_DATE) }
    }

    /// Whether the statement writes rows.
    pub fn writes(&self) -> bool {
        self.has(flags::IN_INSERT | flags::IN_UPDATE_OR_DELETE)
    }

    /// Adds a warning.
    pub fn warn(&self, code: u32, text: impl Into<String>) {
        let mut warnings = self.warnings.borrow_mut();
        warnings.count += 1;
        if warnings.count <= warnings.most {
            let text = text.into();
            // Without room the next function or batch ends the request.
            let _ = self.allowance.keep(size_of::<(u32, String)>() + text.len());
            warnings.first.push((code, text));
        }
    }

    /// A number or a text was cut: silent, a warning or an error, as the statement wants it.
    pub fn cut(&self, code: u32, text: impl Into<String>) -> Result<()> {
        if self.has(flags::IGNORE_TRUNCATE) {
            return Ok(());
        }
        self.warn_or_fail(self.has(flags::TRUNCATE_AS_WARNING), code, text)
    }

    /// [`Context::cut`] for `Truncated incorrect DOUBLE value: 'x'`.
    pub fn cut_value(&self, kind: &str, value: &[u8]) -> Result<()> {
        let text = format!("Truncated incorrect {kind} value: '{}'", quote(value));
        self.cut(codes::TRUNCATED_WRONG_VALUE, text)
    }

    /// An integer beyond its type: the nearest one with a warning (1292), or an error (1690).
    pub fn cut_integer(&self, kind: &str, value: &[u8]) -> Result<()> {
        if self.has(flags::IGNORE_TRUNCATE | flags::TRUNCATE_AS_WARNING) {
            return self.cut_value(kind, value);
        }
        Err(Error::out_of_range("BIGINT", quote(value)))
    }

    /// A cast gave the nearest value of its type (1690).
    pub fn cast_out_of_range(&self, kind: &str, value: impl std::fmt::Display) -> Result<()> {
        let text = format!("{kind} value is out of range in '{value}'");
        self.warn_or_fail(self.has(flags::OVERFLOW_AS_WARNING), codes::OUT_OF_RANGE, text)
    }

    /// Division by 0 gives NULL; it is an error in strict statements that write.
    pub fn division_by_zero(&self) -> Result<()> {
        let warns = !self.writes() || self.has(flags::DIVIDED_BY_ZERO_AS_WARNING);
        self.warn_or_fail(warns, codes::DIVISION_BY_ZERO, "Division by 0")
    }

    /// A time that is none (1292) gives NULL; it is an error in strict statements that write.
    pub fn bad_time(&self, kind: &str, value: &[u8]) -> Result<()> {
        let text = format!("Incorrect {kind} value: '{}'", quote(value));
        let lenient = flags::IGNORE_TRUNCATE | flags::TRUNCATE_AS_WARNING;
        let warns = !self.writes() || self.has(lenient);
        self.warn_or_fail(warns, codes::TRUNCATED_WRONG_VALUE, text)
    }

    /// Arithmetic of dates that leaves the calendar (1441) gives NULL, with the same exception.
    pub fn date_overflow(&self) -> Result<()> {
        let lenient = flags::IGNORE_TRUNCATE | flags::TRUNCATE_AS_WARNING;
        let warns = !self.writes() || self.has(lenient);
        let text = "Datetime function: datetime field overflow";
        self.warn_or_fail(warns, codes::DATETIME_OVERFLOW, text)
    }

    fn warn_or_fail(&self, warns: bool, code: u32, text: impl Into<String>) -> Result<()> {
        if !warns {
            return Err(Error::data(code, text));
        }
        self.warn(code, text);
        Ok(())
    }

    /// How many warnings there were so far.
    pub fn warning_count(&self) -> u64 {
        self.warnings.borrow().count
    }

    /// The warnings so far.
    pub fn take_warnings(&self) -> Warnings {
        self.warnings.take()
    }
}

/// The zone of a request: by its name, else by its distance from UTC.
fn zone(name: &str, seconds: i64, surroundings: &Surroundings) -> Result<TimeZone> {
    let unknown = || Error::plan(format!("unknown time zone '{name}' ({seconds} s)"));
    match name {
        "" => {
            let seconds = i32::try_from(seconds).map_err(|_| unknown())?;
            Ok(Offset::from_seconds(seconds).map_err(|_| unknown())?.to_time_zone())
        }
        "System" => Ok(surroundings.zone.clone()),
        "UTC" | "Etc/UTC" => Ok(TimeZone::UTC),
        _ => TimeZone::get(name).map_err(|_| unknown()),
    }
}
