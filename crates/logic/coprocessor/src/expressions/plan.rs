//! From the messages of a plan to expressions. All checks of types are here, so that an evaluation
//! finds the columns that it expects.

use std::cell::OnceCell;

use bytes::Bytes;
use prost::Message;

use super::constant::constant;
use super::{BRANCHES_DEPTH, CallNode, DEPTH_MAX, Expression, Node};
use crate::columns::Column;
use crate::context::Context;
use crate::error::{Error, Result, known};
use crate::functions::{self, Function, Run};
use crate::tipb::{self, ExprType, ScalarFuncSig};
use crate::types::{FieldType, Kind, flag, tp};

/// The memory of a column, a constant or a call in an expression, with its type.
const NODE_BYTES: usize = 2 * size_of::<Expression>();

impl Expression {
    /// Reads an expression over rows of these types. Calls whose arguments are still to be read lie
    /// in a list: plans can be deeper than the stack.
    pub fn plan(expr: &tipb::Expr, schema: &[FieldType], context: &Context) -> Result<Self> {
        let mut next = expr.clone();
        let mut open = Vec::<Open>::new();
        loop {
            context.allowance.keep(NODE_BYTES)?;
            context.allowance.spend(NODE_BYTES)?;
            let mut done =
                if known::<ExprType>("type of expression", next.tp)? != ExprType::ScalarFunc {
                    leaf(&next, schema, context)?
                } else if open.len() < DEPTH_MAX {
                    open.push(Open::new(next)?);
                    match open.last().and_then(Open::next_argument) {
                        Some(argument) => {
                            next = read(argument)?;
                            continue;
                        }
                        None => open.pop().expect("it was just put there").finish()?,
                    }
                } else {
                    return Err(too_deep());
                };
            loop {
                let Some(call) = open.last_mut() else { return Ok(done) };
                call.take(done)?;
                if let Some(argument) = call.next_argument() {
                    next = read(argument)?;
                    break;
                }
                done = open.pop().expect("it was just looked at").finish()?;
            }
        }
    }

    /// Reads an argument of an aggregate.
    pub fn plan_bytes(expr: &Bytes, schema: &[FieldType], context: &Context) -> Result<Self> {
        Self::plan(&read(expr)?, schema, context)
    }

    /// Reads a list of them.
    pub fn plan_all(
        exprs: &[tipb::Expr],
        schema: &[FieldType],
        context: &Context,
    ) -> Result<Vec<Self>> {
        exprs.iter().map(|expr| Self::plan(expr, schema, context)).collect()
    }

    /// The same values as another kind of number, as aggregates cast them by themselves.
    pub fn into_number(self, field: &FieldType) -> Result<Self> {
        let signature = match (self.field.kind(), field.kind()) {
            (own, wanted) if own == wanted => return Ok(self),
            (Kind::Int, Kind::Decimal) => ScalarFuncSig::CastIntAsDecimal,
            (Kind::Int, Kind::Real) => ScalarFuncSig::CastIntAsReal,
            (Kind::Decimal, Kind::Real) => ScalarFuncSig::CastDecimalAsReal,
            (Kind::Text, Kind::Real) => ScalarFuncSig::CastStringAsReal,
            (Kind::Time, Kind::Real) => ScalarFuncSig::CastTimeAsReal,
            (Kind::Duration, Kind::Real) => ScalarFuncSig::CastDurationAsReal,
            (Kind::Json, Kind::Real) => ScalarFuncSig::CastJsonAsReal,
            (own, wanted) => {
                return Err(Error::plan(format!("an aggregate makes {wanted:?} of {own:?}")));
            }
        };
        let function = functions::find(signature).expect("all casts are served");
        let call = CallNode::new(signature, function, vec![self], Bytes::new());
        Ok(Self { field: FieldType::new(field.tp), node: Node::Call(Box::new(call)) })
    }

    /// The sides of a chain of the function `name`; itself, if it is another one.
    fn into_sides(self, name: &str) -> Vec<Self> {
        match self.node {
            Node::Call(call) if call.name == name => call.arguments,
            _ => vec![self],
        }
    }

    /// The same expression where a function wants values of this kind.
    fn into_kind(mut self, kind: Kind, name: &str) -> Result<Self> {
        let own = self.field.kind();
        if own == kind {
            return Ok(self);
        }
        if kind == Kind::Text && (self.field.is_named() || self.field.tp == tp::BIT) {
            let field = FieldType { tp: tp::VAR_STRING, ..self.field.clone() };
            return Ok(Self { field, node: Node::Names(Box::new(self)) });
        }
        if let Node::Constant(value) = &mut self.node
            && value.is_null(0)
        {
            *value = Column::new(kind, 1);
            value.push_null();
            return Ok(self);
        }
        Err(Error::plan(format!("{name} takes {kind:?}, the plan gives {own:?}")))
    }
}

