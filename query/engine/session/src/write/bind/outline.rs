//! The facts of a write that are needed before it is bound: its verbs, and the columns and relations
//! that it names. They depend on no catalog.

use datafusion::sql::sqlparser::ast;
use meta::Privileges;
use sql::ast::parts;
use sql::parser::fold;
use sql::parser::merge::{Action, Clause, clauses};
use sql::relations::each_source;
use sql::statement::Statement;
use values::error::{Error, Result};

/// The columns that an INSERT gives values.
pub(crate) enum InsertedColumns {
    /// Those of its list, each as the parts of a dotted name.
    Listed(Vec<Vec<String>>),
    /// At most so many, from the first on.
    First(usize),
}

/// A table or a view that a write names, as its target or in a FROM.
pub(crate) struct NamedRelation {
    pub(crate) name: Vec<String>,
    /// Whether it is a function that reads tables.
    pub(crate) is_call: bool,
}

/// The tables of a TRUNCATE.
pub(crate) struct Truncation {
    pub(crate) tables: Vec<Vec<String>>,
    pub(crate) if_exists: bool,
}

/// An INSERT without its rows, which is kept with the whole statement.
struct InsertWithoutSource(Statement);

/// Returns the privileges that the verbs of an INSERT, UPDATE or DELETE need.
pub(crate) fn privileges_of(write: &Statement) -> Privileges {
    match write {
        Statement::Insert(_) if conflict_update(write).is_some() => {
            Privileges::INSERT | Privileges::UPDATE
        }
        Statement::Insert(_) => Privileges::INSERT,
        Statement::Update(_) => Privileges::UPDATE,
        _ => Privileges::DELETE,
    }
}

/// Returns those of the actions of a MERGE.
pub(super) fn privileges_of_merge(merge: &ast::Merge) -> Result<Privileges> {
    let of_action = |clause: Clause<'_>| match clause.action {
        Action::Insert { .. } => Privileges::INSERT,
        Action::Update { .. } => Privileges::UPDATE,
        Action::Delete => Privileges::DELETE,
        Action::Nothing => Privileges::NONE,
    };
    Ok(clauses(merge)?.into_iter().map(of_action).collect())
}

/// Returns the ON CONFLICT of an INSERT.
pub(super) fn on_conflict(write: &Statement) -> Option<&ast::OnConflict> {
    match write {
        Statement::Insert(insert) if let Some(ast::OnInsert::OnConflict(on)) = &insert.on => {
            Some(on)
        }
        _ => None,
    }
}

/// Returns its DO UPDATE.
pub(super) fn conflict_update(write: &Statement) -> Option<&ast::DoUpdate> {
    match &on_conflict(write)?.action {
        ast::OnConflictAction::DoUpdate(update) => Some(update),
        ast::OnConflictAction::DoNothing => None,
    }
}

/// Returns the targets of SET in an UPDATE or a DO UPDATE, each as the parts of a dotted name.
pub(crate) fn assigned_columns(write: &Statement) -> Vec<Vec<String>> {
    let assignments = match (write, conflict_update(write)) {
        (Statement::Update(update), _) => update.assignments.as_slice(),
        (_, Some(update)) => update.assignments.as_slice(),
        _ => &[],
    };
    let targets = assignments.iter().flat_map(|assignment| match &assignment.target {
        ast::AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
        ast::AssignmentTarget::Tuple(names) => names.as_slice(),
    });
    targets.map(column_path).collect()
}

/// Returns the columns of an INSERT; `None` for another statement.
pub(crate) fn inserted_columns(write: &Statement) -> Option<InsertedColumns> {
    let Statement::Insert(insert) = write else { return None };
    if !insert.columns.is_empty() {
        return Some(InsertedColumns::Listed(insert.columns.iter().map(column_path).collect()));
    }
    let count = insert.source.as_ref().map_or(Some(0), |source| match source.body.as_ref() {
        ast::SetExpr::Values(values) => values.rows.first().map(|row| row.content.len()),
        other => sql::column_names::names(other).map(|names| names.len()),
    });
    Some(InsertedColumns::First(count.unwrap_or(usize::MAX)))
}

fn column_path(name: &ast::ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect()
}

/// Returns the relations that an INSERT, UPDATE or DELETE names, once for each place.
pub(crate) fn named_relations(write: &Statement) -> Result<Vec<NamedRelation>> {
    let mut relations = Vec::new();
    let visit = |name: &[String], item: &mut ast::TableFactor| {
        let is_call = !matches!(item, ast::TableFactor::Table { args: None, .. });
        relations.push(NamedRelation { name: name.to_vec(), is_call });
        Ok(())
    };
    match write.clone() {
        Statement::Insert(mut insert) => each_source(&mut insert, visit)?,
        Statement::Update(mut update) => each_source(&mut update, visit)?,
        Statement::Delete(mut delete) => each_source(&mut delete, visit)?,
        _ => {}
    }
    Ok(relations)
}

/// Returns the tables that a TRUNCATE names.
pub(crate) fn truncation(statement: &Statement) -> Result<Truncation> {
    let Statement::Truncate(truncate) = statement else {
        return Err(Error::internal("a TRUNCATE was expected"));
    };
    let tables = truncate.table_names.iter().map(|table| parts(&table.name));
    Ok(Truncation { tables: tables.collect::<Result<_>>()?, if_exists: truncate.if_exists })
}

/// Returns an INSERT with all its clauses but the source, for rows that are made already.
pub(crate) fn without_source(statement: &Statement) -> Result<Statement> {
    let Statement::Insert(insert) = statement else {
        return Err(Error::internal("an INSERT was expected"));
    };
    let derived = insert.derived(|whole| {
        InsertWithoutSource(Statement::Insert(ast::Insert { source: None, ..whole.clone() }.into()))
    });
    Ok(derived.0.clone())
}
