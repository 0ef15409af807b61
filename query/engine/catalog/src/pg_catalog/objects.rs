//! What a tenant has, under the OIDs that clients know it by.
//!
//! OIDs are computed of the ids of the catalog, so that they agree between tables, connections and nodes. A table, a view
//! or an external table has 16384 + 4 × its object id, which outlasts rewrites. The next three are its row type, the index
//! of its key and the constraint that the key is. A view has its rule in the place of the index.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::datatypes::{DataType, Schema};
use meta::{Catalog, Securable, TextForm};
use model::{ColumnKind, DatabaseId, TableId, TableSchema, TenantId, UserId};
use sql::column_names::names;
use sql::marks;
use table_definitions::written::listed_type;
use table_definitions::written::series::shown_default;
use typing::{SqlType, TypeModifier};
use values::pg_type::type_oid;
use values::quoting;

use crate::pg_catalog::comments::{Descriptions, descriptions};
use crate::pg_catalog::dumped_types::DumpedTypes;
use crate::pg_catalog::enums::{Enum, enums};
use crate::pg_catalog::parts::Parts;
use crate::pg_catalog::routines;
use crate::pg_catalog::{acl, definitions};
use crate::uses::names::query_of;
use crate::views::view_schema;
use runtime::access::{Identity, Object};

/// The first OID of what users make.
const FIRST: i64 = 16_384;
/// The OID of the schema of temporary tables; theirs follow it.
pub const TEMPORARY_OID: i32 = 2_000_000_000;
/// The OID that `pg_database` has for the name of a connection, if that is not the tenant's.
pub const ALIAS_OID: i32 = i32::MAX;
/// The database that PostgreSQL's tools expect to exist.
pub(super) const PUBLIC: &str = "public";
/// The first user, who owns the built-in objects.
pub(crate) const OWNER_OID: i32 = 10;

/// Returns the OID for an object id. The id of a view or an index is one.
pub(crate) fn object_oid(object_id: TableId) -> i32 {
    oid(FIRST + 4 * i64::from(object_id.0))
}

/// Returns the OID of a table or a sequence.
pub fn table_oid(table: &TableSchema) -> i32 {
    object_oid(table.object_id())
}

/// Returns the OID of the relation of any kind that the catalog has under an id.
pub(crate) fn relation_oid(catalog: &Catalog, id: TableId) -> i32 {
    object_oid(catalog.object_id(id))
}

/// Returns the OID of the type of a table's rows.
pub fn row_type_oid(table: &TableSchema) -> i32 {
    table_oid(table).saturating_add(1)
}

/// Returns the object id of the relation or index that has an OID. A row type and the index of a
/// series table's key give their table.
pub fn object_id(oid: i32) -> TableId {
    TableId(u32::try_from((i64::from(oid) - FIRST) / 4).unwrap_or_default())
}

/// Returns the id under which the catalog and the vnodes have that object.
pub fn storage_id(catalog: &Catalog, oid: i32) -> TableId {
    catalog.storage_id(object_id(oid))
}

/// Returns the OID of a database, which is a schema to clients.
pub(crate) fn schema_oid(id: DatabaseId) -> i32 {
    if id == DatabaseId::TEMPORARY {
        return TEMPORARY_OID;
    }
    oid(FIRST + 4 * i64::from(id.0))
}

/// Returns the OID of a tenant, which is a database to clients. pgAdmin hides those below `FIRST`.
pub fn tenant_oid(id: TenantId) -> i32 {
    oid(FIRST + i64::from(id.0))
}

/// Added to the OID of a user that would be that of a predefined role.
const DISPLACED_USERS: i64 = 1 << 29;

/// Returns the OID of a user, which is a role to clients.
pub(crate) fn user_oid(id: UserId) -> i32 {
    let own = i64::from(id.0) + i64::from(OWNER_OID) - 1;
    match meta::PredefinedRole::of(id) {
        Some((role, _)) => role as i32,
        // These numbers are those of predefined roles.
        None if meta::PredefinedRole::ALL.iter().any(|(role, _)| *role as i64 == own) => {
            oid(own + DISPLACED_USERS)
        }
        None => oid(own),
    }
}

/// Returns the id that a user with an OID would have.
pub(crate) fn user_id(oid: i32) -> Option<UserId> {
    let own = i64::from(oid) - i64::from(OWNER_OID) + 1;
    let ids = [own - DISPLACED_USERS, own].into_iter().filter_map(|id| id.try_into().ok());
    ids.map(UserId).find(|id| user_oid(*id) == oid)
}

fn oid(number: i64) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// What a relation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationKind {
    Table,
    External,
    View,
    MaterializedView,
    Snapshot,
    Sequence,
}

