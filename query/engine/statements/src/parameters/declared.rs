//! Gives parameters the types that a client declares, if their values arrive as texts.
//!
//! In PostgreSQL mode, `SELECT to_jsonb($1)` with a `jsonb` becomes `SELECT to_jsonb($1::jsonb)`.
//! A parameter that is cast, assigned or compared with a column gets its type there. It stays
//! bare, so that cached plans and lookups by key still apply.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, VisitorMut};
use session::Session;
use sql::ast::{array_type, cast_to, quoted};
use sql::statement::Statement;
use sql::visit::visit_mut;
use values::parameter::placeholder;
use values::pg_type as pg;
use values::wire_type::WireType;

/// Returns a statement with casts to the types of these OIDs; `None` if it needs none.
pub(crate) fn with_declared_types(
    session: &Session,
    statement: &Statement,
    oids: &[u32],
) -> Option<Statement> {
    let oids = session.is_postgres_mode().then_some(oids)?;
    let types: Vec<_> = oids.iter().map(|oid| cast_type(session, oid.cast_signed())).collect();
    let mut statement = types.iter().any(Option::is_some).then(|| statement.clone())?;
    let mut casts = ParameterCasts { types, needs_cast: Vec::new() };
    let walked = match &mut statement {
        Statement::Query(query) => {
            let DfStatement::Statement(query) = query.as_mut() else { return None };
            visit_mut(query.as_mut(), &mut casts)
        }
        Statement::Compound(query) => visit_mut(query.as_mut(), &mut casts),
        Statement::Insert(insert) => visit_mut(insert.as_mut(), &mut casts),
        Statement::Update(update) => visit_mut(update.as_mut(), &mut casts),
        Statement::Delete(delete) => visit_mut(delete.as_mut(), &mut casts),
        _ => return None,
    };
    walked.is_continue().then_some(statement)
}

fn cast_type(session: &Session, oid: i32) -> Option<ast::DataType> {
    let (path, ty) = match WireType::built_in(oid) {
        Some(ty) => {
            let is_read_as_text = match ty.element().oid {
                pg::UUID | pg::JSON | pg::JSONB | pg::TIME => true,
                pg::BYTEA | pg::INTERVAL => ty.is_array(),
                other => pg::is_always_told(other),
            };
            let name = ty.element().name().filter(|_| is_read_as_text)?;
            (["pg_catalog", name].map(str::to_owned), ty)
        }
        None => session.tenant_type(oid).map(|found| (found.path, found.wire_type))?,
    };
    let element = ast::DataType::Custom(path.map(|part| quoted(&part)).to_vec().into(), Vec::new());
    Some(if ty.is_array() { array_type(element) } else { element })
}

struct ParameterCasts {
    types: Vec<Option<ast::DataType>>,
    /// For each node around the current one, whether its operands must bring their own types.
    needs_cast: Vec<bool>,
}

impl ParameterCasts {
    fn enter(&mut self, needs_cast: bool) -> ControlFlow<()> {
        self.needs_cast.push(needs_cast);
        ControlFlow::Continue(())
    }

    fn leave(&mut self) -> ControlFlow<()> {
        self.needs_cast.pop();
        ControlFlow::Continue(())
    }
}

impl VisitorMut for ParameterCasts {
    type Break = ();

    fn pre_visit_select(&mut self, _: &mut ast::Select) -> ControlFlow<()> {
        self.enter(true)
    }

    fn post_visit_select(&mut self, _: &mut ast::Select) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_table_factor(&mut self, _: &mut ast::TableFactor) -> ControlFlow<()> {
        self.enter(true)
    }

    fn post_visit_table_factor(&mut self, _: &mut ast::TableFactor) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.enter(match expr {
            Expr::Nested(_) => self.needs_cast.last() == Some(&true),
            Expr::Cast { .. } => false,
            Expr::BinaryOp { left, op: BinaryOperator::Eq, .. }
            | Expr::AnyOp { left, .. }
            | Expr::AllOp { left, .. }
            | Expr::InList { expr: left, .. } => {
                !matches!(**left, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            }
            _ => true,
        })
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let [.., true, _] = self.needs_cast[..]
            && let Expr::Value(value) = expr
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(Some(ty)) = placeholder(name).and_then(|number| self.types.get(number - 1))
        {
            *expr = cast_to(expr.clone(), ty.clone());
        }
        self.leave()
    }
}
