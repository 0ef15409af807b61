//! Binds a stored definition: adds the columns, keys and overloads that the analyzer resolves to
//! the objects that its names mean. The result does not depend on the session's privileges.

use std::collections::{HashMap, HashSet};

use analyzer::{Analyzed, Mention, Parameters, Resolved};
use catalog::uses::{self, Binding, names};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use meta::{
    Catalog, Command, Database, Dependent, Part, StoredText, TextForm, Used, UsesCommand,
    ViewChange,
};
use model::routine::Routine;
use parking_lot::Mutex;
use runtime::database::threads::leave_connection_thread;
use sql::marks;
use sql::object_names::{CallCasts, cast_arguments};
use sql::simple_view::qualifiers::Qualifiers;
use sql::view_sources::later_columns::{is_hidden, passes_by_name};
use values::error::Result;

use super::relations::Relations;
use super::type_uses::TypeUses;
use super::upgrade::current_query;
use crate::state::Session;

/// What the analyzer has resolved in one text.
#[derive(Default)]
pub(super) struct Report {
    /// The names of tables, by their qualifiers in the plan.
    tables: HashMap<String, Vec<String>>,
    /// Columns, after the names of their tables.
    columns: HashSet<(Vec<String>, String, Mention)>,
    /// The columns of any relation that are mentioned by name.
    names: HashSet<String>,
    calls: Vec<(Routine, CallCasts)>,
    qualifiers: Qualifiers,
    /// The qualifiers of tables and views, in the order of their analysis.
    relations: Vec<String>,
    /// The name of each mentioned column, after the qualifier of its relation.
    mentioned: HashSet<(String, String)>,
    pub(super) types: TypeUses,
}

impl Report {
    pub(super) fn add(&mut self, resolved: &Resolved<'_>) {
        match *resolved {
            Resolved::Table { path, qualifier } => {
                self.tables.insert(qualifier.to_owned(), path.to_vec());
                self.relations.push(qualifier.to_owned());
            }
            Resolved::View { qualifier } => self.relations.push(qualifier.to_owned()),
            Resolved::Column { column, name, mention } => {
                self.names.extend((mention == Mention::Name).then(|| name.to_owned()));
                self.mentioned.extend(
                    column.relation.as_ref().map(|of| (of.table().to_owned(), name.to_owned())),
                );
                let table = column.relation.as_ref().and_then(|of| self.tables.get(of.table()));
                if let Some(table) = table.filter(|_| !is_hidden(name)) {
                    // A renamed column is still the view's.
                    self.names.extend((name != column.name).then(|| column.name.clone()));
                    self.columns.insert((table.clone(), column.name.clone(), mention));
                }
            }
            Resolved::BareColumn { name, relation } => self.qualifiers.add(name, relation),
            Resolved::Literal { .. } | Resolved::Field { .. } => self.types.add(resolved),
            Resolved::Call { routine, name, arguments, casts } => {
                let (name, arguments) = (name.clone(), arguments.to_vec());
                self.calls.push((
                    routine.clone(),
                    CallCasts { name, arguments, overload: routine.number, types: casts.to_vec() },
                ));
            }
        }
    }
}

/// Finds the relation of each column that a query names without one.
///
/// # Errors
/// What is wrong with the query.
pub fn find_qualifiers(session: &Session, query: &Statement) -> Result<Qualifiers> {
    Ok(report_of(session, query)?.qualifiers)
}

/// Returns the columns that a query names of the first so many items of its FROM.
pub(crate) fn columns_named(
    session: &Session,
    query: &Statement,
    items_count: usize,
) -> Result<Vec<String>> {
    let Report { relations, mentioned, .. } = report_of(session, query)?;
    let is_first =
        |qualifier: &String| relations.iter().take(items_count).any(|own| own == qualifier);
    Ok(mentioned
        .into_iter()
        .filter(|(qualifier, _)| is_first(qualifier))
        .map(|(_, name)| name)
        .collect())
}

fn report_of(session: &Session, query: &Statement) -> Result<Report> {
    let state = Box::new(session.state()?);
    let mut relations = Relations::new(session, state.catalog_list().as_ref());
    relations.report = Some(Mutex::default());
    analyzer::analyze(query, (&state, &relations), Parameters::Types(&[]))?;
    Ok(relations.report.unwrap_or_default().into_inner())
}

