//! Files as tables: the columns of external tables, and `read_csv`, `read_json` and `read_parquet` in FROM.
//!
//! A call becomes an external table in a catalog that only its query sees. The files are examined each time the query
//! is planned, and its plan is never cached, so it reads them as they are.

use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::external::{ExternalParts, ExternalTable};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList,
    MemorySchemaProvider, SchemaProvider,
};
use datafusion::execution::SessionState;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Visitor, VisitorMut};
use intake::report::Report;
use model::sqlstate;
use runtime::access::Need;
use runtime::files::format::{FileForm, FileKind};
use runtime::files::listing::Listing;
use runtime::files::location::locate;
use sql::ast::quoted;
use sql::parser::external::add_option;
use sql::parser::fold;
use sql::visit::{SyntaxNode, visit, visit_mut};
use values::error::{Error, Result};

use crate::state::Session;

/// The options that have a clause of their own in CREATE EXTERNAL TABLE.
pub const CLAUSES: [&str; 4] = ["type", "with_header", "delimiter", "file_compression_type"];
/// The name of the catalog and the schema that hold the tables of calls.
pub(super) const FILES: &str = "$files";
/// The functions, and the type of files that each reads.
const FUNCTIONS: [(&str, &str); 3] =
    [("read_csv", "csv"), ("read_json", "json"), ("read_parquet", "parquet")];
/// The most calls in one query.
const CALLS_MAX: usize = 64;

/// A query in which tables stand for the calls, and the state that has those tables.
pub(super) struct OpenedFiles {
    pub(super) state: SessionState,
    pub(super) query: DfStatement,
}

/// Refuses a view that calls a function which reads files: a view's columns are fixed, and a file's are not.
pub fn refuse_in_view(query: &ast::Query) -> Result<()> {
    let Some(function) = first_call(query) else { return Ok(()) };
    let hint = "make a table of the files with CREATE EXTERNAL TABLE, and read that in the view";
    Err(Error::unsupported(format!("{function}() in a view")).hint(hint))
}

/// Returns whether a query calls a function that reads files.
pub(super) fn reads_files(query: &DfStatement) -> bool {
    match query {
        DfStatement::Statement(statement) => first_call(statement.as_ref()).is_some(),
        DfStatement::Explain(explain) => reads_files(&explain.statement),
        _ => false,
    }
}

impl Session {
    /// Checks that the session may read some files, and finds their columns unless they are `listed`. The options
    /// that were detected are added to `parts`.
    pub async fn examine_files(
        &self,
        parts: &mut ExternalParts,
        listed: Option<SchemaRef>,
    ) -> Result<(SchemaRef, Report)> {
        self.check(Need::Govern)?;
        let mut form = FileForm::of(&parts.format, &parts.url)?;
        self.complete_options(&mut form.reading);
        let location = locate(self.database(), self.identity(), &parts.url, &parts.options).await?;
        let listing = Listing { location, form, partitions: parts.partitions.clone() };
        let (columns, report) = match listed {
            Some(columns) => (columns, Report::new(listing.form.reading.clone())),
            None => listing.columns(&self.state()?, self.zone().arrow()).await?,
        };
        if matches!(listing.form.kind, FileKind::Text(_)) {
            for (name, value) in report.options.detectable() {
                if parts.format.iter().all(|(given, _)| given != name) {
                    parts.format.push((name.to_owned(), value));
                }
            }
        } else if let Some((name, _)) =
            parts.format.iter().find(|(name, _)| !CLAUSES.contains(&name.as_str()))
        {
            let message = format!("option {name} for Parquet or Avro");
            return Err(Error::unsupported(message));
        }
        let is_missing = |name: &&String| columns.field_with_name(name).is_err();
        if let Some(missing) = parts.partitions.iter().find(is_missing) {
            let message = format!("PARTITIONED BY names \"{missing}\", which is no column");
            let error = Error::new(sqlstate::UNDEFINED_COLUMN, message);
            return Err(error.hint("give it with the columns"));
        }
        if columns.fields().is_empty() {
            let message = "the files have no columns";
            return Err(Error::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        Ok((columns, report))
    }

    /// Replaces the calls of a query by tables. Notices are sent only if it `is_run`, so that a statement which is
    /// described first does not send them twice.
    pub(super) async fn open_files(
        &self,
        state: &SessionState,
        query: &DfStatement,
        is_run: bool,
    ) -> Result<Box<OpenedFiles>> {
        let (mut query, mut calls) = (query.clone(), Calls(Vec::new()));
        calls.take_from(&mut query)?;
        let (tables, mut told) = (MemorySchemaProvider::new(), Vec::new());
        for (name, mut parts) in calls.0 {
            let (columns, report) = self.examine_files(&mut parts, None).await?;
            if is_run {
                self.tell_of(report, &mut told);
            }
            let table = ExternalTable::unnamed(self.database(), self.identity(), columns, parts);
            tables.register_table(name, Arc::new(table))?;
        }
        let (files, catalogs) = (MemoryCatalogProvider::new(), MemoryCatalogProviderList::new());
        files.register_schema(FILES, Arc::new(tables))?;
        for name in self.tenant_names() {
            if let Some(tenant) = state.catalog_list().catalog(&name) {
                catalogs.register_catalog(name, tenant);
            }
        }
        catalogs.register_catalog(FILES.to_owned(), Arc::new(files));
        let mut state = state.clone();
        state.register_catalog_list(Arc::new(catalogs));
        Ok(Box::new(OpenedFiles { state, query }))
    }
}

/// A call of one of [`FUNCTIONS`].
struct Call<'a> {
    function: &'static str,
    file_type: &'static str,
    arguments: &'a [ast::FunctionArg],
}

impl<'a> Call<'a> {
    fn of(factor: &'a ast::TableFactor) -> Option<Self> {
        let (name, arguments) = match factor {
            ast::TableFactor::Table { name, args: Some(args), .. } => (name, &args.args),
            ast::TableFactor::Function { name, args, .. } => (name, args),
            _ => return None,
        };
        let [name] = name.0.as_slice() else { return None };
        let name = fold(name.as_ident()?);
        let (function, file_type) = FUNCTIONS.into_iter().find(|(known, _)| *known == name)?;
        Some(Self { function, file_type, arguments })
    }

