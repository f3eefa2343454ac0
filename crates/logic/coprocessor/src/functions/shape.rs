//! The shapes of functions: what they take, and how one that is written for a row runs over
//! columns.

use bytes::Bytes;

use super::{Branches, Items, Operand};
use crate::collations::Collation;
use crate::columns::{Column, Output, Slots, Value};
use crate::context::Context;
use crate::error::{Error, Result, codes};
use crate::types::{FieldType, Kind};

/// A call as its function sees it, beside the values.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The rules of the statement, and its warnings.
    pub context: &'a Context<'a>,
    /// The name of the signature.
    pub name: &'static str,
    /// The type of the result.
    pub result: &'a FieldType,
    /// The types of the arguments.
    pub arguments: &'a [FieldType],
    /// Extra parameters that the plan passes to some functions.
    pub metadata: &'a Bytes,
}

impl Call<'_> {
    /// Whether an argument is an integer without a sign.
    pub fn is_unsigned(&self, argument: usize) -> bool {
        self.arguments[argument].is_unsigned()
    }

    /// How the texts of this call compare.
    pub fn collation(&self) -> Result<Collation> {
        self.result.collate()
    }
}

/// The kinds of arguments that a function takes.
#[derive(Clone, Debug, Default)]
pub struct Takes {
    /// The required arguments. `None` accepts every kind.
    first: Vec<Option<Kind>>,
    /// The optional arguments that may follow.
    rest: Vec<Kind>,
    /// `rest` may come any number of times.
    repeats: bool,
    /// The kind of the last argument where `rest` is cut short: the ELSE of a CASE.
    last: Option<Kind>,
}

impl Takes {
    /// Required arguments of the given kinds.
    pub fn these(kinds: impl IntoIterator<Item = Kind>) -> Self {
        Self { first: kinds.into_iter().map(Some).collect(), ..Self::default() }
    }

    /// A single argument of any kind.
    pub fn anything() -> Self {
        Self { first: vec![None], ..Self::default() }
    }

    /// Adds optional arguments; a call may pass any prefix of `kinds`.
    pub fn and_maybe(self, kinds: impl IntoIterator<Item = Kind>) -> Self {
        Self { rest: kinds.into_iter().collect(), ..self }
    }

    /// Adds a group of arguments that may repeat; the last repetition may be incomplete.
    pub fn and_more(self, kinds: impl IntoIterator<Item = Kind>) -> Self {
        Self { rest: kinds.into_iter().collect(), repeats: true, ..self }
    }

    /// The kind of the last argument where the last repetition is cut short.
    pub fn or_last(self, kind: Kind) -> Self {
        Self { last: Some(kind), ..self }
    }

    /// The kind of each of so many arguments, `None` if that is not their number.
    pub fn kinds(&self, count: usize) -> Option<Vec<Option<Kind>>> {
        let more = count.checked_sub(self.first.len())?;
        if more > self.rest.len() && (!self.repeats || self.rest.is_empty()) {
            return None;
        }
        let rest = self.rest.iter().copied().map(Some).cycle().take(more);
        let mut kinds: Vec<_> = self.first.iter().copied().chain(rest).collect();
        if self.last.is_some() && !more.is_multiple_of(self.rest.len().max(1)) {
            *kinds.last_mut()? = self.last;
        }
        Some(kinds)
    }
}

/// Runs over the rows of columns.
pub type Rows = Box<dyn Fn(&Call<'_>, &[Operand<'_>], usize) -> Result<Column>>;