/// A column or a constant.
fn leaf(expr: &tipb::Expr, schema: &[FieldType], context: &Context) -> Result<Expression> {
    let mut field = expr.field_type.as_ref().map(FieldType::from).unwrap_or_default();
    if expr.tp() != ExprType::ColumnRef {
        let value = constant(expr, &mut field, context)?;
        return Ok(Expression { field, node: Node::Constant(value) });
    }
    let offset = crate::codec::read_comparable_int(&expr.val);
    let offset = offset.ok_or_else(|| Error::plan("a column reference without an offset"))?;
    let Some(index) = usize::try_from(offset).ok().filter(|index| *index < schema.len()) else {
        let count = schema.len();
        let text = format!("an expression reads column {offset}, but its input has {count}");
        return Err(Error::plan(text));
    };
    let column = &schema[index];
    if expr.field_type.is_none() {
        field = column.clone();
    }
    if field.kind() != column.kind() {
        let text = format!("column {index} has type {}, not {}", column.tp, field.tp);
        return Err(Error::plan(text));
    }
    field.names = column.names.clone();
    Ok(Expression::column(index, field))
}

/// A call whose arguments are being read.
struct Open {
    expr: tipb::Expr,
    signature: ScalarFuncSig,
    function: Function,
    /// The required kind of each argument.
    kinds: Vec<Option<Kind>>,
    arguments: Vec<Expression>,
}

impl Open {
    fn new(expr: tipb::Expr) -> Result<Self> {
        let signature = known::<ScalarFuncSig>("function", expr.sig)?;
        let name = signature.as_str_name();
        let function = functions::find(signature)
            .ok_or_else(|| Error::plan(format!("function {name} ({}) is not served", expr.sig)))?;
        let count = expr.children.len();
        let kinds = function.takes.kinds(count);
        let kinds =
            kinds.ok_or_else(|| Error::plan(format!("{name} does not take {count} arguments")))?;
        Ok(Self { expr, signature, function, kinds, arguments: Vec::with_capacity(count) })
    }

    fn next_argument(&self) -> Option<&Bytes> {
        self.expr.children.get(self.arguments.len())
    }

    fn take(&mut self, argument: Expression) -> Result<()> {
        let argument = match self.kinds[self.arguments.len()] {
            Some(kind) => argument.into_kind(kind, self.signature.as_str_name())?,
            None => argument,
        };
        self.arguments.push(argument);
        Ok(())
    }

    fn finish(self) -> Result<Expression> {
        let Self { expr, signature, function, mut arguments, .. } = self;
        let name = signature.as_str_name();
        let mut field = FieldType::from(&expr.field_type.unwrap_or_default());
        if function.gives != field.kind() {
            if function.gives != Kind::Text || !field.is_named() {
                let gives = function.gives;
                let wants = field.kind();
                let text = format!("{name} gives {gives:?}, the plan wants {wants:?}");
                return Err(Error::plan(text));
            }
            field.tp = tp::VAR_STRING;
            field.flag &= !flag::ENUM_AS_INT;
        }
        if matches!(signature, ScalarFuncSig::LogicalAnd | ScalarFuncSig::LogicalOr) {
            let sides = arguments.into_iter().flat_map(|argument| argument.into_sides(name));
            arguments = sides.collect();
        }
        let call = CallNode::new(signature, function, arguments, expr.val);
        if call.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        Ok(Expression { field, node: Node::Call(Box::new(call)) })
    }
}

impl CallNode {
    fn new(
        signature: ScalarFuncSig,
        function: Function,
        mut arguments: Vec<Expression>,
        metadata: Bytes,
    ) -> Self {
        let has_branches = matches!(function.run, Run::Branches(_));
        // A list evaluates its constants by itself.
        let is_computed = |item: &Expression| item.is_constant() && item.depth() > 0;
        let computes_items =
            matches!(function.run, Run::List(_)) && arguments.iter().skip(1).any(is_computed);
        let own = if has_branches || computes_items { BRANCHES_DEPTH } else { 1 };
        let depth = arguments.iter().map(Expression::depth).max().unwrap_or(0) + own;
        // A function without arguments, as UUID, may give each row another value.
        let is_constant =
            !has_branches && !arguments.is_empty() && arguments.iter().all(Expression::is_constant);
        let mut reads = Vec::new();
        for argument in &mut arguments {
            argument.add_reads(&mut reads);
            if is_constant && let Node::Call(inner) = &mut argument.node {
                inner.value = None;
            }
        }
        reads.sort_unstable();
        reads.dedup();
        Self {
            name: signature.as_str_name(),
            function,
            fields: arguments.iter().map(|argument| argument.field.clone()).collect(),
            arguments,
            metadata,
            reads,
            depth,
            is_constant,
            value: is_constant.then(OnceCell::new),
            list: OnceCell::new(),
        }
    }
}

fn too_deep() -> Error {
    Error::plan(format!("an expression of more than {DEPTH_MAX} levels"))
}

fn read(bytes: &Bytes) -> Result<tipb::Expr> {
    let expr = tipb::Expr::decode(bytes.clone());
    expr.map_err(|cause| Error::plan(format!("an argument is no expression: {cause}")))
}
