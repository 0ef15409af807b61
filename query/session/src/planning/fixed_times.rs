//! Writes out the literal times and dates of a stored query or expression, so that the zone, the date style and the
//! clock of its reader do not change what they mean.

use std::ops::ControlFlow;

use analyzer::{LiteralTime, Parameters};
use bytes::BytesMut;
use datafusion::sql::sqlparser::ast;
use model::TableSchema;
use model::ordinary::ColumnType;
use sql::ast::{cast_to, of_query, quoted, select_from_all, select_values};
use sql::statement::Statement;
use sql::statement::ordinary::Ddl;
use sql::statement::routines::read_type;
use sql::stored_expressions::{Stored, stored_expressions};
use sql::visit::visit_mut;
use sql::written::{read_expression, written_expression};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::state::Session;

/// Replaces each such literal by its ISO form.
///
/// # Errors
/// What is wrong with the query.
pub async fn fix_times(session: &Session, query: &mut ast::Query) -> Result<()> {
    Writer::of(session, of_query(Box::new(query.clone()))).await?.rewrite(query)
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
        (catalog.database_by_id(table.database), table.definition())
    else {
        return Ok(());
    };
    for stored in stored_expressions(ddl) {
        match stored {
            Stored::OfRow(expression) => {
                let from =
                    sql::ast::table(vec![quoted(&database.name), quoted(&table.name)].into());
                let item = ast::SelectItem::UnnamedExpr(expression.clone());
                Writer::of(session, select_from_all(vec![from], None, vec![item]))
                    .await?
                    .rewrite(expression)?;
            }
            Stored::Default { column, text } => {
                let Some((_, column)) = definition.column(column) else { continue };
                let own = column.column_type.narrow();
                if matches!(own, ColumnType::Date | ColumnType::Timestamp | ColumnType::TimestampTz)
                {
                    let mut expression = read_expression(text)?;
                    let assigned = cast_to(expression.clone(), read_type(&own.sql())?);
                    Writer::of(session, select_values(&[assigned]))
                        .await?
                        .rewrite(&mut expression)?;
                    *text = written_expression(&expression)?;
                }
            }
        }
    }
    Ok(())
}

struct Writer(Vec<LiteralTime>);

impl Writer {
    async fn of(session: &Session, query: Statement) -> Result<Self> {
        let Statement::Query(query) = query else { return Ok(Self(Vec::new())) };
        let (state, dialect) = (session.state()?, session.dialect());
        Ok(Self(session.analyze(&state, &query, dialect, Parameters::Types(&[])).await?.times))
    }

    fn rewrite(mut self, node: &mut impl ast::VisitMut) -> Result<()> {
        visit_mut(node, &mut self).break_value().map_or(Ok(()), Err)
    }

    fn write(&self, literal: &mut ast::ValueWithSpan) -> Result<()> {
        let is_meant = |time: &&LiteralTime| {
            time.start == literal.span.start
                && literal.value.clone().into_string().as_ref() == Some(&time.text)
        };
        if let Some(time) = self.0.iter().rfind(is_meant) {
            let mut text = BytesMut::new();
            values::text::typed_column(&time.value.to_array()?, &Zone::default())?
                .put_text(0, &mut text)?;
            literal.value =
                ast::Value::SingleQuotedString(String::from_utf8_lossy(&text).into_owned());
        }
        Ok(())
    }
}

impl ast::VisitorMut for Writer {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        if let ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. }) =
            expr
            && let Err(error) = self.write(value)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    }
}
