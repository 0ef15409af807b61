//! What series, tags and fields there are: SHOW SERIES, TAG VALUES, TAG KEYS, FIELD KEYS.
//!
//! The first two become queries that read the newest row of each series and no other, unless the table has
//! downsampled times.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use model::{ColumnKind, TableSchema, TimeRange};
use sql::ast::of_query;
use sql::fragment::Fragment;
use sql::statement::{SeriesShown, Show, TagKeys};
use sql::visit::visit_mut;
use values::error::{Error, Result};

use crate::output::Output;
use runtime::access::Need;
use session::Session;
use session::planning;

/// A query reads downsampled times if it also groups by this: every step of downsampling divides it.
pub const HISTORY_WINDOW: &str = "date_bin(INTERVAL '365 days', time)";

/// Returns `DISTINCT` and a further key of GROUP BY if a table has downsampled times, and else nothing.
fn for_history(session: &Session, table: &TableSchema) -> [Fragment; 2] {
    let has_history = session.last_downsampled_time(table, TimeRange::ALL).is_some();
    ["DISTINCT", HISTORY_WINDOW]
        .map(|sql| if has_history { Fragment::sql(sql) } else { Fragment::default() })
}

/// Returns the expression that writes a column as line protocol has it in a series' key.
fn escaped(column: &Fragment) -> Fragment {
    column.clause(r"replace(replace(replace(CAST({0} AS TEXT), ',', '\,'), '=', '\='), ' ', '\ ')")
}

/// Puts a condition where the table is read.
struct Where<'a> {
    selection: &'a ast::Expr,
}

impl VisitorMut for Where<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            put_where(select, self.selection);
        }
        ControlFlow::Continue(())
    }
}

fn put_where(select: &mut ast::Select, selection: &ast::Expr) {
    if let [from] = select.from.as_slice()
        && matches!(from.relation, ast::TableFactor::Table { .. })
    {
        select.selection = Some(selection.clone());
    }
}

fn shown_table(
    session: &Session,
    database: Option<&String>,
    table: &[String],
) -> Result<(Arc<meta::Database>, Arc<TableSchema>)> {
    match (database, table) {
        (Some(database), [table]) => session.user_table(&[database.clone(), table.clone()]),
        (Some(_), _) => Err(Error::syntax("write ON database, or database.table")),
        (None, table) => session.user_table(table),
    }
}

/// Runs a query with the conditions put into it as they were parsed: printed they could mean
/// something else.
async fn rows_of(session: &Arc<Session>, sql: &Fragment, shown: &SeriesShown) -> Result<Output> {
    let mut query = sql.query()?;
    if let Some(selection) = &shown.selection {
        let walked = visit_mut(query.as_mut(), &mut Where { selection });
        debug_assert!(walked.is_continue());
    }
    query.order_by.clone_from(&shown.order_by);
    query.limit_clause.clone_from(&shown.limit);
    Ok(Output::Rows(planning::query(session, &of_query(query), &[]).await?))
}

pub(crate) async fn show_series(session: &Arc<Session>, shown: &SeriesShown) -> Result<Output> {
    session.check(Need::See)?;
    let (database, table) = shown_table(session, shown.database.as_ref(), &shown.table)?;
    let tags: Vec<&str> = table.tags().map(|tag| tag.name.as_str()).collect();
    let part = |tag: &&str| {
        let (column, prefix) = (Fragment::name(tag), Fragment::text(&format!(",{tag}=")));
        let parts = [&column, &prefix, &escaped(&column)];
        Fragment::fill("CASE WHEN {0} IS NULL THEN '' ELSE concat({1}, {2}) END", &parts)
    };
    let key = [Fragment::text(&table.name)].into_iter().chain(tags.iter().map(part));
    let [distinct, window] = for_history(session, &table);
    let group = if tags.is_empty() {
        Fragment::fill("{0} HAVING count(*) > 0", &[&window.clause("GROUP BY {0}")])
    } else {
        Fragment::fill("GROUP BY {0}{1}", &[&Fragment::names(&tags), &window.clause(", {0}")])
    };
    let sql = Fragment::fill(
        "SELECT {3} key FROM (SELECT concat({0}) AS key, max(time) FROM {1} {2}) AS series",
        &[
            &Fragment::join(", ", key),
            &planning::measurement::source(&database.name, &table),
            &group,
            &distinct,
        ],
    );
    rows_of(session, &sql, shown).await
}

pub(crate) async fn show_tag_values(
    session: &Arc<Session>,
    shown: &SeriesShown,
    keys: &TagKeys,
) -> Result<Output> {
    session.check(Need::See)?;
    let (database, table) = shown_table(session, shown.database.as_ref(), &shown.table)?;
    let from = planning::measurement::source(&database.name, &table);
    let [distinct, window] = for_history(session, &table);
    let window = window.clause(", {0}");
    let wanted = table.tags().filter(|tag| keys.names.contains(&tag.name) != keys.others);
    let parts: Vec<_> = wanted
        .map(|tag| {
            Fragment::fill(
                "SELECT {3} {0} AS key, CAST({1} AS TEXT) AS value \
                 FROM (SELECT {1}, max(time) FROM {2} GROUP BY {1}{4}) AS t WHERE {1} IS NOT NULL",
                &[
                    &Fragment::text(&tag.name),
                    &Fragment::name(&tag.name),
                    &from,
                    &distinct,
                    &window,
                ],
            )
        })
        .collect();
    let all = if parts.is_empty() {
        Fragment::sql("SELECT ''::text AS key, ''::text AS value WHERE false")
    } else {
        Fragment::join(" UNION ALL ", parts)
    };
    rows_of(session, &all.clause("SELECT key, value FROM ({0}) AS tags"), shown).await
}

/// Lists tags or fields of tables.
pub(crate) fn key_lines(session: &Session, shown: &Show) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let (Show::TagKeys(database, table) | Show::FieldKeys(database, table)) = shown else {
        return Ok(Vec::new());
    };
    let tables = match table {
        Some(table) => vec![shown_table(session, database.as_ref(), table)?.1],
        None => {
            let name = database.clone().unwrap_or_else(|| session.database_name());
            let database = session.user_database(&name)?.id;
            session.catalog().tables(database).cloned().collect()
        }
    };
    let mut lines = Vec::new();
    for table in tables {
        for column in &table.columns {
            let mut line = vec![table.name.clone(), column.name.clone()];
            match (shown, column.kind) {
                (Show::TagKeys(..), ColumnKind::Tag) => {}
                (Show::FieldKeys(..), ColumnKind::Field(value_type)) => {
                    line.push(
                        column
                            .exact_type
                            .as_ref()
                            .map_or_else(|| value_type.sql().to_owned(), |exact| exact.sql()),
                    );
                }
                _ => continue,
            }
            lines.push(line);
        }
    }
    Ok(lines)
}