/// A table, a view, an external table or a sequence of a tenant.
#[derive(Debug)]
pub struct Relation {
    pub oid: i32,
    pub schema: i32,
    pub schema_name: String,
    pub name: String,
    pub kind: RelationKind,
    /// What privileges are asked of.
    pub object: Option<Object>,
    pub columns: Vec<Attribute>,
    /// The places of the key's columns, from 1 on; an ordinary table has its keys in `parts` alone.
    pub key: Vec<i16>,
    /// The name of the key's index, and of its constraint.
    pub(crate) key_name: String,
    /// The query of a view.
    pub definition: Option<String>,
    /// The view as it is stored.
    pub(crate) view: Option<Arc<meta::View>>,
    pub parts: Parts,
}

/// A column of a relation.
#[derive(Clone, Debug, Default)]
pub struct Attribute {
    /// Whether its default is the expression of a generated column.
    pub is_generated: bool,
    /// Its collation, unless that is the default one.
    pub(crate) collation: Option<String>,
    /// The places of the columns that it is generated from.
    pub(crate) reads: Vec<i16>,
    pub name: String,
    pub type_oid: i32,
    /// The domain that `pg_attribute` lists in the place of that type.
    pub(crate) domain_oid: Option<i32>,
    /// Whether its values behave as those of that type, and are not just sent as such.
    pub(crate) has_exact_type: bool,
    pub modifier: TypeModifier,
    pub not_null: bool,
    /// The expression that fills the column where a new row leaves it out.
    pub default: Option<String>,
    /// The OID of the sequence that fills it instead.
    pub sequence: Option<i32>,
    /// `ALWAYS` or `BY DEFAULT` for an identity column.
    pub generation: Option<&'static str>,
    /// `TIME`, `TAG` or `FIELD`, and how values are packed: what `information_schema` adds.
    pub own: (&'static str, String),
}

impl Attribute {
    /// Returns its type and its modifier as `pg_attribute` has them.
    pub(crate) fn listed_type(&self) -> (i32, i32) {
        self.domain_oid.map_or((self.type_oid, self.modifier.number()), |domain| (domain, -1))
    }
    /// Returns the OID of the sequence that its default calls. An identity column has no default.
    pub(crate) fn serial(&self) -> Option<i32> {
        self.sequence.filter(|_| self.generation.is_none())
    }
}

impl Relation {
    pub(crate) fn securable(&self) -> Securable {
        Securable::Relation(self.object.and_then(|one| one.table).unwrap_or_default())
    }

    pub(crate) fn ownership(&self, catalog: &Catalog) -> acl::Ownership {
        acl::Ownership::of(catalog, self.securable())
    }

    pub(crate) fn row_type(&self) -> i32 {
        self.oid + 1
    }

    pub fn key_index(&self) -> i32 {
        self.oid + 2
    }

    pub fn key_constraint(&self) -> i32 {
        self.oid + 3
    }

    pub(crate) fn view_rule(&self) -> i32 {
        self.oid + 2
    }

    pub(crate) fn takes_rows(&self) -> bool {
        self.kind == RelationKind::Table
    }

    pub(crate) fn is_populated(&self) -> bool {
        self.view
            .as_ref()
            .and_then(|view| view.snapshot.as_ref())
            .is_none_or(|one| one.is_populated)
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.schema == TEMPORARY_OID
    }

    /// Returns the letter that `pg_class` has for its kind.
    pub(crate) fn letter(&self) -> &'static str {
        match self.kind {
            RelationKind::View => "v",
            RelationKind::MaterializedView | RelationKind::Snapshot => "m",
            RelationKind::Sequence => "S",
            RelationKind::Table | RelationKind::External => "r",
        }
    }

    /// Returns the column at a place, from 1 on.
    pub(crate) fn column(&self, place: i16) -> Option<&Attribute> {
        self.columns.get(usize::try_from(place).ok()?.checked_sub(1)?)
    }

    /// Returns the columns of the key.
    pub fn key_columns(&self) -> impl Iterator<Item = &Attribute> {
        self.key.iter().map(|place| &self.columns[place.unsigned_abs() as usize - 1])
    }
}

/// A database, as a schema.
#[derive(Debug)]
pub struct Namespace {
    pub oid: i32,
    pub name: String,
    pub database: Option<DatabaseId>,
    pub ownership: acl::Ownership,
}

/// What a tenant has.
#[derive(Debug, Default)]
pub struct Objects {
    pub namespaces: Vec<Namespace>,
    pub relations: Vec<Relation>,
    pub(crate) descriptions: Descriptions,
    pub(crate) parents: super::partitions::Parents,
    pub(crate) enums: Vec<Enum>,
    pub(crate) functions: Vec<routines::Function>,
    pub(crate) triggers: Vec<routines::TableTrigger>,
    /// For a dump, once it asks.
    pub(crate) dumped_types: OnceLock<Arc<DumpedTypes>>,
    /// The places in `relations`, by OID.
    places: HashMap<i32, usize>,
    /// The OIDs of relations, by the OIDs of their indexes and constraints.
    owners: HashMap<i32, i32>,
    /// The OIDs of relations and indexes, by schema and name.
    oids: HashMap<String, HashMap<String, i32>>,
}

