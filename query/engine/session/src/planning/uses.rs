//! Finds the views and defaults that use a function, an enum or a sequence. They are stored as
//! text, and the catalog does not record what they name.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use analyzer::{Dialect, Parameters};
use datafusion::sql::sqlparser::ast;
use meta::View;
use model::DatabaseId;
use model::ordinary::ColumnDefault;
use model::routine::Routine;
use sql::ast::{of_query, parts, select_values};
use sql::dialect_marks;
use sql::dialect_marks::read_marked;
use sql::locking::tree;
use sql::object_names::{Name, each_name};
use sql::statement::Statement;
use values::error::Result;

use super::binding::relation_of;
use super::views::query_of;
use crate::state::Session;

/// An object that expressions name, with its database.
#[derive(Clone, Copy)]
pub enum Used<'a> {
    Function(DatabaseId, &'a Routine),
    Enum(DatabaseId, &'a str),
    Sequence(DatabaseId, &'a str),
}

impl Used<'_> {
    /// Returns the views whose own queries use it.
    pub async fn views(self, session: &Session) -> Result<Vec<Arc<View>>> {
        let (catalog, mut found) = (session.catalog(), Vec::new());
        let views: Vec<_> = catalog.views_of_tenant(session.identity().tenant).collect();
        for view in views {
            if self.may_be_in(&view.definition)
                && let Ok(query) = query_of(&catalog, view)
                && self.is_in(session, query, dialect_marks::unmarked(&view.definition).0).await?
            {
                found.push(Arc::clone(view));
            }
        }
        Ok(found)
    }

    /// Returns the columns whose defaults use it, each after the dotted name of its table.
    pub async fn defaults(self, session: &Session) -> Result<Vec<(Vec<String>, String)>> {
        let mut found = Vec::new();
        for (table, column, text) in self.likely_defaults(session) {
            if let Some(query) = tree(&select_values(&[read_marked(&text)?]))
                && self.is_in(session, Box::new(query.clone()), Dialect::Cnosdb).await?
            {
                found.push((table, column));
            }
        }
        Ok(found)
    }

    fn likely_defaults(self, session: &Session) -> Vec<(Vec<String>, String, String)> {
        let (catalog, mut found) = (session.catalog(), Vec::new());
        let temporary = catalog.database_by_id(DatabaseId::TEMPORARY);
        for database in catalog.databases(session.identity().tenant).chain(temporary) {
            for table in catalog.relations(database.id) {
                for column in table.definition().into_iter().flat_map(|own| &own.columns) {
                    if let Some(ColumnDefault::Expression(text)) = &column.default
                        && self.may_be_in(text)
                    {
                        let table = vec![database.name.clone(), table.name.clone()];
                        found.push((table, column.name.clone(), text.clone()));
                    }
                }
            }
        }
        found
    }

    /// Spares parsing most texts. Quotes in the name may be doubled there.
    fn may_be_in(self, text: &str) -> bool {
        let name = match self {
            Self::Function(_, routine) => &routine.name,
            Self::Enum(_, name) | Self::Sequence(_, name) => name,
        };
        let text = text.to_lowercase();
        name.to_lowercase().split(['"', '\'', '\\']).all(|part| text.contains(part))
    }

    async fn is_in(
        self,
        session: &Session,
        mut query: Box<ast::Query>,
        dialect: Dialect,
    ) -> Result<bool> {
        if !self.is_named_in(session, &mut query)? {
            return Ok(false);
        }
        let (Self::Function(_, routine), Statement::Query(query)) = (self, of_query(query)) else {
            return Ok(true);
        };
        // Types choose among overloads. A query that this user may not read counts for all of them.
        let state = session.state()?;
        let analyzed =
            Box::pin(session.analyze(&state, &query, dialect, Parameters::Values(&[]))).await;
        Ok(analyzed.map_or(true, |analyzed| analyzed.routines.contains(routine)))
    }

    fn is_named_in(self, session: &Session, query: &mut ast::Query) -> Result<bool> {
        let is_named = Cell::new(false);
        each_name(query, &|name| {
            is_named.set(is_named.get() || self.is_meant_by(session, name)?);
            Ok(())
        })?;
        Ok(is_named.get())
    }

    fn is_meant_by(self, session: &Session, name: Name<'_>) -> Result<bool> {
        Ok(match (self, name) {
            (Self::Function(database, routine), Name::Function(name)) => {
                let found = session.routines_named(&parts(name)?);
                found.iter().any(|(own, one)| own.id == database && one == routine)
            }
            (Self::Enum(database, own), Name::Type(name)) => {
                let name = parts(name)?;
                name.last().is_some_and(|last| last == own)
                    && session.database_of_enum(&name).is_some_and(|one| one.id == database)
            }
            (Self::Sequence(database, own), Name::Relation(text)) => relation_of(session, text)
                .is_some_and(|(schema, name)| {
                    name == own && session.schema(&schema).is_ok_and(|one| one.id == database)
                }),
            _ => false,
        })
    }
}

impl fmt::Display for Used<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Function(_, one) => {
                write!(f, "function {}({})", one.name, one.input_types().join(", "))
            }
            Self::Enum(_, name) => write!(f, "type {name}"),
            Self::Sequence(_, name) => write!(f, "sequence {name}"),
        }
    }
}
