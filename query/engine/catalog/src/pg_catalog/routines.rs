//! Users' functions and triggers in `pg_proc` and `pg_trigger`, and their definitions as text.

use model::routine::{Argument, Event, Language, Mode, Routine, Trigger, Volatility};
use table_definitions::written::Writer;
use values::quoting;

use crate::pg_catalog::exported::Exported;
use crate::pg_catalog::names::{is_plain, quoted};
use crate::pg_catalog::objects::{Objects, place, schema_oid, table_oid};
use crate::pg_catalog::rows::{Cell, Rows, text_array};
use crate::pg_catalog::types;

/// Where their OIDs begin. Each of the two tables counts by itself.
const FIRST: i64 = 1 << 28;

/// A function of a tenant.
#[derive(Debug)]
pub struct Function {
    pub(crate) oid: i32,
    schema: i32,
    pub(crate) schema_name: String,
    pub(crate) defined: Routine,
    pub(crate) object: meta::Securable,
    /// The same function with the schemas of users' types, if it names any.
    qualified: Option<Routine>,
}

/// A trigger of a tenant.
#[derive(Debug)]
pub(crate) struct TableTrigger {
    pub(crate) oid: i32,
    pub(crate) statement: String,
    pub(crate) table: i32,
    pub(crate) function: i32,
    pub(crate) places: Vec<i16>,
    pub(crate) defined: Trigger,
}

fn oid_of(number: i64) -> i32 {
    i32::try_from(FIRST + number % FIRST).unwrap_or(i32::MAX)
}

pub(super) fn function_oid(database: &meta::Database, routine: &Routine) -> i32 {
    oid_of((i64::from(database.id.0) << 10) + i64::from(routine.number))
}

/// Returns the functions of a database.
pub fn functions(database: &meta::Database) -> impl Iterator<Item = Function> {
    database.routines.iter().map(|one| Function {
        oid: function_oid(database, one),
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        object: meta::Securable::Function(database.id, one.number),
        defined: one.clone(),
        qualified: None,
    })
}

pub(super) fn triggers(catalog: &meta::Catalog, database: &meta::Database) -> Vec<TableTrigger> {
    let mut all = Vec::new();
    let full = |schema: Option<&String>, name: &str| {
        format!("{}.{}", quoted(schema.unwrap_or(&database.name)), quoted(name))
    };
    for (relation, table) in
        catalog.relations(database.id).filter_map(|one| Some((one, one.definition()?)))
    {
        let writer = Writer { table, is_plain, is_pretty: false };
        all.extend(table.triggers.iter().zip(0_i64..).map(|(one, at)| {
            TableTrigger {
                oid: oid_of((i64::from(relation.object_id().0) << 6) + at),
                statement: format!(
                    "CREATE {}",
                    writer.trigger(
                        one,
                        [
                            &full(None, &relation.name),
                            &full(one.function_database.as_ref(), &one.function)
                        ]
                    )
                ),
                table: table_oid(relation),
                function: catalog
                    .trigger_function(database.id, one)
                    .map_or(0, |(database, routine)| function_oid(database, routine)),
                places: one
                    .columns
                    .iter()
                    .filter_map(|id| table.position(*id))
                    .map(place)
                    .collect(),
                defined: one.clone(),
            }
        }));
    }
    all
}

fn is_variadic(routine: &Routine, argument: &Argument) -> bool {
    routine.is_variadic && routine.inputs().last().is_some_and(|last| std::ptr::eq(last, argument))
}

fn listed<'a>(
    routine: &Routine,
    arguments: impl Iterator<Item = &'a Argument>,
    default: impl Fn(&Argument) -> Option<String>,
) -> String {
    let written = |one: &Argument| {
        let mode = match one.mode {
            _ if is_variadic(routine, one) => "VARIADIC ",
            Mode::In if routine.is_procedure => "IN ",
            Mode::Out => "OUT ",
            Mode::InOut => "INOUT ",
            Mode::In | Mode::Table => "",
        };
        let name = if one.name.is_empty() { String::new() } else { quoted(&one.name) + " " };
        let default = default(one).map(|text| format!(" DEFAULT {text}"));
        format!("{mode}{name}{}{}", one.type_name, default.unwrap_or_default())
    };
    arguments.map(written).collect::<Vec<_>>().join(", ")
}

