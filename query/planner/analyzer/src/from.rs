//! FROM: tables, views, subqueries and functions become a plan and a scope. Each has a qualifier of its own in the plan.

mod computed_rows;
mod crosstab;
mod functions;
mod joins;
pub(crate) mod restricted;
mod samples;

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast;
use model::sqlstate::INVALID_COLUMN_REFERENCE;
use sql::access_marks::AccessMark;
use sql::parser::{PG_CATALOG, fold};
use sql::relations::{RELATIONS_MAX, too_many_relations};
use typing::SqlType;
use values::error::{Error, Result};

use crate::analyzer::{Analyzer, Context, Nested};
use crate::catalog::{Mention, PlannedView, Relation, Resolved, Usage, View};
use crate::errors::{Located, refuse};
use crate::expr::rows::idents;
use crate::query::{Rows, extended};
use crate::scope::{Clause, Entry, Level, Named, Scope};

/// A part of a FROM clause.
pub(crate) struct Source {
    pub(crate) plan: LogicalPlan,
    pub(crate) scope: Scope,
}

/// Applies an alias to an item of FROM.
fn with_alias(mut entry: Entry, alias: Option<&ast::TableAlias>) -> Result<Entry> {
    let Some(ast::TableAlias { explicit: _, name, columns, at }) = alias else { return Ok(entry) };
    refuse(&[(at.is_some(), "AT behind an alias")])?;
    // Only tables and views have qualified names.
    if entry.path.len() > 1 && !columns.is_empty() {
        entry.type_names = entry.columns.iter().map(|named| named.name.clone()).collect();
    }
    entry.path = vec![fold(name)];
    if columns.len() > entry.columns.len() {
        let (name, available, specified) = (entry.name(), entry.columns.len(), columns.len());
        let message = format!(
            "table \"{name}\" has {available} columns available but {specified} columns specified"
        );
        return Err(Error::new(INVALID_COLUMN_REFERENCE, message));
    }
    // The types of a column definition list have been used by their function.
    for (named, ast::TableAliasColumnDef { name, data_type: _ }) in
        entry.columns.iter_mut().zip(columns)
    {
        named.name = fold(name);
    }
    Ok(entry)
}

fn alias_name(alias: Option<&ast::TableAlias>) -> Option<String> {
    alias.map(|alias| fold(&alias.name))
}

