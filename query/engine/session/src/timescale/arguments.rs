//! The values of the arguments of a call. Each is computed by a query, and read from its text.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use meta::View;
use model::{TableSchema, sqlstate};
use sql::ast::{cast_to, select_values};
use sql::fragment::Fragment;
use sql::parser::timescale::table_name;
use sql::statement::Statement;
use sql::statement::timescale::{Call, EACH_ROW, Function};
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::write::aggregates::create_history;

/// The most rows of a listing for which one statement calls a function.
const CALLS_MAX: usize = 100_000;

/// The arguments that were given and are not NULL.
pub struct Arguments(Vec<(&'static str, String)>);

/// Returns the query that computes the arguments of a call, as strings.
pub fn query_of(call: &Call) -> Statement {
    let text = |(_, value): &(_, ast::Expr)| {
        cast_to(ast::Expr::Nested(Box::new(value.clone())), ast::DataType::Text)
    };
    let Some(((EACH_ROW, ast::Expr::Subquery(rows)), own)) = call.arguments.split_last() else {
        return select_values(&call.arguments.iter().map(text).collect::<Vec<_>>());
    };
    let mut rows = rows.clone();
    if let ast::SetExpr::Select(select) = rows.body.as_mut() {
        let named = |one: &(&'static str, ast::Expr)| ast::SelectItem::ExprWithAlias {
            expr: text(one),
            alias: ast::Ident::new(one.0),
        };
        select.projection = own.iter().map(named).collect();
    }
    sql::ast::of_query(rows)
}

impl Arguments {
    /// Computes them for each time that the function is called.
    ///
    /// # Errors
    /// Those of their expressions.
    pub async fn of(
        session: &Arc<Session>,
        call: &Call,
        params: &[ScalarValue],
    ) -> Result<Vec<Self>> {
        let mut batches = planning::query(session, &query_of(call), params).await?;
        let (mut rows, mut all) = (Vec::new(), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            rows.extend((0..batch.num_rows()).map(|at| batch.slice(at, 1)));
            if rows.len() > CALLS_MAX {
                let message = format!("a statement calls {} at most {CALLS_MAX} times", call.name);
                return Err(
                    Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).hint("add a WHERE")
                );
            }
        }
        for row in rows {
            all.push(Self::of_row(session, call, &row).await?);
        }
        Ok(all)
    }

    async fn of_row(session: &Arc<Session>, call: &Call, row: &RecordBatch) -> Result<Self> {
        let mut all = Vec::new();
        for ((name, _), values) in call.arguments.iter().zip(row.columns()) {
            let value = ScalarValue::try_from_array(values, 0)?.cast_to(&DataType::Utf8)?;
            all.extend(value.try_as_str().flatten().map(|text| (*name, text.to_owned())));
        }
        let mut arguments = Self(all);
        if let Some(view) = arguments.view(session) {
            let is_sealed = session.catalog().sealed_of(&view).is_some();
            if call.function == Function::AddRetention
                || (is_sealed && call.function == Function::SetChunkInterval)
            {
                create_history(session, &view).await?;
            }
            arguments.name_history(session, &view);
        }
        Ok(arguments)
    }

    /// Returns the materialized view that the call is about.
    pub fn view(&self, session: &Session) -> Option<Arc<View>> {
        session.view_named(&self.name().ok()?).filter(|view| view.materialized.is_some())
    }

    /// The chunks of a view are those of its history.
    fn name_history(&mut self, session: &Session, view: &View) {
        let catalog = session.catalog();
        let found = catalog.database_by_id(view.database).zip(catalog.history_of(view));
        let Some((database, history)) = found else { return };
        for (_, text) in self.0.iter_mut().filter(|(name, _)| *name == "relation") {
            *text = Fragment::dotted([&database.name, &history.name]).to_string();
        }
    }

    /// Returns an argument, if it was given.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(own, _)| *own == name).map(|(_, text)| text.as_str())
    }

    /// Returns an argument that must be given.
    ///
    /// # Errors
    /// 22004 if it is missing or NULL.
    pub fn required(&self, name: &str) -> Result<&str> {
        let missing = || {
            Error::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!("{name} must be given, and cannot be NULL"),
            )
        };
        self.text(name).ok_or_else(missing)
    }

    /// Returns whether an argument was given as true.
    pub fn is_set(&self, name: &str) -> bool {
        let words = ["t", "true", "y", "yes", "on", "1"];
        self.text(name)
            .is_some_and(|text| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim())))
    }

    /// Returns the name of the relation that the call is about.
    ///
    /// # Errors
    /// A string that is no name.
    pub fn name(&self) -> Result<Vec<String>> {
        table_name(self.required("relation")?)
    }

    /// Returns the table that the call is about.
    ///
    /// # Errors
    /// 42P01 if there is none; 0A000 for a view.
    pub fn table(&self, session: &Session) -> Result<Arc<TableSchema>> {
        let name = self.name()?;
        if session.is_temporary(&name) {
            return Err(Error::unsupported("this function for a temporary table"));
        }
        session.relation_named(&name).ok_or_else(|| match session.view_named(&name) {
            Some(view) => {
                Error::unsupported(format!("this function for the view \"{}\"", view.name)).hint(
                    "only a materialized view that outlives dropped chunks has chunks of its own",
                )
            }
            None => Error::new(
                sqlstate::UNDEFINED_TABLE,
                format!("relation \"{}\" does not exist", name.join(".")),
            ),
        })
    }
}
