//! The objects that have an owner, and where their lists are found.
//!
//! Invariant: an object without a stored list grants nothing, and belongs to the first user. A view
//! belongs to the user that it names.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{DatabaseId, TableId, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::instances::FIRST_USER_ID;
use super::{Acl, Catalog, Database, Key, SecurableKind};

/// An object, in PostgreSQL's terms.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Securable {
    /// A tenant.
    Database(TenantId),
    /// A database of a tenant.
    Schema(DatabaseId),
    /// A table, a view or a sequence.
    Relation(TableId),
    /// A function or a procedure, by its number.
    Function(DatabaseId, u16),
    /// An enum, by its number.
    Type(DatabaseId, u16),
}

/// An object as commands name it: a new one gets its id or its number only when they are applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants are those of `Securable`")]
pub enum SecurableName {
    Database(TenantId),
    Schema(TenantId, String),
    Relation(DatabaseId, String),
    /// With the types of its inputs.
    Function(DatabaseId, String, Vec<String>),
    Type(DatabaseId, String),
}

impl SecurableName {
    /// Names a function.
    pub fn of_routine(database: DatabaseId, routine: &model::routine::Routine) -> Self {
        let inputs = routine.inputs().map(|one| one.type_name.clone());
        Self::Function(database, routine.name.clone(), inputs.collect())
    }
}

impl Securable {
    /// The first byte of the keys of lists.
    pub(crate) const KIND: u8 = 19;

    pub(crate) fn bytes(self) -> Vec<u8> {
        let (tag, id, number) = match self {
            Self::Database(id) => (0, id.0, 0),
            Self::Schema(id) => (1, id.0, 0),
            Self::Relation(id) => (2, id.0, 0),
            Self::Function(id, number) => (3, id.0, number),
            Self::Type(id, number) => (4, id.0, number),
        };
        [&[Self::KIND, tag][..], &id.to_be_bytes(), &number.to_be_bytes()].concat()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let [Self::KIND, tag, id @ .., high, low] = bytes else { return None };
        let (id, number) =
            (u32::from_be_bytes(id.try_into().ok()?), u16::from_be_bytes([*high, *low]));
        Some(match tag {
            0 => Self::Database(TenantId(id)),
            1 => Self::Schema(DatabaseId(id)),
            2 => Self::Relation(TableId(id)),
            3 => Self::Function(DatabaseId(id), number),
            4 => Self::Type(DatabaseId(id), number),
            _ => return None,
        })
    }
}

impl Database {
    /// Returns itself, its functions and its types.
    pub(crate) fn securables(&self) -> impl Iterator<Item = Securable> {
        let functions = self.routines.iter().map(|one| Securable::Function(self.id, one.number));
        let types = self.enums.iter().map(|one| Securable::Type(self.id, one.number));
        functions.chain(types).chain([Securable::Schema(self.id)])
    }
}

impl Catalog {
    /// Returns the owner and the grants of an object. The copy that a job fills has those of its table.
    pub fn acl(&self, object: Securable) -> Arc<Acl> {
        let of_original = || {
            let Securable::Relation(id) = object else { return None };
            let job = self.jobs.get(&id)?;
            self.acls.get(&Securable::Relation(self.relation(job.database, &job.table)?.id))
        };
        let stored = self.acls.get(&object).or_else(of_original).cloned();
        stored.unwrap_or_else(|| {
            let owner = self.named_owner(object).unwrap_or(FIRST_USER_ID);
            Arc::new(Acl::new(self.kind_of(object), owner))
        })
    }

    /// Returns the owner that a view names, unless that user was dropped.
    pub(crate) fn named_owner(&self, object: Securable) -> Option<UserId> {
        let Securable::Relation(id) = object else { return None };
        self.views.get(&id)?.owner.filter(|owner| self.user_by_id(*owner).is_some())
    }

    /// Returns the lists that may hold privileges for all relations of a schema: its own, that of
    /// the database whose retention policy it is, and that of its tenant.
    pub fn lists_over(&self, schema: DatabaseId) -> impl Iterator<Item = &Arc<Acl>> {
        let own = self.database_by_id(schema).filter(|own| own.id != DatabaseId::TEMPORARY);
        let objects = own.into_iter().flat_map(|own| {
            let parent = self.parent_database(own).map(|parent| Securable::Schema(parent.id));
            [Securable::Schema(own.id), Securable::Database(own.tenant)].into_iter().chain(parent)
        });
        objects.filter_map(|object| self.acls.get(&object))
    }

    /// Returns the sequences that number the rows of a table.
    pub fn sequences_of(&self, table: TableId) -> impl Iterator<Item = TableId> {
        let definition = self.table_by_id(table).and_then(|table| table.definition());
        let columns = definition.into_iter().flat_map(|own| &own.columns);
        columns.filter_map(|column| column.default.as_ref()?.sequence())
    }

    /// Returns the kind of an object.
    pub fn kind_of(&self, object: Securable) -> SecurableKind {
        match object {
            Securable::Database(_) => SecurableKind::Database,
            Securable::Schema(_) => SecurableKind::Schema,
            Securable::Relation(id) => match self.table_by_id(id).and_then(|one| one.sequence()) {
                Some(_) => SecurableKind::Sequence,
                None => SecurableKind::Table,
            },
            Securable::Function(..) => SecurableKind::Function,
            Securable::Type(..) => SecurableKind::Type,
        }
    }

    /// Returns the schema that an object is, or is in.
    pub fn schema_of(&self, object: Securable) -> Option<DatabaseId> {
        match object {
            Securable::Database(_) => None,
            Securable::Relation(id) => Some(self.relation_name(id)?.0),
            Securable::Schema(id) | Securable::Function(id, _) | Securable::Type(id, _) => Some(id),
        }
    }

