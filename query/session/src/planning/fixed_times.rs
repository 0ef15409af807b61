//! Writes out the literal times and dates of a stored query, so that the zone, the date style and the clock of its
//! reader do not change what they mean.

use std::ops::ControlFlow;

use analyzer::{LiteralTime, Parameters};
use bytes::BytesMut;
use datafusion::sql::sqlparser::ast;
use sql::statement::Statement;
use sql::visit::visit_mut;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::state::Session;

/// Replaces each such literal by its ISO form.
///
/// # Errors
/// What is wrong with the query.
pub async fn fix_times(session: &Session, query: &mut ast::Query) -> Result<()> {
    let Statement::Query(statement) = sql::ast::of_query(Box::new(query.clone())) else {
        return Ok(());
    };
    let state = session.state()?;
    let analyzed =
        session.analyze(&state, &statement, session.dialect(), Parameters::Types(&[])).await?;
    visit_mut(query, &mut Writer(analyzed.times)).break_value().map_or(Ok(()), Err)
}

struct Writer(Vec<LiteralTime>);

impl Writer {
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