/// How a function runs.
pub enum Run {
    /// All arguments are evaluated first.
    Rows(Rows),
    /// The function says which argument is evaluated for which rows.
    Branches(fn(&Call<'_>, &Branches<'_>) -> Result<Column>),
    /// The function takes the constants among its later arguments once, and gives a function of the
    /// first argument and the remaining ones.
    List(fn(&Call<'_>, Items) -> Result<Rows>),
}

/// A function of the table.
pub struct Function {
    /// The kinds of the arguments.
    pub takes: Takes,
    /// The kind of the result.
    pub gives: Kind,
    /// The implementation.
    pub run: Run,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Function").field("takes", &self.takes).field("gives", &self.gives).finish()
    }
}

/// Bytes that the results of a function may take in a batch of rows.
const RESULT_BYTES_MAX: usize = 256 << 20;

/// Checks that a result of so many bytes, which the request does not hold yet, may be made.
pub fn check_size(context: &Context, bytes: usize) -> Result<()> {
    check_result(bytes)?;
    context.allowance.need(bytes)
}

/// An error for results that take so many bytes, whatever the request's limits.
pub fn check_result(bytes: usize) -> Result<()> {
    if bytes <= RESULT_BYTES_MAX {
        return Ok(());
    }
    let most = RESULT_BYTES_MAX >> 20;
    let text = format!("a function gives more than {most} MiB for a few rows");
    Err(Error::data(codes::UNKNOWN, text))
}

/// Appends the result of a row.
#[inline]
fn put<O: Output>(call: &Call<'_>, result: &mut Column, value: O) -> Result<()> {
    value.put(result)?;
    match &result.slots {
        Slots::Texts(texts) => check_size(call.context, texts.bytes().len()),
        _ => Ok(()),
    }
}

/// A function without arguments.
pub fn nullary<O: Output>(f: impl Fn(&Call<'_>) -> O + 'static) -> Function {
    each_row::<O>(Takes::default(), move |call, _| f(call))
}

/// A function of one argument. NULL gives NULL.
pub fn unary<A: Value, O: Output>(
    f: impl for<'a> Fn(&Call<'_>, A::Ref<'a>) -> O + 'static,
) -> Function {
    let run: Rows = Box::new(move |call, arguments, rows| {
        let mut result = Column::new(O::KIND, rows);
        let argument = &arguments[0];
        let slots = A::slots(&argument.column().slots);
        for row in 0..rows {
            if argument.is_null(row) {
                result.push_null();
            } else {
                put(call, &mut result, f(call, A::get(slots, argument.at(row))))?;
            }
        }
        Ok(result)
    });
    Function { takes: Takes::these([A::KIND]), gives: O::KIND, run: Run::Rows(run) }
}

/// A function of two arguments. A NULL gives NULL.
pub fn binary<A: Value, B: Value, O: Output>(
    f: impl for<'a> Fn(&Call<'_>, A::Ref<'a>, B::Ref<'a>) -> O + 'static,
) -> Function {
    let run: Rows = Box::new(move |call, arguments, rows| {
        let mut result = Column::new(O::KIND, rows);
        let a = &arguments[0];
        let b = &arguments[1];
        let a_slots = A::slots(&a.column().slots);
        let b_slots = B::slots(&b.column().slots);
        for row in 0..rows {
            if a.is_null(row) || b.is_null(row) {
                result.push_null();
                continue;
            }
            let a = A::get(a_slots, a.at(row));
            let b = B::get(b_slots, b.at(row));
            put(call, &mut result, f(call, a, b))?;
        }
        Ok(result)
    });
    Function { takes: Takes::these([A::KIND, B::KIND]), gives: O::KIND, run: Run::Rows(run) }
}

/// A function of three arguments. A NULL gives NULL.
pub fn ternary<A: Value, B: Value, C: Value, O: Output>(
    f: impl for<'a> Fn(&Call<'_>, A::Ref<'a>, B::Ref<'a>, C::Ref<'a>) -> O + 'static,
) -> Function {
    let run: Rows = Box::new(move |call, arguments, rows| {
        let mut result = Column::new(O::KIND, rows);
        let [a, b, c] = arguments else { unreachable!("the plan was checked: three arguments") };
        for row in 0..rows {
            match (a.get::<A>(row), b.get::<B>(row), c.get::<C>(row)) {
                (Some(a), Some(b), Some(c)) => put(call, &mut result, f(call, a, b, c))?,
                _ => result.push_null(),
            }
        }
        Ok(result)
    });
    Function {
        takes: Takes::these([A::KIND, B::KIND, C::KIND]),
        gives: O::KIND,
        run: Run::Rows(run),
    }
}

/// The arguments of one row, for functions that have rules of their own for NULL or take any number
/// of arguments.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    arguments: &'a [Operand<'a>],
    row: usize,
}

impl<'a> Row<'a> {
    /// How many arguments there are.
    pub fn len(self) -> usize {
        self.arguments.len()
    }

    /// Whether there is no argument.
    pub fn is_empty(self) -> bool {
        self.arguments.is_empty()
    }

    /// An argument, `None` for NULL.
    pub fn get<V: Value>(self, argument: usize) -> Option<V::Ref<'a>> {
        self.arguments[argument].get::<V>(self.row)
    }

    /// Whether an argument is NULL.
    pub fn is_null(self, argument: usize) -> bool {
        self.arguments[argument].is_null(self.row)
    }

    /// The values of an argument, and the place of this row's value among them.
    pub(super) fn place(self, argument: usize) -> (&'a Operand<'a>, usize) {
        let values = &self.arguments[argument];
        (values, values.at(self.row))
    }
}

/// A function that is called per row and reads the arguments from the `Row`.
pub fn each_row<O: Output>(
    takes: Takes,
    f: impl Fn(&Call<'_>, Row<'_>) -> O + 'static,
) -> Function {
    Function { takes, gives: O::KIND, run: Run::Rows(by_rows(f)) }
}

/// Runs a function of a `Row` over all rows.
pub fn by_rows<O: Output>(f: impl Fn(&Call<'_>, Row<'_>) -> O + 'static) -> Rows {
    Box::new(move |call, arguments, rows| {
        let mut result = Column::new(O::KIND, rows);
        for row in 0..rows {
            put(call, &mut result, f(call, Row { arguments, row }))?;
        }
        Ok(result)
    })
}

/// A function that evaluates an argument only for the rows that need the value.
pub fn branches(
    takes: Takes,
    gives: Kind,
    run: fn(&Call<'_>, &Branches<'_>) -> Result<Column>,
) -> Function {
    Function { takes, gives, run: Run::Branches(run) }
}
