//! Rewrites what only queries of pg_catalog use: system columns, and its functions that return several columns.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use values::error::{Error, Result};

use crate::ast::{parts, quoted};
use crate::column_names::column_name;
use crate::desugar::{derived, function, text};
use crate::dialect::DIALECT;
use crate::parser::fold;
use crate::visit::visit_mut;

/// The schema that describes the others.
pub const PG_CATALOG: &str = "pg_catalog";

/// Columns of the catalog that hold transaction ids.
const TRANSACTION_IDS: [&str; 6] =
    ["xmin", "transactionid", "relfrozenxid", "datfrozenxid", "backend_xid", "backend_xmin"];

/// Columns of the catalog that hold the names of objects.
const NAMES: [&str; 8] =
    ["attname", "conname", "enumlabel", "nspname", "proname", "relname", "rolname", "typname"];

/// Functions in FROM with several columns, as queries. `$1` is the argument.
const ROW_FUNCTIONS: [(&str, &str); 5] = [
    (
        // No table has partitions, so it has no rows.
        "pg_partition_tree",
        "SELECT inhrelid::regclass AS relid, inhparent::regclass AS parentrelid, true AS isleaf, 1 AS level
         FROM pg_catalog.pg_inherits AS __parts WHERE __parts.inhparent = ($1)::regclass",
    ),
    (
        // The tokens of the only row of `pg_ts_parser`.
        "ts_token_type",
        "SELECT * FROM (VALUES
           (1, 'asciiword', 'Word, all ASCII'), (2, 'word', 'Word, all letters'),
           (3, 'numword', 'Word, letters and digits'), (4, 'email', 'Email address'),
           (5, 'url', 'URL'), (6, 'host', 'Host'),
           (7, 'sfloat', 'Scientific notation'), (8, 'version', 'Version number'),
           (9, 'hword_numpart', 'Hyphenated word part, letters and digits'), (10, 'hword_part', 'Hyphenated word part, all letters'),
           (11, 'hword_asciipart', 'Hyphenated word part, all ASCII'), (12, 'blank', 'Space symbols'),
           (13, 'tag', 'XML tag'), (14, 'protocol', 'Protocol head'),
           (15, 'numhword', 'Hyphenated word, letters and digits'), (16, 'asciihword', 'Hyphenated word, all ASCII'),
           (17, 'hword', 'Hyphenated word, all letters'), (18, 'url_path', 'URL path'),
           (19, 'file', 'File or path name'), (20, 'float', 'Decimal notation'),
           (21, 'int', 'Signed integer'), (22, 'uint', 'Unsigned integer'),
           (23, 'entity', 'XML entity')
         ) AS __tokens (tokid, alias, description) WHERE $1 = 3722",
    ),
    (
        "pg_options_to_table",
        "SELECT split_part(o, '=', 1) AS option_name,
           CASE WHEN strpos(o, '=') > 0 THEN substr(o, strpos(o, '=') + 1) END AS option_value
         FROM (SELECT unnest($1) AS o) AS __options",
    ),
    (
        "aclexplode",
        "SELECT e['grantor']::oid AS grantor, e['grantee']::oid AS grantee, e['privilege_type'] AS privilege_type,
           e['is_grantable'] AS is_grantable FROM (SELECT aclexplode($1) AS e) AS __acl",
    ),
    (
        "_pg_expandarray",
        "SELECT e['x'] AS x, e['n'] AS n FROM (SELECT _pg_expandarray($1) AS e) AS __elements",
    ),
];

/// `aclexplode` in a select list: its rows as texts, and such a text as a record.
const ACL_ROWS: &str = "unnest(__privileges(array_to_string($1, ',')))";
const ACL_RECORD: &str =
    "named_struct('grantor', split_part($1, ' ', 1)::int, 'grantee', split_part($1, ' ', 2)::int,
    'privilege_type', split_part($1, ' ', 3), 'is_grantable', false)";

/// Rewrites a statement.
///
/// # Errors
/// 0A000 for nested calls of `aclexplode`.
pub fn rewrite(statement: &mut ast::Statement) -> Result<()> {
    if let ast::Statement::Query(query) = statement {
        order_columns(query);
    }
    visit_mut(statement, &mut CatalogQuery::default()).break_value().map_or(Ok(()), Err)
}

