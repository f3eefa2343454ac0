//! IF, CASE, IFNULL and COALESCE. They evaluate a branch only for the rows that take it: an error
//! in a branch that is not taken is none.

use super::shape::{Call, Function, Takes, branches};
use crate::columns::Column;
use crate::error::Result;
use crate::functions::Branches;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::IfInt => if_else(Kind::Int),
        Sig::IfReal => if_else(Kind::Real),
        Sig::IfDecimal => if_else(Kind::Decimal),
        Sig::IfString => if_else(Kind::Text),
        Sig::IfTime => if_else(Kind::Time),
        Sig::IfDuration => if_else(Kind::Duration),
        Sig::IfJson => if_else(Kind::Json),
        Sig::IfVectorFloat32 => if_else(Kind::Vector),
        Sig::CaseWhenInt => case(Kind::Int),
        Sig::CaseWhenReal => case(Kind::Real),
        Sig::CaseWhenDecimal => case(Kind::Decimal),
        Sig::CaseWhenString => case(Kind::Text),
        Sig::CaseWhenTime => case(Kind::Time),
        Sig::CaseWhenDuration => case(Kind::Duration),
        Sig::CaseWhenJson => case(Kind::Json),
        Sig::CaseWhenVectorFloat32 => case(Kind::Vector),
        Sig::IfNullInt | Sig::CoalesceInt => coalesce(Kind::Int),
        Sig::IfNullReal | Sig::CoalesceReal => coalesce(Kind::Real),
        Sig::IfNullDecimal | Sig::CoalesceDecimal => coalesce(Kind::Decimal),
        Sig::IfNullString | Sig::CoalesceString => coalesce(Kind::Text),
        Sig::IfNullTime | Sig::CoalesceTime => coalesce(Kind::Time),
        Sig::IfNullDuration | Sig::CoalesceDuration => coalesce(Kind::Duration),
        Sig::IfNullJson | Sig::CoalesceJson => coalesce(Kind::Json),
        Sig::IfNullVectorFloat32 | Sig::CoalesceVectorFloat32 => coalesce(Kind::Vector),
        _ => return None,
    })
}

fn if_else(kind: Kind) -> Function {
    branches(Takes::these([Kind::Int, kind, kind]), kind, choose)
}

fn case(kind: Kind) -> Function {
    let pair = [Kind::Int, kind];
    branches(Takes::these(pair).and_more(pair).or_last(kind), kind, choose)
}

fn coalesce(kind: Kind) -> Function {
    branches(Takes::these([kind]).and_more([kind]), kind, first_value)
}

/// Conditions and values in pairs, then the value for all other rows, if there is one. A condition
/// that is NULL is false.
fn choose(call: &Call<'_>, branches: &Branches<'_>) -> Result<Column> {
    let mut chosen = Chosen::new(branches.rows());
    let mut open: Vec<u32> = (0..branches.rows() as u32).collect();
    let pairs = branches.len() / 2;
    for pair in 0..pairs {
        if open.is_empty() {
            break;
        }
        let condition = branches.evaluate(pair * 2, &open)?;
        let is_true = |i: &usize| condition.get::<i64>(*i).is_some_and(|value| value != 0);
        let (taken, left): (Vec<_>, Vec<_>) = (0..open.len()).partition(is_true);
        let rows: Vec<u32> = taken.into_iter().map(|i| open[i]).collect();
        chosen.take(branches, pair * 2 + 1, &rows)?;
        open = left.into_iter().map(|i| open[i]).collect();
    }
    if branches.len() % 2 == 1 {
        chosen.take(branches, pairs * 2, &open)?;
    }
    Ok(chosen.into_column(call.result.kind()))
}

/// The first value that is not NULL.
fn first_value(call: &Call<'_>, branches: &Branches<'_>) -> Result<Column> {
    let mut chosen = Chosen::new(branches.rows());
    let mut open: Vec<u32> = (0..branches.rows() as u32).collect();
    for argument in 0..branches.len() {
        if open.is_empty() {
            break;
        }
        let nulls = chosen.take(branches, argument, &open)?;
        open = nulls;
    }
    Ok(chosen.into_column(call.result.kind()))
}

/// The values of branches, and which of them each row takes.
struct Chosen {
    columns: Vec<Column>,
    /// Column and row in it.
    places: Vec<Option<(usize, usize)>>,
}

impl Chosen {
    fn new(rows: usize) -> Self {
        Self { columns: Vec::new(), places: vec![None; rows] }
    }

    /// Assigns the values of a branch to `rows`. Returns the rows where the branch is NULL.
    fn take(&mut self, branches: &Branches<'_>, branch: usize, rows: &[u32]) -> Result<Vec<u32>> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let values = branches.evaluate(branch, rows)?;
        let mut nulls = Vec::new();
        for (i, row) in rows.iter().enumerate() {
            if values.is_null(i) {
                nulls.push(*row);
            } else {
                self.places[*row as usize] = Some((self.columns.len(), i));
            }
        }
        self.columns.push(values);
        Ok(nulls)
    }

    fn into_column(self, kind: Kind) -> Column {
        let mut result = Column::new(kind, self.places.len());
        for place in self.places {
            match place {
                Some((column, row)) => result.push_from(&self.columns[column], row),
                None => result.push_null(),
            }
        }
        result
    }
}
