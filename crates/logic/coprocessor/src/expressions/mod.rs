//! Expressions: from a plan to a tree, from a batch of rows to a column.

mod constant;
mod evaluate;
mod plan;
mod slices;

pub use crate::functions::{Branches, Operand};

use std::cell::OnceCell;

use bytes::Bytes;

use crate::columns::Column;
use crate::functions::{Function, Rows};
use crate::types::FieldType;

/// Levels of an expression. Threads have two mebibytes of stack.
const DEPTH_MAX: usize = 1000;

/// A function that evaluates its arguments by itself takes the stack of so many levels. A chain of
/// AND or OR is one level.
const BRANCHES_DEPTH: usize = 3;

/// An expression over the columns of an executor.
#[derive(Debug)]
pub struct Expression {
    /// The type of its values.
    pub field: FieldType,
    node: Node,
}

#[derive(Debug)]
enum Node {
    /// The same value in each row: a column of one row.
    Constant(Column),
    /// A column of the rows.
    Column(usize),
    /// The names of an ENUM or a SET.
    Names(Box<Expression>),
    /// A function.
    Call(Box<CallNode>),
}

#[derive(Debug)]
struct CallNode {
    name: &'static str,
    function: Function,
    arguments: Vec<Expression>,
    fields: Vec<FieldType>,
    /// Extra parameters that the plan passes to some functions.
    metadata: Bytes,
    /// The columns read by the call, including nested calls.
    reads: Vec<usize>,
    /// The depth of the expression tree.
    depth: usize,
    /// Whether all rows have the same value.
    is_constant: bool,
    /// The value of a constant call, once it was evaluated without a warning. `None` in a call
    /// whose caller is constant too: only the outermost value is needed again.
    value: Option<OnceCell<Column>>,
    /// For a function of a list.
    list: OnceCell<List>,
}

/// A function of a list that has taken its constants.
struct List {
    run: Rows,
    /// The arguments that each row still brings.
    arguments: Vec<usize>,
}

impl std::fmt::Debug for List {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("List").field("arguments", &self.arguments).finish_non_exhaustive()
    }
}

impl Expression {
    /// A column of the rows.
    pub fn column(index: usize, field: FieldType) -> Self {
        Self { field, node: Node::Column(index) }
    }

    /// The column index, if the expression is a plain column reference.
    pub fn as_column(&self) -> Option<usize> {
        if let Node::Column(index) = self.node { Some(index) } else { None }
    }

    /// The value, if the expression is a constant.
    pub fn as_constant(&self) -> Option<&Column> {
        if let Node::Constant(value) = &self.node { Some(value) } else { None }
    }

    /// Whether all rows have the same value, in every batch.
    fn is_constant(&self) -> bool {
        match &self.node {
            Node::Constant(_) => true,
            Node::Column(_) => false,
            Node::Names(inner) => inner.is_constant(),
            Node::Call(call) => call.is_constant,
        }
    }

    /// How many levels it has.
    fn depth(&self) -> usize {
        match &self.node {
            Node::Constant(_) | Node::Column(_) => 0,
            Node::Names(inner) => inner.depth() + 1,
            Node::Call(call) => call.depth,
        }
    }

    /// Adds the columns that the expression reads to `reads`.
    fn add_reads(&self, reads: &mut Vec<usize>) {
        match &self.node {
            Node::Constant(_) => {}
            Node::Column(index) => reads.push(*index),
            Node::Names(inner) => inner.add_reads(reads),
            Node::Call(call) => reads.extend_from_slice(&call.reads),
        }
    }
}