    /// Reads the location and the options.
    fn parts(&self) -> Result<ExternalParts> {
        let function = self.function;
        let usage = || {
            let message = format!("{function}() takes a location, then options by name");
            let hint = format!("write {function}('location', option => value, …)");
            Error::new(sqlstate::UNDEFINED_FUNCTION, message).hint(hint)
        };
        let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(url)), options @ ..] =
            self.arguments
        else {
            return Err(usage());
        };
        let mut parts = ExternalParts {
            url: self.constant(url)?,
            format: vec![("type".to_owned(), self.file_type.to_owned())],
            partitions: Vec::new(),
            options: Vec::new(),
        };
        let mut header = "true".to_owned();
        for option in options {
            let (name, value) = named(option).ok_or_else(usage)?;
            let value = self.constant(value)?;
            if name == "partitioned_by" {
                parts.partitions = value.split(',').map(|name| name.trim().to_owned()).collect();
            } else {
                add_option(&name, value, &mut parts.format, &mut parts.options, &mut header)?;
            }
        }
        parts.format.push(("with_header".to_owned(), header));
        Ok(parts)
    }

    fn constant(&self, argument: &ast::Expr) -> Result<String> {
        let found = match argument {
            ast::Expr::Value(value) => match &value.value {
                ast::Value::Number(..) | ast::Value::Boolean(_) => Some(value.to_string()),
                other => other.clone().into_string(),
            },
            _ => None,
        };
        found.ok_or_else(|| {
            let message = format!("an argument of {}() that is not a constant", self.function);
            let hint = "write a text in single quotes, a number, true or false: \
                        the columns must be known before parameters and expressions have values";
            Error::unsupported(message).hint(hint)
        })
    }
}

/// Reads `name => value`, or `name = value` as DuckDB writes it.
fn named(argument: &ast::FunctionArg) -> Option<(String, &ast::Expr)> {
    use ast::FunctionArgExpr::Expr as Plain;
    let (name, value) = match argument {
        ast::FunctionArg::Named { name, arg: Plain(value), .. } => {
            return Some((fold(name), value));
        }
        ast::FunctionArg::ExprNamed { name, arg: Plain(value), .. } => (name, value),
        ast::FunctionArg::Unnamed(Plain(ast::Expr::BinaryOp {
            left,
            op: ast::BinaryOperator::Eq,
            right,
        })) => (left.as_ref(), right.as_ref()),
        _ => return None,
    };
    match name {
        ast::Expr::Identifier(name) => Some((fold(name), value)),
        ast::Expr::Value(name) if name.value == ast::Value::Null => {
            Some(("null".to_owned(), value))
        }
        _ => None,
    }
}

/// Returns the first function within a node that reads files.
pub(crate) fn first_call(node: &impl SyntaxNode) -> Option<&'static str> {
    visit(node, &mut FirstCall).break_value()
}

struct FirstCall;

impl Visitor for FirstCall {
    type Break = &'static str;

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<&'static str> {
        Call::of(factor).map_or(ControlFlow::Continue(()), |call| ControlFlow::Break(call.function))
    }
}

/// The calls that were taken out of a query, with the names of the tables that replace them.
struct Calls(Vec<(String, ExternalParts)>);

impl Calls {
    fn take_from(&mut self, query: &mut DfStatement) -> Result<()> {
        match query {
            DfStatement::Statement(statement) => {
                visit_mut(statement.as_mut(), self).break_value().map_or(Ok(()), Err)
            }
            DfStatement::Explain(explain) => self.take_from(&mut explain.statement),
            _ => Ok(()),
        }
    }

    fn take(&mut self, factor: &mut ast::TableFactor) -> Result<()> {
        let Some(call) = Call::of(factor) else { return Ok(()) };
        let (function, parts) = (call.function, call.parts()?);
        if self.0.len() == CALLS_MAX {
            let message = format!("the query reads files by more than {CALLS_MAX} calls");
            let error = Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("read their folder with one call"));
        }
        let ast::TableFactor::Table { name, args, alias, with_ordinality: false, .. } = factor
        else {
            return Err(Error::unsupported(format!(
                "{function}() with LATERAL or WITH ORDINALITY"
            )));
        };
        let table = format!("{function}_{}", self.0.len() + 1);
        *name = ast::ObjectName::from(vec![quoted(FILES), quoted(FILES), quoted(&table)]);
        *args = None;
        alias.get_or_insert_with(|| sql::ast::alias_of(function));
        self.0.push((table, parts));
        Ok(())
    }
}

impl VisitorMut for Calls {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        self.take(factor).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
