//! Functions in FROM. Most are a select list without a table; series and PromQL are scans, whose rows are made as they
//! are read.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::{TableFunctionArgs, TableProvider};
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Window, cast};
use datafusion::sql::sqlparser::ast;
use expressions::functions::json;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use sql::ast::parts;
use sql::column_names::column_name;
use sql::parser::fold;
use sql::parser::from_items::ROWS_FROM;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::{Source, alias_name};
use crate::analyzer::Analyzer;
use crate::calls::sets::has_set;
use crate::calls::{Clauses, function_name};
use crate::catalog::TimeSteps;
use crate::errors::refuse;
use crate::expr::records::populates;
use crate::query::{Output, Rows, project, set_returning};
use crate::scope::{Clause, Entry, Level};
use crate::typed::Typed;

/// A function with so many arguments, as a query of them (`templates`).
const QUERIES: [(&str, usize, &str); 18] = [
    ("_pg_expandarray", 1, "SELECT e.x, e.n FROM (SELECT _pg_expandarray($1) AS e) AS elements"),
    ("aclexplode", 1, "SELECT e.grantor::oid, e.grantee::oid, e.privilege_type, e.is_grantable FROM (SELECT aclexplode($1) AS e) AS privileges"),
    ("pg_available_extension_versions", 0, "SELECT * FROM pg_catalog.pg_available_extension_versions"),
    ("pg_available_extensions", 0, "SELECT name, default_version, comment FROM pg_catalog.pg_available_extensions"),
    ("pg_config", 0, "SELECT * FROM pg_catalog.pg_config"),
    ("pg_get_keywords", 0, "SELECT * FROM pg_catalog.pg_get_keywords"),
    ("pg_get_publication_tables", 1, "SELECT c.oid AS relid, r.prattrs AS attrs, t.rowfilter AS qual FROM pg_catalog.pg_publication_tables t
        JOIN pg_catalog.pg_namespace n ON n.nspname = t.schemaname
        JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
        JOIN pg_catalog.pg_publication p ON p.pubname = t.pubname
        LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid WHERE t.pubname = $1"),
    ("pg_lock_status", 0, "SELECT * FROM pg_catalog.pg_locks"),
    // Spill files belong to a node, and lie in no tablespace.
    ("pg_ls_tmpdir", 0, NO_FILES),
    ("pg_ls_tmpdir", 1, NO_FILES),
    ("pg_options_to_table", 1, "SELECT split_part(o, '=', 1) AS option_name,
        CASE WHEN strpos(o, '=') > 0 THEN substr(o, strpos(o, '=') + 1) END AS option_value FROM (SELECT unnest($1) AS o) AS options"),
    ("pg_partition_tree", 1, "SELECT c.oid::regclass AS relid, i.inhparent::regclass AS parentrelid, c.relispartition AS isleaf,
        CASE WHEN c.oid = $1::regclass THEN 0 ELSE 1 END AS level
        FROM pg_catalog.pg_class c LEFT JOIN pg_catalog.pg_inherits i ON i.inhrelid = c.oid
        WHERE (c.relispartition OR c.relkind IN ('p', 'I')) AND (c.oid = $1::regclass OR i.inhparent = $1::regclass)"),
    ("pg_prepared_statement", 0, "SELECT * FROM pg_catalog.pg_prepared_statements"),
    ("pg_sequence_parameters", 1, "SELECT seqstart AS start_value, seqmin AS minimum_value, seqmax AS maximum_value, seqincrement AS increment,
        seqcycle AS cycle_option, seqcache AS cache_size, seqtypid AS data_type FROM pg_catalog.pg_sequence WHERE seqrelid = $1::oid"),
    ("pg_show_all_settings", 0, "SELECT * FROM pg_catalog.pg_settings"),
    ("pg_timezone_abbrevs", 0, "SELECT * FROM pg_catalog.pg_timezone_abbrevs"),
    ("pg_timezone_names", 0, "SELECT * FROM pg_catalog.pg_timezone_names"),
    // The tokens of the only row of `pg_ts_parser`.
    ("ts_token_type", 1, "SELECT * FROM (VALUES
        (1, 'asciiword', 'Word, all ASCII'), (2, 'word', 'Word, all letters'), (3, 'numword', 'Word, letters and digits'),
        (4, 'email', 'Email address'), (5, 'url', 'URL'), (6, 'host', 'Host'), (7, 'sfloat', 'Scientific notation'),
        (8, 'version', 'Version number'), (9, 'hword_numpart', 'Hyphenated word part, letters and digits'),
        (10, 'hword_part', 'Hyphenated word part, all letters'), (11, 'hword_asciipart', 'Hyphenated word part, all ASCII'),
        (12, 'blank', 'Space symbols'), (13, 'tag', 'XML tag'), (14, 'protocol', 'Protocol head'),
        (15, 'numhword', 'Hyphenated word, letters and digits'), (16, 'asciihword', 'Hyphenated word, all ASCII'),
        (17, 'hword', 'Hyphenated word, all letters'), (18, 'url_path', 'URL path'), (19, 'file', 'File or path name'),
        (20, 'float', 'Decimal notation'), (21, 'int', 'Signed integer'), (22, 'uint', 'Unsigned integer'),
        (23, 'entity', 'XML entity')) AS tokens (tokid, alias, description) WHERE $1 = 3722"),
];

const NO_FILES: &str = "SELECT NULL::text AS name, NULL::bigint AS size, NULL::timestamptz AS modification WHERE false";

/// A function whose columns its alias defines, and the function that gives its documents.
const RECORDS: [(&str, &str); 4] = [
    ("json_to_record", json::CHECKED),
    ("jsonb_to_record", json::BINARY),
    ("json_to_recordset", "json_array_elements"),
    ("jsonb_to_recordset", "jsonb_array_elements"),
];

const PROMQL: &str = "promql";
const PARTITION_ANCESTORS: &str = "SELECT relid::regclass AS relid FROM (
    SELECT oid AS relid FROM pg_catalog.pg_class WHERE oid = $1::regclass AND (relispartition OR relkind IN ('p', 'I'))
    UNION ALL SELECT inhparent FROM pg_catalog.pg_inherits WHERE inhrelid = $1::regclass) AS ancestors";

/// The alias of a function, and whether its rows are numbered.
type Naming<'t> = (Option<&'t ast::TableAlias>, bool);

fn scan_of(name: &str, rows: Arc<dyn TableProvider>) -> Result<Rows> {
    let columns = rows
        .schema()
        .fields()
        .iter()
        .map(|field| Output::new(field.name().clone(), SqlType::of_field(field)))
        .collect();
    let plan = LogicalPlanBuilder::scan(
        TableReference::bare(format!("{name}()")),
        provider_as_source(rows),
        None,
    )?
    .build()?;
    Ok(Rows { plan, columns })
}

/// Returns the names and the types of a column definition list.
fn defined_columns(
    called: &str,
    alias: Option<&ast::TableAlias>,
) -> Result<Vec<(String, ast::DataType)>> {
    let defined = alias
        .iter()
        .flat_map(|alias| &alias.columns)
        .map(|column| Some((fold(&column.name), column.data_type.clone()?)));
    let Some(defined) = defined.collect::<Option<Vec<_>>>().filter(|defined| !defined.is_empty())
    else {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(
            Error::syntax(message).hint(format!("write {called}(…) AS r (a integer, b text)"))
        );
    };
    Ok(defined)
}

/// WITH ORDINALITY.
fn numbered(rows: Rows) -> Result<Rows> {
    let Rows { plan, mut columns } = rows;
    let window = LogicalPlan::Window(Window::try_new(
        vec![row_number().alias("?ordinality?")],
        Arc::new(plan),
    )?);
    let ty = SqlType::of_form(DataType::Int64);
    let mut exprs: Vec<Expr> = window.schema().columns().into_iter().map(Expr::Column).collect();
    let number = exprs.pop().map(|number| cast(number, ty.form.clone()));
    columns.push(Output::new("ordinality".to_owned(), ty));
    let plan = project(
        window,
        columns.iter().map(|column| column.name.as_str()).zip(exprs.into_iter().chain(number)),
    )?;
    Ok(Rows { plan, columns })
}

impl Analyzer<'_> {
    /// `before` is the level of the items before it, whose columns the arguments may read.
    pub(super) fn function_in_from(
        &mut self,
        before: Level,
        name: &ast::ObjectName,
        list: &[ast::FunctionArg],
        (alias, is_numbered): Naming<'_>,
    ) -> Result<Source> {
        self.count_relations(1)?;
        let path = parts(name)?;
        let called = if path.last().is_some_and(|last| last == PROMQL) {
            PROMQL.to_owned()
        } else {
            function_name(name)?
        };
        let analyze = |own: &mut Self| {
            let own_name = alias_name(alias).or_else(|| path.last().cloned()).unwrap_or_default();
            if let Some(rows) = own.routine_rows(name, list, &own_name)? {
                return Ok(rows);
            }
            if called == ROWS_FROM {
                return own.rows_from(list, alias);
            }
            let mut clauses = Clauses::default();
            let given = own.written_arguments(&called, list, &mut clauses)?;
            refuse(&[(clauses.has_star, "* as an argument of a function in FROM")])?;
            if let Some(value) = own.analytic_call(&called, &given, &clauses)? {
                return own.rows_of_value(value, own_name);
            }
            let arguments = own.positional(&called, given, &clauses)?;
            match path.as_slice() {
                [database, _] if called == PROMQL => own.table_function(
                    PROMQL,
                    [vec![Typed::literal(true), Typed::literal(database.as_str())], arguments]
                        .concat(),
                ),
                _ if matches!(called.as_str(), "crosstab" | "public.crosstab") => {
                    own.crosstab(&arguments, &defined_columns(&called, alias)?)
                }
                [_, _, _, ..] if called == PROMQL => {
                    Err(Error::syntax("write promql(…) or database.promql(…)"))
                }
                _ => own.rows_of_function(&called, arguments, (alias, is_numbered)),
            }
        };
        let ((mut rows, _), _) =
            self.within(before, |own| own.within(Level::empty(Clause::Function), analyze))?;
        rows.columns.iter_mut().for_each(|column| column.ty = column.ty.unmodified());
        let entry = Entry {
            path: vec![path.last().filter(|_| called.contains('.')).cloned().unwrap_or(called)],
            is_scalar: rows.columns.len() == 1 && !is_numbered,
            ..Entry::default()
        };
        self.relation_of(if is_numbered { numbered(rows)? } else { rows }, entry, alias)
    }

    /// Returns the rows of a call that is analyzed. Those of a set of records have its fields.
    fn rows_of_value(&mut self, value: Typed, name: String) -> Result<Rows> {
        let has_fields = value.ty.record_fields().is_some() && has_set(&value.expr);
        let columns = if has_fields { self.named_fields(&value)? } else { vec![(name, value)] };
        Ok(self.without_table(columns)?.into_relation())
    }

    fn rows_of_function(
        &mut self,
        called: &str,
        arguments: Vec<Typed>,
        (alias, is_numbered): Naming<'_>,
    ) -> Result<Rows> {
        // psql also numbers those of each trigger's table, which is never a partition.
        if called == "pg_partition_ancestors" && !is_numbered && arguments.len() == 1 {
            return Ok(self.expand_query(PARTITION_ANCESTORS, arguments)?.into_relation());
        }
        if let Some((.., text)) =
            QUERIES.iter().find(|known| (known.0, known.1) == (called, arguments.len()))
        {
            return Ok(self.expand_query(text, arguments)?.into_relation());
        }
        let own_name = alias_name(alias).unwrap_or_else(|| called.to_owned());
        let columns = match called {
            PROMQL => return self.table_function(called, arguments),
            "generate_series" | "range" if called == "range" || arguments.len() != 4 => {
                let mut rows = self.series(called, arguments, is_numbered)?;
                rows.columns[0].name = own_name;
                return Ok(rows);
            }
            "unnest"
                if arguments.iter().any(|one| {
                    one.ty.base == typing::RECORD && matches!(one.ty.form, DataType::Struct(_))
                }) =>
            {
                self.with_records(arguments)?
            }
            // Several arrays stand side by side.
            "unnest" if arguments.len() > 1 => self.side_by_side(arguments)?,

            "json_each" | "jsonb_each" | "json_each_text" | "jsonb_each_text" => {
                let pair = self.function(called, arguments)?;
                let mut columns = self.named_fields(&pair)?;
                if let Some((_, value)) = columns.last_mut().filter(|_| !called.ends_with("_text"))
                {
                    value.ty.base = if called == "json_each" { pg::JSON } else { pg::JSONB };
                }
                columns
            }
            _ if populates(called) || RECORDS.iter().any(|(known, _)| *known == called) => {
                return self.document_rows(called, arguments, alias);
            }
            _ => vec![(
                if called.contains("_array_elements") { "value".to_owned() } else { own_name },
                self.function(called, arguments)?,
            )],
        };
        let mut expanded = Vec::new();
        for (name, value) in columns {
            match called == "each" || (called == "unnest" && value.ty.fields.is_some()) {
                true => expanded.extend(self.named_fields(&value)?),
                false => expanded.push((name, value)),
            }
        }
        Ok(self.without_table(expanded)?.into_relation())
    }

    /// Returns the rows of functions side by side, as a select list gives them.
    fn rows_from(
        &mut self,
        calls: &[ast::FunctionArg],
        alias: Option<&ast::TableAlias>,
    ) -> Result<Rows> {
        let mut columns = Vec::new();
        for call in calls {
            let Some(tree @ ast::Expr::Function(_)) = sql::ast::plain(call) else {
                return Err(Error::syntax("ROWS FROM takes calls of functions"));
            };
            let (name, value) = (column_name(tree), self.expr(tree)?);
            let is_plain = matches!(value.expr, Expr::Unnest(_) | Expr::Cast(_))
                && has_set(&value.expr)
                && value.ty.base != typing::RECORD;
            refuse(&[(!is_plain, "ROWS FROM of a function that returns no set of single values")])?;
            let own = name.contains("_array_elements").then(|| "value".to_owned());
            columns.push((
                own.or(alias_name(alias).filter(|_| calls.len() == 1)).unwrap_or(name),
                value,
            ));
        }
        Ok(self.without_table(columns)?.into_relation())
    }

    /// Returns the columns of `unnest` of records, which are their fields, and of the arrays beside them.
    fn with_records(&mut self, arguments: Vec<Typed>) -> Result<Vec<(String, Typed)>> {
        let mut columns = Vec::new();
        for argument in arguments {
            columns.extend(match argument.ty.form {
                DataType::Struct(_) => self.named_fields(&argument)?,
                _ => self.side_by_side(vec![argument])?,
            });
        }
        Ok(columns)
    }

    /// Returns the columns of `unnest` of several arrays.
    fn side_by_side(&mut self, arrays: Vec<Typed>) -> Result<Vec<(String, Typed)>> {
        let column = |array| Ok(("unnest".to_owned(), self.function("unnest", vec![array])?));
        arrays.into_iter().map(column).collect()
    }

    /// Returns the rows of a select list without FROM.
    pub(crate) fn without_table(&mut self, mut list: Vec<(String, Typed)>) -> Result<Rows> {
        let one_row = LogicalPlanBuilder::empty(true).build()?;
        let plan = set_returning::expand(
            self,
            one_row,
            list.iter_mut().map(|(_, value)| &mut value.expr).collect(),
        )?;
        let columns = list.iter().map(|(name, value)| self.output(name.clone(), value)).collect();
        let plan =
            project(plan, list.iter().map(|(name, value)| (name.as_str(), value.expr.clone())))?;
        Ok(Rows { plan, columns })
    }

    fn document_rows(
        &mut self,
        called: &str,
        arguments: Vec<Typed>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Rows> {
        let declared =
            arguments.first().map(|base| self.declared_fields(&base.ty)).unwrap_or_default();
        let columns = self.document_columns(called, arguments, alias)?;
        let mut rows = self.without_table(columns)?;
        // A filter that keeps all rows checks a column that nothing else reads.
        for (value, column) in rows.values().into_iter().zip(&*declared) {
            if crate::expr::declared_fields::is_restricted(column) {
                let holds = self.expand("num_nulls($1) < 2", vec![value])?.expr;
                rows.plan = LogicalPlanBuilder::from(rows.plan).filter(holds)?.build()?;
            }
        }
        Ok(rows.into_relation())
    }

    /// Reads the columns of a document: those of a record, or else those that the alias defines.
    fn document_columns(
        &mut self,
        called: &str,
        mut arguments: Vec<Typed>,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Vec<(String, Typed)>> {
        let mut plain = called.to_owned();
        if populates(called) && arguments.first().is_some_and(|base| base.ty.form.is_null()) {
            plain = called.replace("populate", "to");
            arguments.remove(0);
        }
        let Some((_, source)) = RECORDS.iter().find(|(known, _)| *known == plain) else {
            return self.populated_fields(called, &arguments);
        };
        let document = self.function(source, arguments)?;
        self.record_columns(called, &document, alias)
    }

    /// Reads the columns that an alias defines of a document.
    fn record_columns(
        &mut self,
        called: &str,
        document: &Typed,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Vec<(String, Typed)>> {
        let mut columns = Vec::new();
        for (name, ref written) in defined_columns(called, alias)? {
            let reader = match written {
                ast::DataType::JSON | ast::DataType::JSONB => json::RECORD_JSON,
                _ if self.cast(Typed::null(), written)?.ty.is_array() => json::RECORD_ARRAY,
                _ => json::RECORD_TEXT,
            };
            let text =
                self.implementation(reader, vec![document.clone(), Typed::literal(name.as_str())])?;
            columns.push((name, self.cast(text, written)?));
        }
        Ok(columns)
    }

    /// Calls a function of the registry that returns a table. Its arguments must be constants.
    fn table_function(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Rows> {
        let mut literals = Vec::new();
        for argument in arguments {
            let no_constant = || {
                Error::new(
                    INVALID_PARAMETER_VALUE,
                    format!("the arguments of {name}() must be constants other than NULL"),
                )
            };
            literals
                .push(Expr::Literal(self.constant(&argument.expr)?.ok_or_else(no_constant)?, None));
        }
        let function = self
            .state
            .table_functions()
            .get(name)
            .ok_or_else(|| Error::unsupported(format!("{name} here")))?;
        scan_of(
            name,
            function
                .create_table_provider_with_args(TableFunctionArgs::new(&literals, self.state))?,
        )
    }

    fn series(&mut self, name: &str, written: Vec<Typed>, is_numbered: bool) -> Result<Rows> {
        let written = self.infer_integer_bounds(name, written);
        if let Some(array) = Self::numeric_series(&written).filter(|_| name != "range") {
            let value = self.rows_of(array, name)?;
            return self.without_table(vec![(name.to_owned(), value)]);
        }
        let types: Vec<i32> = written.iter().map(|one| one.ty.oid()).collect();
        let Ok(arguments) = self.series_arguments(name, written.clone()) else {
            // It has the words for what is wrong.
            return self
                .function("generate_series", written)
                .and_then(|_| Err(Error::unsupported(format!("{name} of these types"))));
        };
        let mut constants = Vec::new();
        for argument in &arguments {
            constants.extend(self.constant(&argument.expr)?);
        }
        if constants.get(2).is_some_and(|step| constants.len() == 3 && *step == 0_i64.into()) {
            return Err(Error::new(INVALID_PARAMETER_VALUE, "step size cannot equal zero"));
        }
        let is_whole = arguments[0].ty.form.is_integer();
        let reads_rows = |one: &Typed| one.expr.contains_outer() || has_set(&one.expr);
        let mut rows = if is_whole
            && constants.len() == arguments.len()
            && !constants.iter().any(|one| one.is_null())
        {
            self.table_function(name, arguments)?
        } else if !is_whole && !arguments.iter().any(reads_rows) && !is_numbered {
            let list = ["first", "last", "step"]
                .into_iter()
                .zip(arguments.into_iter().map(|one| one.expr));
            let arguments = project(LogicalPlanBuilder::empty(true).build()?, list)?;
            if !crate::scope::outer_columns(&arguments)?.is_empty() {
                return Err(Error::unsupported(
                    "a bound of a series that a subquery computes of another item of FROM",
                ));
            }
            scan_of(
                name,
                self.catalog.time_steps(TimeSteps { arguments, includes_last: name != "range" }),
            )?
        } else {
            let array = self.implementation(name, arguments)?;
            let value = self.rows_of(array, name)?;
            self.without_table(vec![(name.to_owned(), value)])?
        };
        if typing::resolve_function(name, &types).is_ok_and(|resolved| resolved.returns == pg::INT4)
        {
            let ty = self.usual(pg::INT4);
            let narrow = cast(rows.values().swap_remove(0).expr, ty.form.clone());
            (rows.plan, rows.columns[0].ty) = (project(rows.plan, [(name, narrow)])?, ty);
        }
        Ok(rows)
    }
}