impl Objects {
    pub fn of(catalog: &Catalog, who: Identity) -> Self {
        let mut made = Self::default();
        for database in catalog.schemas(who.tenant) {
            let ownership = acl::Ownership::of(catalog, Securable::Schema(database.id));
            made.namespaces.push(Namespace {
                oid: schema_oid(database.id),
                name: database.name.clone(),
                database: Some(database.id),
                ownership,
            });
            // That of temporary objects has borrowed them.
            if database.id != DatabaseId::TEMPORARY {
                made.enums.extend(enums(catalog, database));
                made.functions.extend(routines::functions(database));
            }
            made.triggers.extend(routines::triggers(catalog, database));
            let defined = definitions::relations(catalog, database);
            let indexes = defined.iter().flat_map(|one| &one.parts.indexes);
            let tables = catalog.relations(database.id).map(|table| table.name.as_str());
            let tables = tables.chain(indexes.map(|index| index.name.as_str()));
            let views = catalog.views(database.id).map(|view| view.name.as_str());
            let mut taken: HashSet<String> = tables.chain(views).map(str::to_owned).collect();
            for table in catalog.tables(database.id).filter(|one| one.hypertable().is_none()) {
                made.relations.push(of_table(database, table, &mut taken));
            }
            made.relations.extend(defined.into_iter().map(|one| with_query(catalog, one)));
            made.relations
                .extend(catalog.views(database.id).map(|view| of_view(catalog, database, view)));
        }
        for (at, one) in made.relations.iter_mut().enumerate() {
            if !one.key.is_empty() {
                let checks = std::mem::take(&mut one.parts.constraints);
                one.parts = Parts::of_key(one);
                one.parts.constraints.extend(checks);
            }
            made.places.insert(one.oid, at);
            let oids = made.oids.entry(one.schema_name.clone()).or_default();
            oids.insert(one.name.clone(), one.oid);
            for index in &one.parts.indexes {
                oids.insert(index.name.clone(), index.oid);
                made.owners.insert(index.oid, one.oid);
            }
            made.owners.extend(one.parts.constraints.iter().map(|part| (part.oid, one.oid)));
        }
        for one in &mut made.functions {
            let relations = made.oids.get(&one.schema_name);
            one.qualify_types(&made.enums, |name| {
                relations.is_some_and(|all| all.contains_key(name))
            });
        }
        made.descriptions = descriptions(catalog, &made);
        made.parents = super::partitions::parents(catalog, &made);
        made
    }

    /// Returns the OID of a relation or an index.
    pub(crate) fn oid_of(&self, schema: &str, name: &str) -> Option<i32> {
        self.oids.get(schema)?.get(name).copied()
    }

    pub fn relation(&self, schema: &str, name: &str) -> Option<&Relation> {
        self.by_oid(self.oid_of(schema, name)?)
    }

    /// Returns the relations of all schemas that have one of some names, in their usual order.
    pub(crate) fn relations_named(&self, names: &[&str]) -> Vec<&Relation> {
        let oids = self
            .oids
            .values()
            .flat_map(|schema| names.iter().filter_map(move |name| schema.get(*name)));
        let mut places: Vec<usize> = oids.filter_map(|oid| self.places.get(oid).copied()).collect();
        places.sort_unstable();
        places.dedup();
        places.into_iter().map(|place| &self.relations[place]).collect()
    }

    pub(crate) fn enum_by_oid(&self, oid: i32) -> Option<&Enum> {
        self.enums.iter().find(|one| one.oid == oid)
    }

    /// Returns a relation by its OID.
    pub fn by_oid(&self, oid: i32) -> Option<&Relation> {
        self.places.get(&oid).map(|at| &self.relations[*at])
    }

    /// Returns the relation that an OID belongs to: its own, or that of its row type, an index or a constraint.
    pub fn owning(&self, oid: i32) -> Option<&Relation> {
        self.by_oid(self.owners.get(&oid).copied().unwrap_or(oid - oid % 4))
    }
}

/// Numbers a column from 1 on.
pub(super) fn place(at: usize) -> i16 {
    i16::try_from(at + 1).unwrap_or(i16::MAX)
}

/// Names the key of a table. A number follows if the name is taken.
fn key_name(table: &str, given: Option<&str>, taken: &mut HashSet<String>) -> String {
    let numbers = std::iter::once(String::new()).chain((1..).map(|number| number.to_string()));
    let name = given.map_or_else(|| format!("{table}_pkey"), str::to_owned);
    let mut names = numbers.map(|number| format!("{name}{number}"));
    names.find(|name| taken.insert(name.clone())).unwrap_or_default()
}

