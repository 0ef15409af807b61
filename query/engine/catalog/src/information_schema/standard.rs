//! The views of information_schema that the SQL standard defines, with PostgreSQL's columns. They tell of relations that
//! who asks may read, and of nothing else.

use runtime::access::postgres::Actor;
use typing::TypeModifier;
use values::pg_type as pg;

use crate::INFORMATION_SCHEMA;
use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::enums::{self, default_label};
use crate::pg_catalog::exported::{Exported, RelationRow};
use crate::pg_catalog::listings::{OWNER, schema_of};
use crate::pg_catalog::objects::{Attribute, Objects, Relation, RelationKind};
use crate::pg_catalog::rows::{Cell, Rows};
use crate::pg_catalog::texts::Texts;
use crate::pg_catalog::types;
use runtime::access::Identity;

/// What the rows are made of.
pub(super) struct Source<'a> {
    pub(super) system: &'a SystemCatalog,
    pub(super) texts: &'a Texts<'a>,
    pub(super) objects: &'a Objects,
    pub(super) exported: &'a Exported,
    /// The tables of information_schema that are no views of the standard.
    pub(super) own: &'a [&'a str],
    /// The only relations whose rows are needed, if the query names some.
    pub(super) table_names: Option<Vec<&'a str>>,
}

pub(super) type Named<'a> = (&'a str, Cell<'a>);