impl Function {
    /// Finds the schemas of its types, which a restore needs because it has no search path.
    pub(super) fn qualify_types(
        &mut self,
        types: &[super::enums::Enum],
        has_relation: impl Fn(&str) -> bool,
    ) {
        let mut own = self.defined.clone();
        for written in own
            .arguments
            .iter_mut()
            .map(|one| &mut one.type_name)
            .chain([&mut own.returns])
            .filter(|written| written.starts_with('"'))
        {
            let name = written[1..].rsplit_once('"').unwrap_or_default().0.replace("\"\"", "\"");
            let named = types.iter().filter(|one| one.defined.name == name);
            let of_type =
                named.min_by_key(|one| one.schema != self.schema).map(|one| &one.schema_name);
            if let Some(schema) = has_relation(&name).then_some(&self.schema_name).or(of_type) {
                *written = format!("{}.{written}", quoted(schema));
            }
        }
        self.qualified = (own != self.defined).then_some(own);
    }

    /// Returns the OID of a user's type or of a table's rows, as its signature names them.
    fn users_type(&self, objects: &Objects, written: &str) -> Option<i32> {
        let element = written.trim_end_matches("[]");
        let name = element.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\"");
        if let Some(table) = objects.relation(&self.schema_name, &name) {
            return (element == written).then(|| table.row_type());
        }
        let named = objects.enums.iter().filter(|one| one.defined.name == name);
        let found = named.min_by_key(|one| (one.schema != self.schema, one.oid))?;
        Some(found.oid + if element == written { 0 } else { super::enums::ARRAY_OFFSET })
    }

    /// Writes its arguments, each with the default that a function gives.
    pub(crate) fn arguments(&self, default: impl Fn(&Argument) -> Option<String>) -> String {
        let own = self.qualified.as_ref().unwrap_or(&self.defined);
        listed(own, own.arguments.iter().filter(|one| one.mode != Mode::Table), default)
    }

    pub(crate) fn result(&self) -> String {
        let own = self.qualified.as_ref().unwrap_or(&self.defined);
        let columns =
            listed(own, own.arguments.iter().filter(|one| one.mode == Mode::Table), |_| None);
        if !columns.is_empty() {
            return format!("TABLE({columns})");
        }
        format!("{}{}", if own.returns_set { "SETOF " } else { "" }, own.returns)
    }

    /// Returns the statement that creates it.
    pub fn statement(&self) -> String {
        let name = format!("{}.{}", quoted(&self.schema_name), quoted(&self.defined.name));
        let own = &self.defined;
        let mut clauses = match own.is_procedure {
            true => format!("LANGUAGE {}", self.language()),
            false => format!(
                "RETURNS {} LANGUAGE {} {}",
                self.result(),
                self.language(),
                self.volatility()
            ),
        };
        clauses.extend(
            own.is_strict
                .then_some(" STRICT")
                .into_iter()
                .chain(own.is_security_definer.then_some(" SECURITY DEFINER")),
        );
        for (name, value) in &own.settings {
            let values = crate::search_path::names(value)
                .filter(|all| name == "search_path" && !all.is_empty());
            let values: Vec<_> = values
                .unwrap_or_else(|| vec![value.clone()])
                .iter()
                .map(|one| quoting::text(one))
                .collect();
            clauses = format!("{clauses} SET {} TO {}", quoted(name), values.join(", "));
        }
        let (kind, arguments) =
            (own.kind().to_uppercase(), self.arguments(|one| one.default.clone()));
        format!(
            "CREATE OR REPLACE {kind} {name}({arguments}) {clauses} AS {}",
            quoting::text(&own.body)
        )
    }

    /// Returns its name with its schema and its arguments.
    pub fn signature(&self) -> String {
        let (schema, name) = (quoted(&self.schema_name), quoted(&self.defined.name));
        format!("{schema}.{name}({})", self.arguments(|_| None))
    }

    /// Returns it as the object that has an owner.
    pub fn securable(&self) -> meta::Securable {
        self.object
    }

    /// Returns the statement that gives it its comment.
    pub fn comment_statement(&self) -> Option<String> {
        let text = quoting::text(self.defined.comment.as_ref()?);
        Some(format!("COMMENT ON ROUTINE {} IS {text}", self.signature()))
    }

    pub(crate) fn language(&self) -> &'static str {
        if self.defined.language == Language::Sql { "sql" } else { "plpgsql" }
    }

    fn volatility(&self) -> &'static str {
        match self.defined.volatility {
            Volatility::Immutable => "immutable",
            Volatility::Stable => "stable",
            Volatility::Volatile => "volatile",
        }
    }
}