/// Orders a list of columns that has no ORDER BY. PostgreSQL reads `pg_attribute` by its index, and ADBC relies on that.
fn order_columns(query: &mut ast::Query) {
    const KEY: [&str; 2] = ["attrelid", "attnum"];
    let Some(select) = query.body.as_select() else { return };
    let is_name = |item: &ast::SelectItem| matches!(item, ast::SelectItem::UnnamedExpr(expr) if column(expr).is_some_and(|(_, name)| name.value == "attname"));
    let is_plain = query.order_by.is_none()
        && query.with.is_none()
        && select.distinct.is_none()
        && matches!(&select.group_by, ast::GroupByExpr::Expressions(by, _) if by.is_empty());
    // The planner cannot sort by a column if a computed one has its name.
    let hides_key = |item: &ast::SelectItem| match item {
        ast::SelectItem::UnnamedExpr(
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_),
        ) => false,
        ast::SelectItem::UnnamedExpr(expr) => KEY.contains(&column_name(expr).as_str()),
        ast::SelectItem::ExprWithAlias { alias, .. } => KEY.contains(&fold(alias).as_str()),
        _ => false,
    };
    if !is_plain
        || select.projection.iter().any(hides_key)
        || !select.projection.iter().any(is_name)
    {
        return;
    }
    let is_it = |source: &Source| source.system_table.as_deref() == Some("pg_attribute");
    let Some(source) = sources(&select.from).into_iter().next().filter(is_it) else { return };
    let by = KEY.map(|name| ast::OrderByExpr {
        expr: ast::Expr::CompoundIdentifier(vec![quoted(&source.alias), quoted(name)]),
        options: ast::OrderByOptions { asc: None, nulls_first: None },
        with_fill: None,
    });
    query.order_by =
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(by.to_vec()), interpolate: None });
}

/// Returns whether an item of a select list is `array_agg` of a column of the type `name`. The planner's arrays do not
/// keep that type, and node-pg reads `name[]` otherwise than `text[]`.
pub(crate) fn aggregates_names(select: &ast::Select, item: &ast::Expr) -> bool {
    let ast::Expr::Function(call) = item else { return false };
    let ast::FunctionArguments::List(list) = &call.args else { return false };
    let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(of))] = &list.args[..] else {
        return false;
    };
    column(of).is_some_and(|(_, name)| NAMES.contains(&name.value.as_str()))
        && call.name.to_string().eq_ignore_ascii_case("array_agg")
        && sources(&select.from).iter().any(|source| source.system_table.is_some())
}

/// A relation in FROM.
struct Source {
    alias: String,
    /// Its name, if it is a table of pg_catalog.
    system_table: Option<String>,
}

#[derive(Default)]
struct CatalogQuery {
    /// The relations of each enclosing query and SELECT, the innermost last.
    scopes: Vec<Vec<Source>>,
}

fn sources(from: &[ast::TableWithJoins]) -> Vec<Source> {
    let mut found = Vec::new();
    for table in from {
        let joined = table.joins.iter().map(|join| &join.relation);
        for factor in std::iter::once(&table.relation).chain(joined) {
            match factor {
                ast::TableFactor::Table { name, alias, args: None, .. } => {
                    let name = parts(name).unwrap_or_default();
                    let system_table = match name.as_slice() {
                        [table] if table.starts_with("pg_") => Some(table.clone()),
                        [.., schema, table] if schema == PG_CATALOG => Some(table.clone()),
                        _ => None,
                    };
                    // These views have an ordinary column `xmin`, or no system columns.
                    let system_table = system_table.filter(|table| {
                        table != "pg_replication_slots" && !table.starts_with("pg_stat_")
                    });
                    let alias = alias.as_ref().map(|alias| fold(&alias.name));
                    let alias = alias.or_else(|| name.last().cloned()).unwrap_or_default();
                    found.push(Source { alias, system_table });
                }
                ast::TableFactor::NestedJoin { table_with_joins, .. } => {
                    found.extend(sources(std::slice::from_ref(table_with_joins)));
                }
                ast::TableFactor::Derived { alias: Some(alias), .. } => {
                    found.push(Source { alias: fold(&alias.name), system_table: None });
                }
                _ => {}
            }
        }
    }
    found
}

/// Splits a column reference into its table, if any, and its name.
fn column(expr: &ast::Expr) -> Option<(Option<&ast::Ident>, &ast::Ident)> {
    match expr {
        ast::Expr::Identifier(column) => Some((None, column)),
        ast::Expr::CompoundIdentifier(names) => match names.as_slice() {
            [.., table, column] => Some((Some(table), column)),
            _ => None,
        },
        _ => None,
    }
}

impl CatalogQuery {
    /// Returns the table of pg_catalog that a column with this qualifier belongs to.
    fn system_table(&self, qualifier: Option<&ast::Ident>) -> Option<&str> {
        let source = match (qualifier.map(fold), self.scopes.last()?.as_slice()) {
            (Some(alias), _) => {
                self.scopes.iter().rev().flatten().find(|one| one.alias == alias)?
            }
            (None, [only]) => only,
            (None, _) => return None,
        };
        source.system_table.as_deref()
    }

