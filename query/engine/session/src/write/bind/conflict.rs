//! Binds ON CONFLICT.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Expr};
use model::ordinary::Index;
use sql::ast::{cast_to, literal_text, quoted};
use sql::parser::fold;
use values::error::{Error, Result};
use writer::Table;
use writer::bound::BoundConflict;

use super::Binder;
use super::arbiters::arbiters;
use super::assignments::Assignments;
use super::describe::{mentioned, parameter};
use crate::state::Session;

/// The name of the rows that an INSERT proposes.
pub(super) const EXCLUDED: &str = "excluded";

/// An ON CONFLICT whose names are resolved.
pub(super) struct OnConflict<'a> {
    table: &'a Table<'a>,
    arbiters: Vec<&'a Index>,
    /// Without one, the own keys of partitions are arbiters too.
    has_target: bool,
    /// What DO UPDATE assigns, and its WHERE; `None` for DO NOTHING.
    pub(super) update: Option<(Assignments, Option<&'a Expr>)>,
}

impl Binder<'_> {
    /// Binds the clause of an INSERT that calls its table `alias`.
    pub(super) fn bind_conflict(
        &self,
        conflict: &OnConflict<'_>,
        alias: &ast::Ident,
    ) -> Result<BoundConflict> {
        let table = conflict.table;
        let position = |arbiter: &&Index| {
            table.definition.indexes.iter().position(|index| index.id == arbiter.id)
        };
        let mut bound = BoundConflict {
            arbiters: conflict.arbiters.iter().filter_map(position).collect(),
            has_target: conflict.has_target,
            update: None,
            condition: None,
            copies_proposed: false,
            has_parameters: false,
        };
        let Some((assignments, selection)) = &conflict.update else { return Ok(bound) };
        let relations =
            [alias.clone(), quoted(EXCLUDED)].map(|name| (name, Arc::clone(&table.columns)));
        bound.update = Some(self.bind_assignments(table, assignments, &relations)?);
        bound.copies_proposed = selection.is_none()
            && assignments.0.iter().all(|(at, value)| is_excluded(table, *at, value));
        let mut expressions = assignments.0.iter().map(|(_, value)| value).chain(*selection);
        bound.has_parameters = expressions.any(|one| !mentioned(one).is_empty());
        bound.condition = selection.map(|selection| {
            let is_untyped = parameter(selection).is_some() || literal_text(selection).is_some();
            let typed = is_untyped.then(|| cast_to(selection.clone(), ast::DataType::Boolean));
            self.bind_projection(&relations, &[typed.as_ref().unwrap_or(selection)])
        });
        Ok(bound)
    }
}

impl<'a> OnConflict<'a> {
    pub(super) fn of(
        table: &'a Table<'a>,
        on: &'a ast::OnConflict,
        session: Option<&Session>,
    ) -> Result<Self> {
        let mut update = match &on.action {
            ast::OnConflictAction::DoNothing => None,
            ast::OnConflictAction::DoUpdate(update) => {
                Some((Assignments::of(table, &update.assignments)?, update.selection.as_ref()))
            }
        };
        let arbiters: Vec<_> = match &on.conflict_target {
            None if update.is_some() && !table.schema.is_plain_series() => {
                let message =
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(Error::syntax(message).hint("For example, ON CONFLICT (column_name)."));
            }
            None => table
                .definition
                .indexes
                .iter()
                .filter(|one| one.is_unique() || one.is_exclusion())
                .collect(),
            Some(target) => arbiters(table, target, update.is_some(), session)?,
        };
        if update.is_some() && arbiters.iter().any(|index| index.is_exclusion()) {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            return Err(Error::new(model::sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if let Some((all, _)) = &mut update
            && table.schema.is_series()
            && table.definition.triggers.is_empty()
        {
            // Tools assign the key to itself, which moves no row.
            let key: Vec<_> = arbiters.iter().flat_map(|key| key.leading_columns()).collect();
            all.0.retain(|(at, value)| {
                !(key.contains(&table.definition.columns[*at].id) && is_excluded(table, *at, value))
            });
        }
        Ok(Self { table, arbiters, has_target: on.conflict_target.is_some(), update })
    }
}

/// Returns whether a column is assigned its proposed value.
fn is_excluded(table: &Table<'_>, at: usize, value: &Expr) -> bool {
    matches!(value, Expr::CompoundIdentifier(names) if matches!(names.as_slice(),
        [of, name] if fold(of) == EXCLUDED && fold(name) == table.definition.columns[at].name))
}