    /// Returns the tenant that an object is, or is in.
    pub fn tenant_of(&self, object: Securable) -> Option<TenantId> {
        match object {
            Securable::Database(id) => Some(id),
            _ => Some(self.database_by_id(self.schema_of(object)?)?.tenant),
        }
    }

    /// Returns a schema and all objects in it.
    pub fn securables<'a>(&'a self, schema: &'a Database) -> impl Iterator<Item = Securable> {
        let tables = self.relations(schema.id).map(|one| one.id);
        let relations = tables.chain(self.views(schema.id).map(|one| one.id));
        relations.map(Securable::Relation).chain(schema.securables())
    }

    /// Finds an object by its name.
    pub fn securable(&self, name: &SecurableName) -> Option<Securable> {
        Some(match name {
            SecurableName::Database(id) => Securable::Database(self.tenant_by_id(*id)?.id),
            SecurableName::Schema(tenant, name) => {
                Securable::Schema(self.named_database(*tenant, name)?.id)
            }
            SecurableName::Relation(schema, name) => {
                let table = self.relation_or_copy(*schema, name).map(|one| one.id);
                Securable::Relation(table.or_else(|| Some(self.view(*schema, name)?.id))?)
            }
            SecurableName::Function(schema, name, inputs) => {
                let mut all = self.database_by_id(*schema)?.routines.iter();
                Securable::Function(
                    *schema,
                    all.find(|one| one.name == *name && one.input_types() == *inputs)?.number,
                )
            }
            SecurableName::Type(schema, name) => {
                let mut all = self.database_by_id(*schema)?.enums.iter();
                Securable::Type(*schema, all.find(|one| one.name == *name)?.number)
            }
        })
    }

    /// Returns the name of an object, if that exists.
    pub fn name_of(&self, object: Securable) -> Option<SecurableName> {
        Some(match object {
            Securable::Database(id) => SecurableName::Database(self.tenant_by_id(id)?.id),
            Securable::Schema(id) => {
                let schema = self.database_by_id(id)?;
                SecurableName::Schema(schema.tenant, schema.name.clone())
            }
            Securable::Relation(id) => {
                let (schema, name) = self.relation_name(id)?;
                SecurableName::Relation(schema, name.to_owned())
            }
            Securable::Function(id, number) => {
                SecurableName::of_routine(id, self.function(id, number)?)
            }
            Securable::Type(id, number) => {
                SecurableName::Type(id, self.enum_type(id, number)?.name.clone())
            }
        })
    }

    /// Names an object as PostgreSQL's messages do: `table readings`.
    pub fn describe_securable(&self, object: Securable) -> String {
        use SecurableName::{Database, Function, Relation, Schema, Type};
        let name = match self.name_of(object) {
            Some(Database(id)) => self.tenant_by_id(id).map(|one| one.name.clone()),
            Some(Schema(_, name) | Relation(_, name) | Function(_, name, _) | Type(_, name)) => {
                Some(name)
            }
            None => None,
        };
        let is_view = matches!(object, Securable::Relation(id) if self.view_by_id(id).is_some());
        format!(
            "{} {}",
            if is_view { "view" } else { self.kind_of(object).name() },
            name.unwrap_or_default()
        )
    }

    /// Returns the relation whose owner a relation has too: the table of a column's sequence, or
    /// the view whose rows or states it holds.
    pub fn owned_with(&self, id: TableId) -> Option<TableId> {
        let table = self.table_by_id(id)?;
        if let Some(sequence) = table.sequence() {
            return Some(sequence.owner?.0);
        }
        self.view_kept_in(table).or_else(|| self.sent_view(table)).map(|view| view.id)
    }

    /// Returns why a role cannot be dropped.
    pub fn dependent_of_role(&self, role: UserId) -> Option<String> {
        let names = |acl: &Acl| acl.roles().any(|one| one == role);
        let mut tenants = BTreeSet::new();
        let listed = self.rows_naming(role).find_map(|key| {
            match key {
                Key::Acl(object) => return self.acls.get_key_value(&object),
                Key::Tenant(id) => tenants.extend([id]),
                Key::Schedule(id) => {
                    tenants.extend(self.schedule_by_id(id).map(|one| one.definition.tenant));
                }
                _ => {}
            }
            None
        });
        if let Some((object, acl)) = listed {
            let relation = match acl.rows.policies.iter().find(|one| one.roles.contains(&role)) {
                _ if acl.owner == role => "owner of".to_owned(),
                Some(policy) => format!("target of policy {} on", policy.name),
                None => "privileges for".to_owned(),
            };
            let within =
                self.schema_of(*object).and_then(|_| self.tenant_by_id(self.tenant_of(*object)?));
            let within = within.map(|one| format!(" in database {}", one.name)).unwrap_or_default();
            return Some(format!("{relation} {}{within}", self.describe_securable(*object)));
        }
        tenants.into_iter().filter_map(|id| self.tenant_by_id(id)).find_map(|tenant| {
            let mode = tenant.postgres.as_ref()?;
            let schedule = self
                .schedules_of(tenant.id)
                .map(|one| &one.definition)
                .find(|one| one.owner == role);
            let publication = tenant.publications.iter().find(|(_, one)| one.owner == role);
            let what = match (schedule, publication) {
                (Some(schedule), _) => format!("owner of schedule {}", schedule.name),
                (_, Some((name, _))) => format!("owner of publication {name}"),
                _ if mode.default_privileges.iter().any(|one| names(&one.acl)) => {
                    "default privileges".to_owned()
                }
                _ => return None,
            };
            Some(format!("{what} in database {}", tenant.name))
        })
    }
}