    /// Returns the value of `tableoid` or `xmin`. Tools read the rows that changed since a transaction they remember, so
    /// `xmin` is always the present one.
    fn system_column(&self, expr: &ast::Expr) -> Option<ast::Expr> {
        let (qualifier, name) = column(expr)?;
        if name.value.eq_ignore_ascii_case("xmin") {
            self.system_table(qualifier)?;
            return Some(function("__xid", vec![function("txid_current", Vec::new())]));
        }
        if name.value.eq_ignore_ascii_case("tableoid") {
            let class = function("__regclass", vec![text(self.system_table(qualifier)?)]);
            return Some(function("__oid", vec![class]));
        }
        None
    }
}

fn is_transaction_id(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Cast { data_type, .. } => data_type.to_string().eq_ignore_ascii_case("xid"),
        _ => column(expr).is_some_and(|(_, name)| TRANSACTION_IDS.contains(&fold(name).as_str())),
    }
}

/// Parses a text of this file and puts an expression in the place of its `$1`.
fn filled<T: ast::VisitMut>(
    text: &str,
    parse: fn(&mut Parser<'static>) -> std::result::Result<T, ParserError>,
    argument: &ast::Expr,
) -> ControlFlow<Error, T> {
    let mut parsed =
        match Parser::new(&DIALECT).try_with_sql(text).and_then(|mut parser| parse(&mut parser)) {
            Ok(parsed) => parsed,
            Err(error) => return ControlFlow::Break(Error::internal(error)),
        };
    visit_mut(&mut parsed, &mut Argument(argument))?;
    ControlFlow::Continue(parsed)
}

struct Argument<'a>(&'a ast::Expr);

impl VisitorMut for Argument<'_> {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        if matches!(expr, ast::Expr::Value(one) if matches!(one.value, ast::Value::Placeholder(_)))
        {
            expr.clone_from(self.0);
        }
        ControlFlow::Continue(())
    }
}

impl VisitorMut for CatalogQuery {
    type Break = Error;

    // ORDER BY is outside of the SELECT whose relations it names.
    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        let select = query.body.as_select();
        self.scopes.push(select.map(|select| sources(&select.from)).unwrap_or_default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        self.scopes.push(sources(&select.from));
        for item in &mut select.projection {
            if let ast::SelectItem::UnnamedExpr(expr) = item
                && let (Some(value), Some((_, name))) = (self.system_column(expr), column(expr))
            {
                *item = ast::SelectItem::ExprWithAlias { expr: value, alias: name.clone() };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut ast::Select) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        let (ast::TableFactor::Table {
            name,
            alias,
            args: Some(ast::TableFunctionArgs { args, .. }),
            with_ordinality: false,
            ..
        }
        | ast::TableFactor::Function { name, alias, args, with_ordinality: false, .. }) = &*factor
        else {
            return ControlFlow::Continue(());
        };
        let called = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
        if let Some((_, query)) = ROW_FUNCTIONS.iter().find(|(known, _)| *known == called)
            && let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(argument))] = &args[..]
        {
            let query = *filled(query, Parser::parse_query, argument)?;
            let mut relation = derived(query, &called).relation;
            if let ast::TableFactor::Derived { lateral, alias: made, .. } = &mut relation {
                (*lateral, *made) = (true, alias.clone().or(made.take()));
            }
            *factor = relation;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        if let ast::Expr::Function(call) = expr {
            match (parts(&call.name).unwrap_or_default().as_slice(), &call.args) {
                ([schema, _], _) if schema == PG_CATALOG || schema == "information_schema" => {
                    call.name.0.remove(0);
                }
                ([name], ast::FunctionArguments::List(list)) if name == "age" => {
                    if let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(of))] =
                        &list.args[..]
                        && is_transaction_id(of)
                    {
                        call.name = ast::ObjectName::from(vec![ast::Ident::new("xid_age")]);
                    }
                }
                ([name], ast::FunctionArguments::List(list)) if name == "aclexplode" => {
                    if let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(of))] =
                        &list.args[..]
                    {
                        // The argument is repeated, so that nested calls would multiply the text.
                        if of.to_string().to_lowercase().contains("aclexplode") {
                            return ControlFlow::Break(Error::unsupported(
                                "aclexplode within its own argument",
                            ));
                        }
                        *expr = filled(
                            ACL_RECORD,
                            Parser::parse_expr,
                            &filled(ACL_ROWS, Parser::parse_expr, of)?,
                        )?;
                    }
                }
                _ => {}
            }
        }
        if let Some(value) = self.system_column(expr) {
            *expr = value;
        }
        ControlFlow::Continue(())
    }
}
