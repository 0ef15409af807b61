//! Writes out the literal times and dates of a stored query or expression, so that the zone, the date style and the
//! clock of its reader do not change what they mean.

use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;

use analyzer::{Parameters, Reading};
use bytes::BytesMut;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use model::TableSchema;
use model::ordinary::ColumnType;
use model::sqlstate::STATEMENT_TOO_COMPLEX;
use sql::ast::{bare, cast_to, literal_text, of_query, quoted, select_from_all, select_values};
use sql::marks::{read_marked, split_mark, written_marked};
use sql::statement::Statement;
use sql::statement::ordinary::Ddl;
use sql::statement::routines::read_type;
use sql::stored_expressions::{Stored, stored_expressions};
use sql::visit::{SyntaxNode, visit_mut};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::state::Session;

/// How often a query may repeat a subquery or a key that has such a literal.
const REPETITIONS_MAX: usize = 100;

/// Replaces each such literal by its ISO form.
///
/// # Errors
/// What is wrong with the query.
pub async fn fix_times(session: &Session, query: &mut ast::Query) -> Result<()> {
    fix(session, query, Rewritten::All, |query| of_query(Box::new(query))).await
}

/// Does the same in the checks, indexes, generated columns and defaults that a statement gives to
/// `table`. The session must see that table as it will be.
pub async fn fix_times_of_table(
    session: &Session,
    ddl: &mut Ddl,
    table: &TableSchema,
) -> Result<()> {
    let catalog = session.catalog();
    let (Some(database), Some(definition)) =
        (catalog.database_by_id(table.database), table.as_defined())
    else {
        return Ok(());
    };
    let rewritten =
        if matches!(ddl, Ddl::CreateIndex(_)) { Rewritten::UnlessIso } else { Rewritten::All };
    let of_row = |item| {
        let from = sql::ast::table(vec![quoted(&database.name), quoted(&table.name)].into());
        select_from_all(vec![from], None, vec![ast::SelectItem::UnnamedExpr(item)])
    };
    let time_type = |column: &str| {
        use ColumnType::{Date, Timestamp, TimestampTz};
        let own = definition.column(column).map(|(_, column)| column.column_type.narrow());
        let time = own.filter(|own| matches!(own, Date | Timestamp | TimestampTz));
        time.map(|time| read_type(&time.sql())).transpose()
    };
    for stored in stored_expressions(ddl) {
        match stored {
            Stored::OfRow(expression) => fix(session, expression, rewritten, of_row).await?,
            Stored::Generated { column, expression } => {
                let is_literal = literal_text(bare(split_mark(expression).1)).is_some();
                let ty = time_type(column)?.filter(|_| is_literal);
                let query = |value| match &ty {
                    Some(ty) => of_row(cast_to(value, ty.clone())),
                    None => of_row(value),
                };
                fix(session, expression, rewritten, query).await?;
            }
            Stored::Default { column, text } => {
                let Some(ty) = time_type(column)? else { continue };
                let mut expression = read_marked(text)?;
                let query = |default| select_values(&[cast_to(default, ty.clone())]);
                fix(session, &mut expression, rewritten, query).await?;
                *text = written_marked(&expression)?;
            }
        }
    }
    Ok(())
}

/// Which literals get another text.
#[derive(Clone, Copy, PartialEq)]
enum Rewritten {
    All,
    /// ON CONFLICT finds an index by its text, and an index has no time that depends on the zone.
    UnlessIso,
}

/// Rewrites the literals of `node` as they are read within `query`. The analyzer reads only the first of several
/// equal subqueries or keys, so each of these takes a pass.
async fn fix<Node: SyntaxNode + Clone + PartialEq>(
    session: &Session,
    node: &mut Node,
    rewritten: Rewritten,
    query: impl Fn(Node) -> Statement,
) -> Result<()> {
    // One state, so that `'now'` is one time.
    let state = session.state()?;
    for _ in 0..=REPETITIONS_MAX {
        let before = node.clone();
        let Statement::Query(statement) = query(before.clone()) else { return Ok(()) };
        let analyzed = session.analyze(&state, &statement, Parameters::Types(&[])).await?;
        let mut writer = Writer::new(analyzed.readings, rewritten)?;
        let ControlFlow::Continue(()) = visit_mut(node, &mut writer);
        if *node == before {
            return Ok(());
        }
    }
    let message = format!(
        "a query repeats an expression with a literal time more than {REPETITIONS_MAX} times"
    );
    Err(Error::new(STATEMENT_TOO_COMPLEX, message).hint("compute it once, in WITH"))
}

fn begins_with_iso_date(text: &str) -> bool {
    let text = text.trim_start_matches(['{', '"']);
    let shape = text.bytes().take(10).map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    shape.eq(*b"0000-00-00")
}

fn iso_text(time: &ScalarValue) -> Result<String> {
    let mut text = BytesMut::new();
    values::text::typed_column(&time.to_array()?, &Zone::default())?.put_text(0, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// The new text of each literal, by its place and its old text. One that is read in several ways has none.
struct Writer(HashMap<(Location, String), Option<String>>);

impl Writer {
    fn new(readings: Vec<Reading>, rewritten: Rewritten) -> Result<Self> {
        let mut texts = HashMap::new();
        for Reading { start, text, time } in readings {
            let time = time.filter(|_| rewritten == Rewritten::All || !begins_with_iso_date(&text));
            let new = time.as_ref().map(iso_text).transpose()?;
            let known = texts.entry((start, text)).or_insert_with(|| new.clone());
            if *known != new {
                *known = None;
            }
        }
        Ok(Self(texts))
    }
}

impl ast::VisitorMut for Writer {
    type Break = Infallible;

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Infallible> {
        if let ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. }) =
            expr
            && let Some(old) = value.value.clone().into_string()
            && let Some(Some(new)) = self.0.get(&(value.span.start, old))
        {
            value.value = ast::Value::SingleQuotedString(new.clone());
        }
        ControlFlow::Continue(())
    }
}
