//! The temporary relations of a session, as one more database in its private copy of the catalog.
//!
//! The usual commands change them, but are never logged. The database is found only by its id, by
//! [`Catalog::schema`] and by [`Catalog::schemas`], so that backups, grants and the like never see it.

use std::sync::Arc;

use model::ordinary::{OrdinaryTable, Relation};
use model::routine::{Routine, TRIGGER};
use model::user_type::UserType;
use model::{DatabaseId, TableId, TableSchema, TenantId};

use super::Changes;
use super::databases::{default_options, new_database};
use crate::catalog::{Catalog, Change, Counters, Database, Entity, View};
use crate::command::Command;
use crate::error::Result;

/// The name of the database of temporary relations.
pub const TEMPORARY_SCHEMA: &str = "pg_temp";

/// The definitions of a session's temporary objects.
#[derive(Clone, Debug, Default)]
pub struct TemporaryObjects {
    /// The database whose enums and trigger functions the tables use.
    home: DatabaseId,
    relations: Vec<Arc<TableSchema>>,
    views: Vec<Arc<View>>,
    routines: Vec<Routine>,
}

impl TemporaryObjects {
    /// Returns the tables and sequences.
    pub fn relations(&self) -> &[Arc<TableSchema>] {
        &self.relations
    }

    /// Returns the views.
    pub fn views(&self) -> &[Arc<View>] {
        &self.views
    }

    /// Returns whether there are no objects.
    pub fn is_empty(&self) -> bool {
        self.relations.is_empty() && self.views.is_empty() && self.routines.is_empty()
    }

    /// Takes enums and trigger functions from another database, unless some are in use.
    pub fn move_to(&mut self, home: DatabaseId) {
        let is_bound = self.relations.iter().filter_map(|one| one.ordinary()).any(|table| {
            !table.triggers.is_empty() || table.user_types().any(|own| own.database.is_none())
        });
        if !is_bound {
            self.home = home;
        }
    }

    /// Returns a catalog that has these objects too.
    pub fn added_to(&self, catalog: &Catalog, tenant: TenantId) -> Catalog {
        let counters = Counters { database: DatabaseId::TEMPORARY.0 - 1, ..Counters::default() };
        let (mut all, mut changes) = (catalog.clone(), Changes { counters, list: Vec::new() });
        new_database(tenant, TEMPORARY_SCHEMA.to_owned(), default_options(), &mut changes);
        let enums =
            catalog.database_by_id(self.home).map(|home| home.enums.clone()).unwrap_or_default();
        let types_of = |schema: Option<&str>| match schema {
            Some(name) => catalog.database(tenant, name).map_or(&[][..], |one| &one.enums),
            None => &enums,
        };
        for relation in &self.relations {
            let mut current = TableSchema::clone(relation);
            if let Some(Relation::Table(table)) = current.relation.as_deref_mut() {
                follow_enums(table, types_of);
            }
            all.put(Entity::Table(current));
        }
        self.views.iter().for_each(|view| all.put(Entity::View(View::clone(view))));
        if let Some(Change::Put(entity)) = changes.list.pop()
            && let Entity::Database(empty) = *entity
        {
            let routines = self.routines.iter().chain(self.lent(catalog)).cloned().collect();
            all.put(Entity::Database(Database { enums, routines, ..empty }));
        }
        all
    }

    /// Applies commands to the result of [`Self::added_to`]. New views get the ids after `last_id`.
    ///
    /// # Errors
    /// What the catalog says to the commands.
    pub fn changed(
        &self,
        catalog: &Catalog,
        commands: Vec<Command>,
        last_id: TableId,
    ) -> Result<Self> {
        let mut own = catalog.clone();
        own.counters.table = last_id.0;
        let own = own.with(&Command::All(commands))?;
        let routines =
            own.database_by_id(DatabaseId::TEMPORARY).into_iter().flat_map(|one| &one.routines);
        Ok(Self {
            home: self.home,
            relations: own.relations(DatabaseId::TEMPORARY).cloned().collect(),
            views: own.views(DatabaseId::TEMPORARY).cloned().collect(),
            routines: routines
                .filter(|one| self.lent(catalog).all(|lent| lent != *one))
                .cloned()
                .collect(),
        })
    }

    fn lent<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Routine> + use<'a> {
        let all = catalog.database_by_id(self.home).into_iter().flat_map(|home| &home.routines);
        all.filter(|one| one.returns == TRIGGER)
    }
}

impl Catalog {
    /// Returns the databases of a tenant, and that of the session's temporary objects.
    pub fn schemas(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Database>> {
        self.databases(tenant).chain(self.database_by_id(DatabaseId::TEMPORARY))
    }

    /// Returns one of [`Self::schemas`] by name.
    pub fn schema(&self, tenant: TenantId, name: &str) -> Option<&Arc<Database>> {
        match name {
            TEMPORARY_SCHEMA => self.database_by_id(DatabaseId::TEMPORARY),
            _ => self.database(tenant, name),
        }
    }
}

impl Command {
    /// Returns whether it changes a temporary object.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::CreateRelation { database, .. }
            | Self::CreateView { database, .. }
            | Self::AlterView { database, .. }
            | Self::DefineRoutine { database, .. }
            | Self::Comment { database, .. } => *database == DatabaseId::TEMPORARY,
            Self::ExpectTable { table, .. }
            | Self::AlterTable { table, .. }
            | Self::DropTable { table }
            | Self::DropView { view: table } => table.is_temporary(),
            Self::Uses(crate::UsesCommand::Rewrite { dependent, .. }) => dependent.is_temporary(),
            _ => false,
        }
    }
}

/// Gives columns the present definitions of their enums. Other sessions rename and drop types without
/// knowing of this table, so a type is found by its number. A column of a dropped one keeps its labels.
fn follow_enums<'a>(table: &mut OrdinaryTable, types_of: impl Fn(Option<&str>) -> &'a [UserType]) {
    let mut renamed = Vec::new();
    for column in &mut table.columns {
        let Some(own) = column.column_type.enum_type_mut() else { continue };
        if own.body.is_some() {
            continue;
        }
        let types = types_of(own.database.as_deref());
        let Some(now) = types.iter().find(|one| one.number == own.number) else { continue };
        // The number of a dropped type is used again.
        let mut labels = now.labels.iter();
        if own.labels.iter().all(|label| labels.any(|other| other == label)) {
            renamed.extend((own.name != now.name).then(|| (own.database.clone(), &now.name)));
            *own = UserType { database: own.database.take(), ..now.clone() };
        }
    }
    // This takes the casts to the old names out of defaults.
    for (schema, name) in renamed {
        table.rename_type(schema.as_deref(), name, name);
    }
}