impl Source<'_> {
    /// Adds the rows of a view; none where nothing here has any.
    pub(super) fn add(&self, rows: &mut Rows<'_>, name: &str) {
        match name {
            "information_schema_catalog_name" => {
                rows.add([("catalog_name", (&self.system.name).into())]);
            }
            "schemata" => self.schemata(rows),
            "tables" => self.tables(rows),
            "columns" => self.columns(rows),
            "domains" => self.domains(rows),
            "routines" => self.routines(rows),
            "parameters" => self.parameters(rows),
            "triggers" => self.triggers(rows),
            "views" => self.views(rows),
            "column_column_usage" => self.column_column_usage(rows),
            "view_table_usage" => self.view_table_usage(rows),
            "triggered_update_columns" => self.triggered_update_columns(rows),
            "table_privileges" | "role_table_grants" => self.table_privileges(rows),
            "column_privileges" | "role_column_grants" => self.column_privileges(rows),
            "character_sets" => rows.add([
                ("character_set_name", "UTF8".into()),
                ("character_repertoire", "UCS".into()),
                ("form_of_use", "UTF8".into()),
                ("default_collate_catalog", (&self.system.name).into()),
            ]),
            "collations" => {
                for [name] in self.exported.fields("pg_collation", [1]) {
                    rows.add([
                        ("collation_catalog", (&self.system.name).into()),
                        ("collation_schema", "pg_catalog".into()),
                        ("collation_name", Some(name).into()),
                        ("pad_attribute", "NO PAD".into()),
                    ]);
                }
            }
            _ => self.add_constraints(rows, name),
        }
    }

    /// Returns the tables and views that the user may read.
    fn readable(&self) -> impl Iterator<Item = &Relation> {
        self.readable_with_sequences()
            .filter(|one| !matches!(one.kind, RelationKind::Sequence | RelationKind::Snapshot))
    }

    pub(super) fn readable_with_sequences(&self) -> impl Iterator<Item = &Relation> {
        let catalog = self.system.catalog();
        let who: Identity = self.system.acting();
        let reads = move |one: &&Relation| {
            let is_granted = |actor: Actor<'_>| {
                let of_columns = actor.held_on_any_column(&catalog.acl(one.securable()));
                !(actor.held(one.securable()) | actor.grantable(one.securable()) | of_columns)
                    .is_empty()
            };
            one.is_temporary() || Actor::acting(&catalog, who).is_some_and(is_granted)
        };
        let relations = match &self.table_names {
            Some(names) => self.objects.relations_named(names),
            None => self.objects.relations.iter().collect(),
        };
        relations.into_iter().filter(reads)
    }

    /// Returns the system tables and views whose rows are needed.
    fn system_relations(&self) -> impl Iterator<Item = &RelationRow> {
        let is_needed =
            |name: &str| self.table_names.as_ref().is_none_or(|names| names.contains(&name));
        self.exported.relations().iter().filter(move |one| one.kind != "i" && is_needed(&one.name))
    }

    /// Names a relation.
    pub(super) fn named<'a>(&'a self, one: &'a Relation) -> [Named<'a>; 3] {
        [
            ("table_catalog", (&self.system.name).into()),
            ("table_schema", (&one.schema_name).into()),
            ("table_name", (&one.name).into()),
        ]
    }

    fn schemata(&self, rows: &mut Rows<'_>) {
        for (_, name) in self.system.schemas().into_iter().filter(|(_, name)| name != "pg_toast") {
            let own = self.objects.namespaces.iter().find(|one| one.name == name);
            rows.add([
                ("catalog_name", (&self.system.name).into()),
                ("schema_name", name.into()),
                ("schema_owner", own.map_or(OWNER, |own| &own.ownership.name).into()),
            ]);
        }
    }

    fn tables(&self, rows: &mut Rows<'_>) {
        for one in self.readable() {
            let (kind, takes_rows) = match one.kind {
                RelationKind::Table if one.is_temporary() => ("LOCAL TEMPORARY", "YES"),
                RelationKind::Table => ("BASE TABLE", "YES"),
                RelationKind::View if self.simple_view(one).is_some() => ("VIEW", "YES"),
                RelationKind::View | RelationKind::MaterializedView => ("VIEW", "NO"),
                RelationKind::External => ("FOREIGN", "NO"),
                RelationKind::Sequence | RelationKind::Snapshot => continue,
            };
            let rest = [
                ("table_type", kind.into()),
                ("is_insertable_into", takes_rows.into()),
                ("is_typed", "NO".into()),
            ];
            rows.add(self.named(one).into_iter().chain(rest));
        }
        for one in self.system_relations() {
            rows.add([
                ("table_catalog", (&self.system.name).into()),
                ("table_schema", schema_of(one).into()),
                ("table_name", (&one.name).into()),
                ("table_type", if one.kind == "v" { "VIEW" } else { "BASE TABLE" }.into()),
                ("is_insertable_into", "NO".into()),
                ("is_typed", "NO".into()),
            ]);
        }
        for name in self.own {
            rows.add([
                ("table_catalog", (&self.system.name).into()),
                ("table_schema", INFORMATION_SCHEMA.into()),
                ("table_name", (*name).into()),
                ("table_type", "VIEW".into()),
            ]);
        }
    }

    fn domain_names<'a>(&'a self, domain: &'a enums::Enum) -> [Named<'a>; 3] {
        [
            ("domain_catalog", (&self.system.name).into()),
            ("domain_schema", (&domain.schema_name).into()),
            ("domain_name", (&domain.defined.name).into()),
        ]
    }

    fn domains(&self, rows: &mut Rows<'_>) {
        const OF_TYPE: [&str; 5] = ["data_", "character_", "numeric_", "datetime_", "udt_"];
        for one in self.objects.enums.iter().filter(|one| one.defined.domain().is_some()) {
            let value = &one.columns[0];
            let of_type = self
                .column(0, value)
                .into_iter()
                .filter(|(name, _)| OF_TYPE.iter().any(|start| name.starts_with(start)));
            let default = value.default.as_deref();
            rows.add(
                of_type.chain(self.domain_names(one)).chain([("domain_default", default.into())]),
            );
        }
    }

    fn columns(&self, rows: &mut Rows<'_>) {
        for one in self.readable() {
            let view = self.simple_view(one);
            for (at, column) in self.texts.columns(one).iter().enumerate() {
                let is_plain =
                    view.as_ref().is_some_and(|view| view.table_column(&column.name).is_some());
                let own = [
                    self.default(one, column),
                    ("column_type", column.own.0.into()),
                    ("compression_codec", (&column.own.1).into()),
                    ("is_updatable", yes_or_no(one.takes_rows() || is_plain)),
                ];
                let names = self.named(one).into_iter();
                let domain = column.domain_oid.and_then(|oid| self.objects.enum_by_oid(oid));
                let domain = domain.filter(|own| own.defined.domain().is_some());
                let names = names.chain(domain.into_iter().flat_map(|one| self.domain_names(one)));
                rows.add(
                    names.chain(self.column(at, column)).chain(own).chain(self.identity(column)),
                );
            }
        }
        for one in self.system_relations() {
            let Some(table) = self.exported.table(one.schema, &one.name) else { continue };
            for (at, column) in table.columns.iter().enumerate() {
                let names = [
                    ("table_catalog", (&self.system.name).into()),
                    ("table_schema", schema_of(one).into()),
                    ("table_name", (&one.name).into()),
                ];
                let column = Attribute {
                    name: column.name.clone(),
                    type_oid: column.type_oid,
                    not_null: column.not_null,
                    ..Attribute::default()
                };
                let column = self.column(at, &column);
                rows.add(names.into_iter().chain(column).chain([("is_updatable", "NO".into())]));
            }
        }
    }

    fn column<'a>(&'a self, at: usize, column: &'a Attribute) -> [Named<'a>; 22] {
        let found = self.exported.type_by_oid(column.type_oid);
        let own = self.objects.enum_by_oid(column.type_oid);
        let data_type = match found {
            Some(found) if found.is_array => Some("ARRAY".to_owned()),
            _ if enums::is_array(column.type_oid) => Some("ARRAY".to_owned()),
            _ if own.is_some()
                || values::extension_types::of_oid(column.type_oid)
                    .is_some_and(|own| !own.is_built_in()) =>
            {
                Some("USER-DEFINED".to_owned())
            }
            _ => types::written(self.exported, column.type_oid, None),
        };
        let (precision, radix, scale) = match column.type_oid {
            pg::INT2 | pg::INT4 | pg::INT8 => (integer_bits(column.type_oid), Some(2), Some(0)),
            pg::FLOAT4 => (Some(24), Some(2), None),
            pg::FLOAT8 => (Some(53), Some(2), None),
            pg::NUMERIC => match column.modifier {
                TypeModifier::Digits(precision, scale) => (Some(precision), Some(10), Some(scale)),
                _ => (None, Some(10), None),
            },
            _ => (None, None, None),
        };
        let is_time =
            matches!(column.type_oid, pg::TIME | pg::TIMESTAMP | pg::TIMESTAMPTZ | pg::INTERVAL);
        let time = match column.modifier {
            _ if column.type_oid == pg::DATE => Some(0),
            TypeModifier::SecondDigits(digits) => is_time.then_some(digits),
            _ => is_time.then_some(6),
        };
        let is_text = matches!(column.type_oid, pg::TEXT | pg::VARCHAR | pg::BPCHAR);
        let length = match column.modifier {
            TypeModifier::Length(length) if is_text => Some(length),
            TypeModifier::Bits(length) if matches!(column.type_oid, pg::BIT | pg::VARBIT) => {
                Some(length.cast_signed())
            }
            _ => None,
        };
        let bytes = is_text.then(|| length.map_or(1 << 30, |length| length.saturating_mul(4)));
        [
            ("column_name", (&column.name).into()),
            ("ordinal_position", (at + 1).into()),
            ("is_nullable", if column.not_null { "NO" } else { "YES" }.into()),
            ("data_type", data_type.into()),
            ("character_maximum_length", length.into()),
            ("character_octet_length", bytes.into()),
            ("numeric_precision", precision.into()),
            ("numeric_precision_radix", radix.into()),
            ("numeric_scale", scale.into()),
            ("datetime_precision", time.into()),
            ("collation_catalog", column.collation.as_ref().map(|_| &self.system.name).into()),
            ("collation_schema", column.collation.as_ref().map(|_| "pg_catalog").into()),
            ("collation_name", column.collation.as_ref().into()),
            ("udt_catalog", (&self.system.name).into()),
            ("udt_schema", own.map_or("pg_catalog", |own| &own.schema_name).into()),
            (
                "udt_name",
                own.map(|own| &own.defined.name).or(found.map(|found| &found.name)).into(),
            ),
            ("dtd_identifier", (at + 1).into()),
            ("is_self_referencing", "NO".into()),
            ("is_identity", yes_or_no(column.generation.is_some())),
            ("identity_generation", column.generation.into()),
            ("identity_cycle", "NO".into()),
            ("is_generated", if column.is_generated { "ALWAYS" } else { "NEVER" }.into()),
        ]
    }

    /// Returns the default of a column, or the expression that generates it.
    fn default(&self, table: &Relation, column: &Attribute) -> Named<'_> {
        let stored = || Some(self.texts.column_value(table, column.default.as_ref()?));
        if column.is_generated {
            return ("generation_expression", stored().into());
        }
        let names = self.texts.names;
        let serial = column.serial().and_then(|sequence| names.next_value(sequence));
        let named = serial.or_else(|| names.label(default_label(column)?, column.type_oid));
        ("column_default", named.or_else(stored).into())
    }

    /// Describes the sequence of an identity column.
    fn identity(&self, column: &Attribute) -> impl Iterator<Item = Named<'_>> {
        let sequence = column.sequence.filter(|_| column.generation.is_some());
        let sequence = sequence.and_then(|oid| self.objects.by_oid(oid)?.parts.sequence.as_ref());
        sequence.into_iter().flat_map(|sequence| {
            let options = &sequence.options;
            [
                ("identity_start", options.start.into()),
                ("identity_increment", options.increment.into()),
                ("identity_maximum", options.max.into()),
                ("identity_minimum", options.min.into()),
                ("identity_cycle", yes_or_no(options.cycles)),
            ]
        })
    }

    fn views(&self, rows: &mut Rows<'_>) {
        let may = ["is_trigger_updatable", "is_trigger_deletable", "is_trigger_insertable_into"];
        for one in self.readable().filter(|one| one.definition.is_some()) {
            let is_simple = self.simple_view(one).is_some();
            let check = one.row_security(&self.system.catalog()).and_then(|own| own.view.check);
            let rest = [
                ("view_definition", self.texts.listed_view(one).into()),
                (
                    "check_option",
                    check.map_or("none", meta::CheckOption::name).to_uppercase().into(),
                ),
                ("is_updatable", yes_or_no(is_simple)),
                ("is_insertable_into", yes_or_no(is_simple)),
            ];
            let may = may.map(|name| (name, "NO".into()));
            rows.add(self.named(one).into_iter().chain(rest).chain(may));
        }
    }

    fn simple_view(&self, one: &Relation) -> Option<sql::simple_view::SimpleView> {
        let catalog = self.system.catalog();
        crate::views::simple(&catalog, catalog.view_by_id(one.object?.table?)?)
    }

    /// Returns the grants on a relation from or to who asks, each with the name of its privilege.
    /// Those on a column are among them if it is named.
    fn grants<'a>(
        &'a self,
        one: &Relation,
        column: Option<&str>,
    ) -> Vec<(&'static str, [Named<'a>; 4])> {
        let (catalog, who) = (self.system.catalog(), self.system.acting());
        let grant = |grantor: &str, grantee: &str, privilege: &'static str, is_grantable| {
            (
                privilege,
                [
                    ("grantor", grantor.to_owned().into()),
                    ("grantee", grantee.to_owned().into()),
                    ("privilege_type", privilege.into()),
                    ("is_grantable", yes_or_no(is_grantable)),
                ],
            )
        };
        let Some(instance) = catalog.instance(who.tenant) else { return Vec::new() };
        let (actor, acl, mut all) = (
            Actor::of(instance, who.user),
            runtime::access::postgres::shown_acl(instance.catalog, one.securable()),
            Vec::new(),
        );
        let name = |role| catalog.role_name(role).unwrap_or("PUBLIC");
        let of_column = column.and_then(|name| acl.columns.get(name)).into_iter().flatten();
        for item in acl.items.iter().chain(of_column) {
            if item.grantee == meta::PUBLIC_ROLE
                || actor.inherits(item.grantee)
                || actor.inherits(item.grantor)
            {
                for (own, _, privilege) in item.privileges.each() {
                    let is_grantable = item.grantee == acl.owner || item.options.contains(own);
                    let new =
                        grant(name(item.grantor), name(item.grantee), privilege, is_grantable);
                    if !all.contains(&new) {
                        all.push(new);
                    }
                }
            }
        }
        all
    }

    fn table_privileges(&self, rows: &mut Rows<'_>) {
        for one in self.readable() {
            for (privilege, grant) in self.grants(one, None) {
                let below = if privilege == "SELECT" { "YES" } else { "NO" };
                let names = grant.into_iter().chain(self.named(one));
                rows.add(names.chain([("with_hierarchy", below.into())]));
            }
        }
    }

    fn column_privileges(&self, rows: &mut Rows<'_>) {
        for one in self.readable() {
            for column in &one.columns {
                for (_, grant) in self
                    .grants(one, Some(&column.name))
                    .into_iter()
                    .filter(|(privilege, _)| !["DELETE", "TRUNCATE", "TRIGGER"].contains(privilege))
                {
                    let names = grant.into_iter().chain(self.named(one));
                    rows.add(names.chain([("column_name", (&column.name).into())]));
                }
            }
        }
    }
}

pub(super) fn yes_or_no(is_so: bool) -> Cell<'static> {
    if is_so { "YES" } else { "NO" }.into()
}

pub(super) fn integer_bits(type_oid: i32) -> Option<i32> {
    match type_oid {
        pg::INT2 => Some(16),
        pg::INT4 => Some(32),
        pg::INT8 => Some(64),
        _ => None,
    }
}
