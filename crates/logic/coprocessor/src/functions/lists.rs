//! IN, FIELD and ELT: functions of a value and a list, which may have thousands of constants.
//!
//! The constants go into a table once, by their *prints*: bytes that equal values have in common.
//! A row costs one look-up, and a comparison with the constants that have its print.

use std::cell::RefCell;
use std::hash::BuildHasher;

use foldhash::HashMap;

use super::Items;
use super::compare::Comparable;
use super::shape::{Call, Function, Row, Rows, Run, Takes, by_rows};
use crate::codec::comparable_real;
use crate::columns::{Text, Value};
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::{Decimal, Duration, Json, JsonRef, Part, Time, View};

/// The bytes of a constant in the table, also while the table grows.
const ENTRY_BYTES: usize = 64;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::InInt => search::<i64>(is_in::<i64>),
        Sig::InReal => search::<f64>(is_in::<f64>),
        Sig::InDecimal => search::<Decimal>(is_in::<Decimal>),
        Sig::InString => search::<Text>(is_in::<Text>),
        Sig::InTime => search::<Time>(is_in::<Time>),
        Sig::InDuration => search::<Duration>(is_in::<Duration>),
        Sig::InJson => search::<Json>(is_in::<Json>),
        Sig::FieldInt => search::<i64>(field::<i64>),
        Sig::FieldReal => search::<f64>(field::<f64>),
        Sig::FieldString => search::<Text>(field::<Text>),
        Sig::Elt => {
            let takes = Takes::these([Kind::Int, Kind::Text]).and_more([Kind::Text]);
            Function { takes, gives: Kind::Text, run: Run::List(element) }
        }
        _ => return None,
    })
}