impl Analyzer<'_> {
    pub(crate) fn count_relations(&mut self, count: usize) -> Result<()> {
        self.relations += count;
        if self.relations > RELATIONS_MAX { Err(too_many_relations()) } else { Ok(()) }
    }

    /// Analyzes an item of FROM. A function or a LATERAL subquery sees the columns of the items `before` it.
    #[recursive::recursive]
    #[deny(clippy::wildcard_enum_match_arm)]
    fn factor(&mut self, factor: &ast::TableFactor, before: &[&Scope]) -> Result<Source> {
        let lateral = || Level::of(joins::beside(before), Clause::From);
        match factor {
            ast::TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample,
                index_hints,
            } => {
                refuse(&[
                    (sample.is_some() && args.is_some(), "TABLESAMPLE of a function"),
                    (!index_hints.is_empty(), "a hint behind a table"),
                    (version.is_some(), "a version of a table"),
                    (!partitions.is_empty(), "PARTITION behind a table"),
                    (json_path.is_some(), "a path behind a table"),
                    (args.as_ref().is_some_and(|args| args.settings.is_some()), "SETTINGS"),
                    (*with_ordinality && args.is_none(), "WITH ORDINALITY of a table"),
                ])?;
                match args {
                    None => self
                        .named(&idents(name)?, alias.as_ref(), AccessMark::of(with_hints))
                        .and_then(|table| self.sampled(table, sample.as_ref())),
                    Some(ast::TableFunctionArgs { args, settings: _refused }) => {
                        let naming = (alias.as_ref(), *with_ordinality);
                        let source = self.function_in_from(lateral(), name, args, naming);
                        self.survey_call(name, args);
                        source
                    }
                }
            }
            ast::TableFactor::Function { lateral: _always, name, args, with_ordinality, alias } => {
                self.function_in_from(lateral(), name, args, (alias.as_ref(), *with_ordinality))
            }
            ast::TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset,
                with_offset_alias,
                with_ordinality,
            } => {
                refuse(&[(*with_offset || with_offset_alias.is_some(), "WITH OFFSET")])?;
                let name = ast::ObjectName::from(vec![ast::Ident::new("unnest")]);
                let argument = |array: &ast::Expr| {
                    ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(array.clone()))
                };
                let arguments: Vec<_> = array_exprs.iter().map(argument).collect();
                self.function_in_from(
                    lateral(),
                    &name,
                    &arguments,
                    (alias.as_ref(), *with_ordinality),
                )
            }
            ast::TableFactor::Derived { lateral: is_lateral, subquery, alias, sample } => {
                refuse(&[(sample.is_some(), "TABLESAMPLE of a subquery")])?;
                let rows = if *is_lateral {
                    self.within(lateral(), |own| own.query(subquery))?.0
                } else {
                    self.query(subquery)?
                };
                self.relation_of(rows.into_relation(), Entry::default(), alias.as_ref())
            }
            ast::TableFactor::NestedJoin { table_with_joins, alias } => {
                let mut source = self.joined(table_with_joins, before)?;
                if alias.is_some() {
                    source.scope = Scope::of(with_alias(
                        Entry { columns: source.scope.columns, ..Entry::default() },
                        alias.as_ref(),
                    )?);
                }
                Ok(source)
            }
            ast::TableFactor::TableFunction { .. } => Err(Error::unsupported("TABLE(…) in FROM")),
            ast::TableFactor::JsonTable { .. } | ast::TableFactor::OpenJsonTable { .. } => {
                Err(Error::unsupported("JSON_TABLE"))
            }
            ast::TableFactor::XmlTable { .. } => Err(Error::unsupported("XMLTABLE")),
            ast::TableFactor::Pivot {
                table,
                alias,
                aggregate_functions: _,
                value_column: _,
                value_source: _,
                default_on_null: _,
            }
            | ast::TableFactor::Unpivot {
                table,
                alias,
                value: _,
                name: _,
                columns: _,
                null_inclusion: _,
            } => {
                self.count_relations(1)?;
                let source = self.factor(table, before)?;
                let rows = self.reshaped(source, factor)?.into_relation();
                self.relation_of(rows, Entry::default(), alias.as_ref())
            }
            ast::TableFactor::MatchRecognize { .. } => Err(Error::unsupported("MATCH_RECOGNIZE")),
            ast::TableFactor::SemanticView { .. } => Err(Error::unsupported("SEMANTIC_VIEW")),
        }
        .at(factor)
    }

    /// Gives an item of FROM its mark, if it needs one.
    fn with_mark(&mut self, Source { mut plan, mut scope }: Source) -> Result<Source> {
        if let [entry] = scope.entries.as_mut_slice()
            && self.marked.contains(entry.name())
        {
            let name = self.unique_name("?found?");
            let mark = [lit(true).alias(&name)];
            plan = match plan {
                LogicalPlan::SubqueryAlias(named) => Rows::aliased(
                    extended(Arc::unwrap_or_clone(named.input), mark)?,
                    named.alias.table(),
                )?,
                other => extended(other, mark)?,
            };
            let ty = self.usual(values::pg_type::BOOL);
            entry.mark = plan.schema().columns().pop().map(|column| Named { name, column, ty });
        }
        Ok(Source { plan, scope })
    }

    /// Makes an item of FROM of the rows of a query.
    fn relation_of(
        &mut self,
        mut rows: Rows,
        entry: Entry,
        alias: Option<&ast::TableAlias>,
    ) -> Result<Source> {
        let qualifier =
            self.unique_name(&alias_name(alias).unwrap_or_else(|| entry.name().to_owned()));
        rows.plan = Rows::aliased(rows.plan, &qualifier)?;
        let entry = with_alias(Entry { columns: rows.named(), ..entry }, alias)?;
        Ok(Source { plan: rows.plan, scope: Scope::of(entry) })
    }

    /// Analyzes a WITH query, a table or a view by its name.
    fn named(
        &mut self,
        name: &[ast::Ident],
        alias: Option<&ast::TableAlias>,
        mark: Option<AccessMark>,
    ) -> Result<Source> {
        if let [bare] = name
            && let Some(rows) = self.named_query(bare)?
        {
            let is_last_step = matches!(rows.plan, LogicalPlan::TableScan(_));
            return self.relation_of(
                rows,
                Entry { path: vec![fold(bare)], is_last_step, ..Entry::default() },
                alias,
            );
        }
        let is_in_locked_view = self.context.is_locked && self.context.levels.is_empty();
        let mark = mark.or(is_in_locked_view.then_some(AccessMark::Locked));
        let reader = match mark {
            Some(AccessMark::ReadBy(user)) => Some(user),
            _ => self.context.reader,
        };
        let usage = Usage { reader, mark, is_materialized: self.context.is_materialized };
        let is_locked = mark == Some(AccessMark::Locked);
        match self.catalog.restricted(name, usage)? {
            Some(restricted) => self.restricted(restricted, alias, is_locked),
            None => self.source(self.catalog.relation(name, reader)?, alias, is_locked),
        }
    }

    /// Analyzes all rows of a table or a view.
    fn source(
        &mut self,
        relation: Relation,
        alias: Option<&ast::TableAlias>,
        is_locked: bool,
    ) -> Result<Source> {
        match relation {
            Relation::View(view) => {
                let is_barrier = view.is_barrier;
                let entry = Entry { path: view.path.clone(), is_view: true, ..Entry::default() };
                let rows = self.nested(Nested::Views, |own| own.view(view, is_locked))?;
                let source = self.relation_of(rows, entry, alias)?;
                if let LogicalPlan::SubqueryAlias(named) = &source.plan {
                    self.report(&Resolved::View { qualifier: named.alias.table() });
                    if is_barrier {
                        self.restrictions.add_view(named.alias.table());
                    }
                }
                Ok(source)
            }
            Relation::Table { name, path, rows, key, ignores_case, is_hypertable } => {
                self.sources.has_hypertable |= is_hypertable;
                self.sources.has_series_table |=
                    !is_hypertable && self.catalog.stored_order(rows.as_ref()).is_some();
                self.reads_series |=
                    is_hypertable || rows.schema().column_with_name("time").is_some();
                // These views have a column `xmin` of their own, or no system columns.
                let is_system = |table: &&String| {
                    *table != "pg_replication_slots" && !table.starts_with("pg_stat_")
                };
                let system_table = path
                    .last()
                    .filter(|last| path.contains(&PG_CATALOG.to_owned()) || last.starts_with("pg_"))
                    .filter(is_system)
                    .cloned();
                self.reads_files |= ignores_case;
                self.has_loose_strings |=
                    self.sources.has_series_table || ignores_case || system_table.is_some();
                let entry =
                    Entry { table_path: path.clone(), path, system_table, ..Entry::default() };
                self.scan((name, rows), entry, (&key, ignores_case && self.folds_files), alias)
            }
        }
    }

    fn scan(
        &mut self,
        (name, rows): (TableReference, Arc<dyn TableProvider>),
        mut entry: Entry,
        (key, is_folded): (&[String], bool),
        alias: Option<&ast::TableAlias>,
    ) -> Result<Source> {
        self.count_relations(1)?;
        let qualifier =
            self.unique_name(&alias_name(alias).unwrap_or_else(|| name.table().to_owned()));
        let has_own_name = qualifier == name.table();
        let domains = self.catalog.domains(&entry.path, rows.as_ref());
        let mut plan = LogicalPlanBuilder::scan(name, provider_as_source(rows), None)?.build()?;
        if !has_own_name {
            plan = Rows::aliased(plan, &qualifier)?;
        }
        let both = plan.schema().fields().iter().zip(plan.schema().columns());
        entry.columns = both
            .map(|(field, column)| Named {
                name: if is_folded {
                    column.name.to_ascii_lowercase()
                } else {
                    column.name.clone()
                },
                column,
                ty: SqlType::of_column(field),
            })
            .collect();
        for (field, named) in plan.schema().fields().iter().zip(&mut entry.columns) {
            let domain = domains.iter().find(|(column, _)| column == field.name());
            named.ty.domain = domain.map(|(_, domain)| Arc::new(domain.clone()));
            self.note_stored_record(field, named)?;
        }
        entry.ctid = entry
            .columns
            .pop_if(|last| last.name == sql::ast::CTID)
            .map(|own| Named { name: "ctid".to_owned(), ..own });
        self.report(&Resolved::Table { path: &entry.path, qualifier: &qualifier });
        for named in entry.columns.iter().take(alias.map_or(0, |alias| alias.columns.len())) {
            self.mention(named, Mention::Alias);
        }
        entry.key = entry
            .columns
            .iter()
            .filter(|named| key.contains(&named.name))
            .map(|named| named.column.clone())
            .collect();
        Ok(Source { plan, scope: Scope::of(with_alias(entry, alias)?) })
    }

    /// Analyzes a view, whose query is rewritten first if it is old.
    fn view(&mut self, view: View, is_locked: bool) -> Result<Rows> {
        let query = match view.old_mark {
            Some(mark) => self.upgraded_view(&view, mark)?,
            None => view.query,
        };
        let View {
            path: _,
            query: _,
            columns,
            old_mark: _,
            reader,
            routines,
            materialized,
            is_barrier: _,
        } = view;
        let is_nested = self.context.is_materialized;
        let context = Context {
            is_materialized: is_nested || materialized.is_some(),
            is_locked,
            reader,
            routines,
            ..Context::default()
        };
        let mut rows = self.apart(context, |own| own.query(&query))?.into_relation();
        if let Some(id) = materialized {
            let (plan, is_specific) =
                self.catalog.stored(PlannedView { id, plan: rows.plan, is_nested }, self.state)?;
            rows.plan = plan;
            self.is_specific |= is_specific;
        }
        self.view_plans.push(rows.plan.clone());
        for (column, name) in rows.columns.iter_mut().zip(columns) {
            column.name = name;
        }
        Ok(rows)
    }
}
