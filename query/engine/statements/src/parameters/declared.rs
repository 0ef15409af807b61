//! Gives parameters the types that a client declares, if their values arrive as texts.
//!
//! `SELECT to_jsonb($1)` with a `jsonb` becomes `SELECT to_jsonb($1::jsonb)`.
//! A parameter that is cast, assigned or compared with a column gets its type there. It stays
//! bare, so that cached plans and lookups by key still apply. The exceptions are the types
//! whose casts to strings change their texts, such as `inet`, and a string beside a `citext`.

use std::cell::LazyCell;
use std::ops::ControlFlow;

use analyzer::Places;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, VisitorMut};
use model::extension_type::ExtensionType;
use model::ordinary::OrdinaryColumn;
use session::Session;
use session::write::bind::describe::describe;
use sql::ast::{array_type, cast_to, quoted};
use sql::statement::Statement;
use sql::visit::{any_relation, change_expressions, visit_mut};
use values::error::Result;
use values::parameter::placeholder;
use values::pg_type as pg;
use values::sql_type::SqlType;
use values::wire_type::WireType;

use super::places::survey;

/// The OID of the type `void`.
const VOID: u32 = 2278;

/// Casts the declared strings that are compared with a `citext`, so that their case counts. In
/// other places a write reads a string as the type of its place, on which programs rely.
pub(crate) async fn cast_beside_citext(
    session: &Session,
    statement: &mut Statement,
    oids: &[u32],
) -> Result<()> {
    let text_type = |at: usize| match oids.get(at)?.cast_signed() {
        pg::TEXT | pg::VARCHAR => Some(ast::DataType::Text),
        pg::TEXT_ARRAY | pg::VARCHAR_ARRAY => Some(array_type(ast::DataType::Text)),
        _ => None,
    };
    if (0..oids.len()).all(|at| text_type(at).is_none()) || !may_read_citext(session, statement) {
        return Ok(());
    }
    let mut places = Places::find(&*statement);
    places.request(|at| text_type(at).is_some());
    let places = survey(session, statement, places).await?;
    change_expressions(statement, &mut |expr| {
        let place = places.get(expr).filter(|place| place.is_beside_citext);
        if let Some(ty) = place.and_then(|place| text_type(place.parameter)) {
            *expr = cast_to(expr.clone(), ty);
        }
    });
    Ok(())
}

/// Removes the parameters of type `void` from the arguments of calls, as PostgreSQL does. JDBC
/// sends one for the result and for each OUT argument: `{? = call f(?)}` becomes `f($1, $2)`.
pub(crate) fn remove_void_arguments(statement: &mut Statement, oids: &[u32]) {
    if oids.contains(&VOID) {
        let walked = visit_mut(statement, &mut VoidArguments(oids));
        debug_assert!(walked.is_continue());
    }
}

struct VoidArguments<'a>(&'a [u32]);

impl VoidArguments<'_> {
    fn remove_from(&self, arguments: &mut Vec<ast::FunctionArg>) -> ControlFlow<()> {
        arguments.retain(|argument| {
            let Some(Expr::Value(value)) = sql::ast::plain(argument) else { return true };
            let ast::Value::Placeholder(name) = &value.value else { return true };
            placeholder(name).and_then(|number| self.0.get(number - 1)) != Some(&VOID)
        });
        ControlFlow::Continue(())
    }
}

impl VisitorMut for VoidArguments<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table { args: Some(list), .. } => self.remove_from(&mut list.args),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(ast::Function { args: ast::FunctionArguments::List(list), .. }) => {
                self.remove_from(&mut list.args)
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Spares most statements the analysis. A query casts its scalar strings anyway.
fn may_read_citext(session: &Session, statement: &Statement) -> bool {
    let counts_views = !matches!(statement, Statement::Query(_));
    let is_citext = |column: &OrdinaryColumn| {
        column.column_type.extension_type() == Some(ExtensionType::Citext)
    };
    any_relation(statement, &|name| match session.relation_named(name) {
        Some(table) => table.definition().is_some_and(|own| own.columns.iter().any(is_citext)),
        None => counts_views && session.view_named(name).is_some(),
    })
}

/// Returns a statement with casts to the types of these OIDs; `None` if it needs none.
pub(crate) fn with_declared_types(
    session: &Session,
    statement: &Statement,
    oids: &[u32],
) -> Option<Statement> {
    let declared = |(at, oid): (usize, &u32)| {
        let (name, element_oid) = cast_type(session, oid.cast_signed())?;
        Some((at, name, element_oid))
    };
    let (mut types, targets) =
        (vec![None; oids.len()], LazyCell::new(|| target_types(session, statement)));
    for (at, name, element_oid) in oids.iter().enumerate().filter_map(declared) {
        let may_become = |is_target: &dyn Fn(i32) -> bool| match &*targets {
            Some(targets) => targets.iter().any(|(own, base)| *own == at && is_target(*base)),
            None => true,
        };
        let is_string =
            |base| matches!(base, pg::TEXT | pg::VARCHAR | pg::BPCHAR | pg::CITEXT | pg::JSON);
        let places = match element_oid {
            pg::BPCHAR | pg::INET if may_become(&|base| base != element_oid) => CastScope::All,
            pg::JSONB if may_become(&is_string) => CastScope::All,
            pg::BPCHAR | pg::BIT | pg::VARBIT => CastScope::Operands,
            _ => CastScope::Untyped,
        };
        types[at] = Some((name, places));
    }
    let mut statement = types.iter().any(Option::is_some).then(|| statement.clone())?;
    let mut casts = ParameterCasts { types, needs_cast: Vec::new() };
    visit_mut(&mut statement, &mut casts).is_continue().then_some(statement)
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
    let targets = describe(&table, statement, &[]).ok()?.targets;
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
enum CastScope {
    /// Those that give it no type.
    Untyped,
    /// All but those where it stands alone for a column.
    Operands,
    All,
}

struct ParameterCasts {
    types: Vec<Option<(ast::DataType, CastScope)>>,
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
            // A string would get the client's spelling of the value, unchecked.
            Expr::Cast { data_type, .. } => matches!(
                data_type,
                ast::DataType::Text
                    | ast::DataType::Varchar(_)
                    | ast::DataType::CharacterVarying(_)
            ),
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
                (CastScope::All, _) | (CastScope::Operands, [.., _, _]) | (_, [.., true, _])
            )
        {
            *expr = cast_to(expr.clone(), ty.clone());
        }
        self.leave()
    }
}
