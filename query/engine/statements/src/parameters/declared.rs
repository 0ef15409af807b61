//! Gives parameters the types that a client declares, if their values arrive as texts.
//!
//! In PostgreSQL mode, `SELECT to_jsonb($1)` with a `jsonb` becomes `SELECT to_jsonb($1::jsonb)`.
//! A parameter that is cast, assigned or compared with a column gets its type there. It stays
//! bare, so that cached plans and lookups by key still apply. The exceptions are `bpchar` and
//! `inet`, whose casts to other strings change their texts.

use std::cell::LazyCell;
use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, VisitorMut};
use session::Session;
use session::write::bind::describe::describe;
use sql::ast::{array_type, cast_to, quoted};
use sql::statement::Statement;
use sql::visit::visit_mut;
use values::parameter::placeholder;
use values::pg_type as pg;
use values::sql_type::SqlType;
use values::wire_type::WireType;

/// Returns a statement with casts to the types of these OIDs; `None` if it needs none.
pub(crate) fn with_declared_types(
    session: &Session,
    statement: &Statement,
    oids: &[u32],
) -> Option<Statement> {
    let oids = session.is_postgres_mode().then_some(oids)?;
    let declared = |(at, oid): (usize, &u32)| {
        let (name, element_oid) = cast_type(session, oid.cast_signed())?;
        Some((at, name, element_oid))
    };
    let (mut types, targets) =
        (vec![None; oids.len()], LazyCell::new(|| target_types(session, statement)));
    for (at, name, element_oid) in oids.iter().enumerate().filter_map(declared) {
        let is_converted = || match &*targets {
            Some(targets) => targets.iter().any(|(own, base)| *own == at && *base != element_oid),
            None => true,
        };
        let places = match element_oid {
            pg::BPCHAR | pg::INET if is_converted() => Places::All,
            pg::BPCHAR => Places::Operands,
            _ => Places::Untyped,
        };
        types[at] = Some((name, places));
    }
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

/// Returns the position of each parameter that stands alone for a column, with the type of the
/// column or of its elements. `None` if the statement may have further ones.
fn target_types(session: &Session, statement: &Statement) -> Option<Vec<(usize, i32)>> {
    let table = match statement {
        Statement::Query(_) | Statement::Delete(_) => return Some(Vec::new()),
        Statement::Insert(_) | Statement::Update(_) => {
            session::write::table_of(session, statement).ok()?
        }
        _ => return None,
    };
    // A tag must keep naming its series.
    if table.is_plain_series() {
        return Some(Vec::new());
    }
    let targets = describe(&table, statement, &[], true).ok()?.targets;
    Some(targets.iter().map(|(at, column)| (*at, SqlType::of_field(column).base)).collect())
}

/// Returns the name of a type that a parameter is cast to, and the OID of its elements.
fn cast_type(session: &Session, oid: i32) -> Option<(ast::DataType, i32)> {
    let (path, ty) = match WireType::built_in(oid) {
        Some(ty) => {
            let is_read_as_text = match ty.element().oid {
                pg::BPCHAR | pg::UUID | pg::JSON | pg::JSONB | pg::TIME => true,
                pg::BYTEA | pg::INTERVAL => ty.is_array(),
                other => pg::is_always_told(other),
            };
            let name = ty.element().name().filter(|_| is_read_as_text)?;
            (["pg_catalog", name].map(str::to_owned), ty)
        }
        None => session.tenant_type(oid).map(|found| (found.path, found.wire_type))?,
    };
    let element = ast::DataType::Custom(path.map(|part| quoted(&part)).to_vec().into(), Vec::new());
    Some((if ty.is_array() { array_type(element) } else { element }, ty.element().oid))
}

/// The places in which a parameter is cast.
#[derive(Clone, Copy)]
enum Places {
    /// Those that give it no type.
    Untyped,
    /// All but those where it stands alone for a column.
    Operands,
    All,
}

struct ParameterCasts {
    types: Vec<Option<(ast::DataType, Places)>>,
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
        if let Expr::Value(value) = expr
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(Some((ty, places))) =
                placeholder(name).and_then(|number| self.types.get(number - 1))
            && matches!(
                (*places, self.needs_cast.as_slice()),
                (Places::All, _) | (Places::Operands, [.., _, _]) | (_, [.., true, _])
            )
        {
            *expr = cast_to(expr.clone(), ty.clone());
        }
        self.leave()
    }
}
