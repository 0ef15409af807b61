//! Users' functions, their parameters and triggers in information_schema.

use model::routine::{Event, Mode, Volatility};
use values::quoting;

use super::standard::{Named, Source, yes_or_no};
use crate::PG_CATALOG;
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::Relation;
use crate::pg_catalog::routines::{Function, TableTrigger};
use crate::pg_catalog::rows::{Cell, Rows};
use crate::pg_catalog::types;

impl Source<'_> {
    pub(super) fn routines(&self, rows: &mut Rows<'_>) {
        for one in &self.objects.functions {
            let (defined, language) = (&one.defined, one.language().to_uppercase());
            let result = ["data_type", "type_udt_catalog", "type_udt_schema", "type_udt_name"];
            let rest = [
                ("routine_catalog", (&self.system.name).into()),
                ("routine_schema", (&one.schema_name).into()),
                ("routine_name", (&defined.name).into()),
                ("routine_type", one.defined.kind().to_uppercase().into()),
                ("routine_body", if language == "SQL" { "SQL" } else { "EXTERNAL" }.into()),
                ("routine_definition", (&defined.body).into()),
                ("external_language", language.into()),
                ("parameter_style", "GENERAL".into()),
                ("is_deterministic", yes_or_no(defined.volatility == Volatility::Immutable)),
                ("sql_data_access", "MODIFIES".into()),
                ("is_null_call", yes_or_no(defined.is_strict)),
                ("security_type", "INVOKER".into()),
            ];
            let result = result.into_iter().zip(self.type_of(one, &defined.returns));
            rows.add(self.specific(one).into_iter().chain(rest).chain(result));
        }
    }

    pub(super) fn parameters(&self, rows: &mut Rows<'_>) {
        for function in &self.objects.functions {
            for (one, place) in function.defined.arguments.iter().zip(1_i32..) {
                let mode = match one.mode {
                    Mode::In => "IN",
                    Mode::InOut => "INOUT",
                    Mode::Out | Mode::Table => "OUT",
                };
                let rest = [
                    ("ordinal_position", place.into()),
                    ("parameter_mode", mode.into()),
                    ("is_result", "NO".into()),
                    ("as_locator", "NO".into()),
                    ("parameter_name", Some(&one.name).filter(|name| !name.is_empty()).into()),
                    ("parameter_default", self.texts.parameter_default(function, one).into()),
                ];
                let own = ["data_type", "udt_catalog", "udt_schema", "udt_name"]
                    .into_iter()
                    .zip(self.type_of(function, &one.type_name));
                rows.add(self.specific(function).into_iter().chain(rest).chain(own));
            }
        }
    }

    fn specific<'a>(&'a self, one: &'a Function) -> [Named<'a>; 3] {
        [
            ("specific_catalog", (&self.system.name).into()),
            ("specific_schema", (&one.schema_name).into()),
            ("specific_name", format!("{}_{}", one.defined.name, one.oid).into()),
        ]
    }

    /// Returns the standard's name of a type, and its catalog, schema and own name.
    fn type_of<'a>(&'a self, function: &'a Function, name: &'a str) -> [Cell<'a>; 4] {
        let Some(oid) = types::find(self.exported, name) else {
            return ["USER-DEFINED", &self.system.name, &function.schema_name, name]
                .map(Cell::from);
        };
        let found = self.exported.type_by_oid(oid);
        let standard = match found.is_some_and(|found| found.is_array) {
            true => "ARRAY".into(),
            false => types::written(self.exported, oid, None).into(),
        };
        [
            standard,
            (&self.system.name).into(),
            PG_CATALOG.into(),
            found.map(|found| &found.name).into(),
        ]
    }

    /// Adds a row for each event of a trigger. The standard has none for TRUNCATE.
    pub(super) fn triggers(&self, rows: &mut Rows<'_>) {
        for table in self.readable_with_sequences() {
            for TableTrigger { defined: one, .. } in self.triggers_of(table) {
                let arguments: Vec<_> =
                    one.arguments.iter().map(|text| quoting::text(text)).collect();
                let call =
                    format!("EXECUTE FUNCTION {}({})", quoted(&one.function), arguments.join(", "));
                for event in one.events.iter().filter(|event| **event != Event::Truncate) {
                    let so_far =
                        self.triggers_of(table).map(|other| &other.defined).filter(|other| {
                            (other.is_before, other.level()) == (one.is_before, one.level())
                                && other.events.contains(event)
                                && other.name <= one.name
                        });
                    rows.add([
                        ("trigger_catalog", (&self.system.name).into()),
                        ("trigger_schema", (&table.schema_name).into()),
                        ("trigger_name", (&one.name).into()),
                        ("event_manipulation", event.sql().into()),
                        ("event_object_catalog", (&self.system.name).into()),
                        ("event_object_schema", (&table.schema_name).into()),
                        ("event_object_table", (&table.name).into()),
                        ("action_order", so_far.count().into()),
                        ("action_condition", self.texts.trigger_condition(table, one).into()),
                        ("action_statement", (&call).into()),
                        ("action_orientation", one.level().into()),
                        ("action_timing", if one.is_before { "BEFORE" } else { "AFTER" }.into()),
                    ]);
                }
            }
        }
    }

    pub(super) fn triggers_of<'a>(
        &'a self,
        table: &'a Relation,
    ) -> impl Iterator<Item = &'a TableTrigger> {
        self.objects.triggers.iter().filter(move |one| one.table == table.oid)
    }
}