fn of_table(
    database: &Arc<meta::Database>,
    table: &Arc<TableSchema>,
    taken: &mut HashSet<String>,
) -> Relation {
    let in_key = table.columns.iter().enumerate().filter(|(_, column)| {
        !table.keyless && matches!(column.kind, ColumnKind::Time | ColumnKind::Tag)
    });
    let key: Vec<i16> = in_key.map(|(at, _)| place(at)).collect();
    let columns = table.columns.iter().map(|column| {
        let field = values::declared::field(column);
        let kind = match column.kind {
            ColumnKind::Time => "TIME",
            ColumnKind::Tag => "TAG",
            ColumnKind::Field(_) => "FIELD",
        };
        Attribute {
            name: column.name.clone(),
            type_oid: column
                .exact_type
                .as_ref()
                .map_or_else(|| type_oid(&field), definitions::type_oid),
            modifier: match &column.exact_type {
                Some(exact) => SqlType::of_stored(&listed_type(exact)).modifier,
                None => TypeModifier::of_form(field.data_type()),
            },
            not_null: column.not_null || column.kind == ColumnKind::Time,
            default: shown_default(column).map(str::to_owned),
            has_exact_type: *field.data_type() != DataType::UInt64
                && values::enums::definition_of(&field).is_none(),
            own: (kind, column.codec.to_string()),
            ..Attribute::default()
        }
    });
    let checked = table.checks().first().and_then(|_| table.as_defined()).unwrap_or_default();
    let constraints = definitions::checks(&checked).collect();
    Relation {
        oid: table_oid(table),
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        name: table.name.clone(),
        kind: RelationKind::Table,
        object: Some(Object::table(database.id, table.id)),
        columns: columns.collect(),
        key,
        key_name: match table.keyless {
            true => String::new(),
            false => key_name(&table.name, table.key_name.as_deref(), taken),
        },
        definition: None,
        view: None,
        parts: Parts { constraints, ..Parts::default() },
    }
}

fn of_view(catalog: &Catalog, database: &Arc<meta::Database>, view: &Arc<meta::View>) -> Relation {
    let columns = columns_of(&view_schema(view));
    let definition = (!view.external).then(|| view_query(catalog, view));
    // PostgreSQL would refuse a zone, so a dump has it in a note unless there is a WITH anyway.
    let options = Some(crate::views::continuous_options(catalog, view))
        .filter(|all| all.iter().any(|(name, _)| name != "timezone"));
    let options = options.unwrap_or_default();
    let kind = match &view.materialized {
        Some(_) => RelationKind::MaterializedView,
        None if view.external => RelationKind::External,
        None => RelationKind::View,
    };
    Relation {
        oid: object_oid(view.id),
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        name: view.name.clone(),
        kind,
        object: Some(Object::table(database.id, view.id)),
        columns,
        key: Vec::new(),
        key_name: String::new(),
        view: (!view.external).then(|| Arc::clone(view)),
        definition,
        parts: Parts { options, ..Parts::default() },
    }
}

/// Adds its query to a table that is a snapshot.
fn with_query(catalog: &Catalog, mut table: Relation) -> Relation {
    if let Some(view) = table.object.and_then(|one| catalog.snapshot(one.table?)) {
        table.kind = RelationKind::Snapshot;
        table.definition = Some(view_query(catalog, view));
        table.view = Some(Arc::clone(view));
        table.parts.options = crate::views::snapshot_options(catalog, view);
    }
    table
}

/// Returns a query with the columns of a view.
fn view_query(catalog: &Catalog, view: &meta::View) -> String {
    let definition = sql::view_sources::definition(catalog, view);
    let own_text = marks::unmarked(&definition);
    let own = query_of(&TextForm::Query, &definition).ok().and_then(|query| names(&query.body));
    let is_named = own.is_none_or(|own| own.iter().eq(view.columns.iter().map(|(name, _)| name)));
    if !is_named || own_text.starts_with("VALUES") || own_text.starts_with('(') {
        let columns: Vec<String> =
            view.columns.iter().map(|(name, _)| quoting::name(name)).collect();
        let (columns, name) = (columns.join(", "), quoting::name(&view.name));
        let named = format!("SELECT {columns} FROM ({own_text}) AS {name} ({columns})");
        return marks::marked_like(&definition, &named);
    }
    definition.into_owned()
}

fn columns_of(schema: &Schema) -> Vec<Attribute> {
    let column = |field: &Arc<datafusion::arrow::datatypes::Field>| Attribute {
        name: field.name().clone(),
        type_oid: type_oid(field),
        modifier: TypeModifier::of_form(field.data_type()),
        own: ("FIELD", "DEFAULT".to_owned()),
        ..Attribute::default()
    };
    schema.fields().iter().map(column).collect()
}