fn search<V: Value>(run: fn(&Call<'_>, Items) -> Result<Rows>) -> Function {
    let takes = Takes::these([V::KIND, V::KIND]).and_more([V::KIND]);
    Function { takes, gives: Kind::Int, run: Run::List(run) }
}

/// True if one item is equal. Else NULL if there is a NULL anywhere.
fn is_in<V: Printed>(call: &Call<'_>, items: Items) -> Result<Rows> {
    let has_null = items.constants.nulls.count() > 0;
    let table = Table::new::<V>(call, items)?;
    Ok(by_rows(move |call, row| {
        Ok(match table.first_equal::<V>(call, row)? {
            Some(_) => Some(true),
            None if has_null || (0..row.len()).any(|argument| row.is_null(argument)) => None,
            None => Some(false),
        })
    }))
}

/// The place of the first argument among the others; 0 for none, and for NULL.
fn field<V: Printed>(call: &Call<'_>, items: Items) -> Result<Rows> {
    let table = Table::new::<V>(call, items)?;
    Ok(by_rows(move |call, row| Ok(table.first_equal::<V>(call, row)?.unwrap_or(0) as i64)))
}

/// The item with the number of the first argument.
fn element(_: &Call<'_>, items: Items) -> Result<Rows> {
    Ok(by_rows(move |_, row| {
        let place = usize::try_from(row.get::<i64>(0)?).ok()?;
        let text = match items.constant_places.binary_search(&place) {
            Ok(constant) => items.constants.get::<Text>(constant),
            Err(_) => row.get::<Text>(1 + items.varying_places.binary_search(&place).ok()?),
        };
        text.map(<[u8]>::to_vec)
    }))
}

/// A list in which values are looked for.
struct Table {
    items: Items,
    /// The first constant for each hash of a print. The prints are not kept, so that a table of
    /// thousands stays in the processor's cache beside the scan.
    first: HashMap<u64, u32>,
    /// For each constant the next with the same hash.
    next: Vec<Option<u32>>,
    /// The length of the longest print: a value is looked at no further.
    longest: usize,
    print: RefCell<Vec<u8>>,
}

impl Table {
    fn new<V: Printed>(call: &Call<'_>, items: Items) -> Result<Self> {
        let count = items.constants.len();
        call.context.allowance.keep(ENTRY_BYTES * count)?;
        let (mut first, mut next) = (HashMap::<u64, u32>::default(), vec![None; count]);
        let (mut print, mut longest) = (Vec::new(), 0);
        for constant in (0..count).rev() {
            let Some(value) = items.constants.get::<V>(constant) else { continue };
            print.clear();
            V::write_print(call, value, usize::MAX, &mut print)?;
            call.context.allowance.spend(ENTRY_BYTES + print.len())?;
            longest = longest.max(print.len());
            next[constant] = first.insert(first.hasher().hash_one(&print), constant as u32);
        }
        call.context.allowance.keep(print.capacity())?;
        Ok(Self { items, first, next, longest, print: RefCell::new(print) })
    }

    /// The first argument of the call that equals the value of a row.
    fn first_equal<V: Printed>(&self, call: &Call<'_>, row: Row<'_>) -> Result<Option<usize>> {
        let Some(value) = row.get::<V>(0) else { return Ok(None) };
        let constant = self.equal_constant::<V>(call, value)?;
        for (i, place) in self.items.varying_places.iter().enumerate() {
            if constant.is_some_and(|constant| constant < *place) {
                break;
            }
            if let Some(item) = row.get::<V>(1 + i)
                && V::order(call, (value, 0), (item, *place))?.is_eq()
            {
                return Ok(Some(*place));
            }
        }
        Ok(constant)
    }

    fn equal_constant<V: Printed>(
        &self,
        call: &Call<'_>,
        value: V::Ref<'_>,
    ) -> Result<Option<usize>> {
        let mut print = self.print.borrow_mut();
        print.clear();
        V::write_print(call, value, self.longest + 1, &mut print)?;
        let mut candidate = self.first.get(&self.first.hasher().hash_one(&*print)).copied();
        while let Some(constant) = candidate.map(|it| it as usize) {
            let place = self.items.constant_places[constant];
            let item = V::get(V::slots(&self.items.constants.slots), constant);
            if V::order(call, (value, 0), (item, place))?.is_eq() {
                return Ok(Some(place));
            }
            call.context.allowance.spend(print.len())?;
            candidate = self.next[constant];
        }
        Ok(None)
    }
}

/// Types whose values have prints.
trait Printed: Comparable {
    /// Writes the print of a value into an empty `out`. A print of more than `most` bytes may end
    /// anywhere behind these.
    fn write_print(
        call: &Call<'_>,
        value: Self::Ref<'_>,
        most: usize,
        out: &mut Vec<u8>,
    ) -> Result<()>;
}

fn write_number(bits: u64, out: &mut Vec<u8>) -> Result<()> {
    out.extend_from_slice(&bits.to_le_bytes());
    Ok(())
}

impl Printed for i64 {
    fn write_print(_: &Call<'_>, value: i64, _: usize, out: &mut Vec<u8>) -> Result<()> {
        write_number(value as u64, out)
    }
}

impl Printed for f64 {
    fn write_print(_: &Call<'_>, value: f64, _: usize, out: &mut Vec<u8>) -> Result<()> {
        write_number(u64::from_be_bytes(comparable_real(value)), out)
    }
}

impl Printed for Time {
    fn write_print(_: &Call<'_>, value: Time, _: usize, out: &mut Vec<u8>) -> Result<()> {
        write_number(value.bits() >> 4, out)
    }
}

impl Printed for Duration {
    fn write_print(_: &Call<'_>, value: Duration, _: usize, out: &mut Vec<u8>) -> Result<()> {
        write_number(value.0 as u64, out)
    }
}

impl Printed for Decimal {
    fn write_print(_: &Call<'_>, value: &Decimal, _: usize, out: &mut Vec<u8>) -> Result<()> {
        value.write_key(out);
        Ok(())
    }
}

impl Printed for Text {
    fn write_print(call: &Call<'_>, value: &[u8], most: usize, out: &mut Vec<u8>) -> Result<()> {
        call.collation().map(|collation| collation.write_key(value, most, out))
    }
}

impl Printed for Json {
    fn write_print(_: &Call<'_>, value: JsonRef<'_>, most: usize, out: &mut Vec<u8>) -> Result<()> {
        write_document(value.root()?, most, out)
    }
}

/// Numbers count as doubles, since an integer equals the double that is nearest to it.
fn write_document(part: Part<'_>, most: usize, out: &mut Vec<u8>) -> Result<()> {
    let view = part.view()?;
    out.push(view.rank());
    match view {
        View::Null => {}
        View::Bool(value) => out.push(value.into()),
        View::Int(_) | View::Unsigned(_) | View::Real(_) => {
            out.extend_from_slice(&comparable_real(view.as_real().unwrap_or_default()));
        }
        View::Text(bytes) | View::Opaque(_, bytes) => {
            out.extend_from_slice(&bytes[..bytes.len().min(most)]);
        }
        View::Time(time) => write_number(time.bits() >> 4, out)?,
        View::Duration(time, _) => write_number(time.0 as u64, out)?,
        View::Array(items) => {
            for item in items.values() {
                if out.len() >= most {
                    break;
                }
                write_document(item?, most, out)?;
            }
        }
        View::Object(members) => {
            for member in members.members() {
                if out.len() >= most {
                    break;
                }
                let (name, value) = member?;
                out.extend_from_slice(&name[..name.len().min(most)]);
                write_document(value, most, out)?;
            }
        }
    }
    Ok(())
}