/// Finds what a definition of `catalog` uses now. The session must see these objects.
pub async fn bind(session: &Session, catalog: &Catalog, dependent: Dependent) -> Binding {
    let (mut binding, view) = (uses::by_names(catalog, dependent), catalog.view_of(dependent));
    for text in catalog.texts(dependent) {
        let objects = &mut binding.uses.objects;
        let has_calls = |(part, object): &(Part, Used)| {
            *part == text.part && matches!(object, Used::Function(..))
        };
        let is_default = matches!(text.part, Part::Default(_)) && objects.iter().any(has_calls);
        if text.form != TextForm::Query && !is_default {
            continue;
        }
        let Ok((mut query, mut report)) = analyze(session, catalog, dependent, &text).await else {
            binding.is_complete = false;
            continue;
        };
        let is_called = |one: &Routine| report.calls.iter().any(|(called, _)| called == one);
        objects.retain(|(part, object)| match *object {
            Used::Function(of, number) if *part == text.part => {
                catalog.function(of, number).is_some_and(is_called)
            }
            _ => true,
        });
        report.names.extend(view.iter().flat_map(|one| &one.columns).map(|one| one.0.clone()));
        let is_by_name = passes_by_name(&mut query);
        for (table, column, mention) in &report.columns {
            let used = session.relation_named(table).and_then(|table| match mention {
                Mention::Determined => table.ordinary()?.primary_key().map(|_| Used::Key(table.id)),
                Mention::Wildcard if is_by_name && !report.names.contains(column) => None,
                // These aliases stand for the view's notes, and are written again for each query.
                Mention::Alias if view.is_some_and(|view| !view.renamed.is_empty()) => None,
                _ => Used::column(&table, column),
            });
            objects.extend(used.map(|used| (text.part.clone(), used)));
        }
    }
    binding
}

/// Returns the command that records what an unbound definition of `catalog` uses, if it can have a record.
pub async fn record(session: &Session, catalog: &Catalog, dependent: Dependent) -> Option<Command> {
    let is_due = !dependent.is_temporary()
        && !matches!(dependent, Dependent::Policies(_))
        && catalog.uses(dependent).is_none()
        && !catalog.texts(dependent).is_empty();
    let Binding { uses, is_complete } =
        is_due.then(|| Box::pin(bind(session, catalog, dependent)))?.await;
    let stamp = is_complete.then(|| catalog.stamp(dependent, &uses))?;
    Some(match catalog.view_of(dependent) {
        // A new view has no id before its command is applied.
        Some(view) => view.altered(ViewChange::Bind(uses, stamp)),
        None => Command::Uses(UsesCommand::Bind(dependent, uses, stamp)),
    })
}

/// Submits that command for a definition that the session has just stored.
pub async fn submit_record(session: &Session, dependent: Dependent) -> Result<()> {
    session.submit_all(Vec::from_iter(record(session, &session.catalog(), dependent).await)).await
}

/// Writes out the implicit casts in the stored calls of a function's overloads, so that one more
/// takes over none of them, here or where a dump is restored.
pub async fn keep_overloads(session: &Session, database: &Database, name: &str) -> Result<()> {
    let (catalog, named) =
        (session.catalog(), database.routines.iter().filter(|it| it.name == name));
    let overloads: Vec<_> = named.map(|one| Used::Function(database.id, one.number)).collect();
    if overloads.is_empty() {
        return Ok(());
    }
    for dependent in uses::dependents(&catalog, database.tenant, &overloads) {
        submit_record(session, dependent).await?;
        let mut calls = HashMap::new();
        for text in catalog.texts(dependent) {
            if !marks::is_old(&text.text)
                && let Ok((_, report)) = analyze(session, &catalog, dependent, &text).await
            {
                let own = report.calls.into_iter().filter(|(routine, _)| routine.name == name);
                calls.insert(text.text, own.map(|(_, call)| call).collect::<Vec<_>>());
            }
        }
        let rewrite = uses::rewrite(&catalog, dependent, &|one| match calls.get(&one.text) {
            Some(calls) => names::edited(&one.form, &one.text, &|query| {
                cast_arguments(query, calls);
                Ok(())
            }),
            None => Ok(one.text.clone()),
        })?;
        session.submit_all(Vec::from_iter(rewrite)).await?;
    }
    Ok(())
}

async fn analyze(
    session: &Session,
    catalog: &Catalog,
    dependent: Dependent,
    text: &StoredText,
) -> Result<(Box<ast::Query>, Report)> {
    let query = match catalog.view_of(dependent) {
        Some(view) => current_query(session, catalog, view).await?,
        None => Box::new(names::query_of(&text.form, &text.text)?),
    };
    let statement = Statement::Statement(Box::new(ast::Statement::Query(query.clone())));
    Ok((query, analyze_stored(session, &statement).await?.1))
}

/// Analyzes the query of a stored text, whatever the session's privileges are.
pub(super) async fn analyze_stored(
    session: &Session,
    statement: &Statement,
) -> Result<(Analyzed, Report)> {
    let state = Box::new(session.state()?);
    let mut relations = Relations::new(session, state.catalog_list().as_ref());
    relations.report = Some(Mutex::default());
    leave_connection_thread().await;
    let analyzed = relations.analyze(&state, statement, Parameters::Values(&[])).await?;
    Ok((analyzed, relations.report.unwrap_or_default().into_inner()))
}