pub(super) fn add_functions(
    rows: &mut Rows<'_>,
    objects: &Objects,
    exported: &Exported,
    catalog: &meta::Catalog,
) {
    for one in &objects.functions {
        let type_oid = |name: &str| {
            types::find(exported, name)
                .or_else(|| one.users_type(objects, name))
                .or_else(|| super::extensions::find_type(name))
                .unwrap_or(values::pg_type::TEXT)
        };
        let (defined, language) = (
            &one.defined,
            exported.fields("pg_language", [0, 1]).find(|[_, name]| name == one.language()),
        );
        let all = || defined.arguments.iter();
        let ownership = super::acl::Ownership::of(catalog, one.object);
        let settings = defined.settings.iter().map(|(name, value)| format!("{name}={value}"));
        let variadic = all()
            .find(|one| is_variadic(defined, one))
            .map_or(0, |one| type_oid(one.type_name.trim_end_matches("[]")));
        let names =
            all().any(|one| !one.name.is_empty()).then(|| text_array(all().map(|one| &one.name)));
        let with_outputs = |cell| {
            if defined.outputs().next().is_some() || defined.is_variadic {
                cell
            } else {
                Cell::NULL
            }
        };
        let modes = all().map(|one| match one.mode {
            _ if is_variadic(defined, one) => 'v',
            Mode::In => 'i',
            Mode::Out => 'o',
            Mode::InOut => 'b',
            Mode::Table => 't',
        });
        // A procedure returns even a single output as a row.
        let returns = match defined.is_procedure && defined.outputs().next().is_some() {
            true => values::sql_type::RECORD,
            false => type_oid(&defined.returns),
        };
        rows.add([
            ("oid", one.oid.into()),
            ("proname", (&defined.name).into()),
            ("pronamespace", one.schema.into()),
            ("proowner", ownership.oid.into()),
            ("proacl", Cell::texts(ownership.acl.as_deref())),
            ("prosecdef", defined.is_security_definer.into()),
            ("provariadic", variadic.into()),
            ("proconfig", (!defined.settings.is_empty()).then(|| text_array(settings)).into()),
            ("prolang", language.and_then(|[oid, _]| oid.parse::<i32>().ok()).unwrap_or(0).into()),
            ("procost", 100_i32.into()),
            ("prorows", (1_000 * i32::from(defined.returns_set)).into()),
            ("prokind", defined.kind()[..1].into()),
            ("proisstrict", defined.is_strict.into()),
            ("proretset", defined.returns_set.into()),
            ("provolatile", one.volatility()[..1].into()),
            ("proparallel", "u".into()),
            ("pronargs", defined.inputs().count().into()),
            ("prorettype", returns.into()),
            ("proargtypes", Cell::vector(defined.input_types().into_iter().map(type_oid))),
            ("pronargdefaults", all().filter(|one| one.default.is_some()).count().into()),
            (
                "proallargtypes",
                with_outputs(Cell::array(all().map(|one| type_oid(&one.type_name)))),
            ),
            ("proargmodes", with_outputs(Cell::array(modes))),
            ("proargnames", names.into()),
            ("prosrc", (&defined.body).into()),
        ]);
    }
}

pub(super) fn add_triggers(rows: &mut Rows<'_>, objects: &Objects) {
    for one in &objects.triggers {
        let events = one.defined.events.iter().map(|event| match event {
            Event::Insert => 4,
            Event::Delete => 8,
            Event::Update => 16,
            Event::Truncate => 32,
        });
        rows.add([
            ("oid", one.oid.into()),
            ("tgrelid", one.table.into()),
            ("tgname", (&one.defined.name).into()),
            ("tgfoid", one.function.into()),
            (
                "tgtype",
                (i32::from(!one.defined.is_for_statement)
                    + 2 * i32::from(one.defined.is_before)
                    + events.sum::<i32>())
                .into(),
            ),
            ("tgenabled", if one.defined.is_enabled { "O" } else { "D" }.into()),
            ("tgnargs", one.defined.arguments.len().into()),
            ("tgattr", Cell::vector(&one.places)),
        ]);
    }
}
