//! The views of information_schema that list constraints and sequences.

use model::ordinary::Timing;
use table_definitions::written::action_name;

use crate::information_schema::standard::{Named, Source, integer_bits, yes_or_no};
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::Relation;
use crate::pg_catalog::parts::{Constraint, ConstraintKind};
use crate::pg_catalog::rows::Rows;

impl Source<'_> {
    /// Adds the rows of one of these views; none for another name.
    pub(super) fn add_constraints(&self, rows: &mut Rows<'_>, name: &str) {
        let add = match name {
            "table_constraints" => Self::table_constraints,
            "check_constraints" => Self::check_constraints,
            "referential_constraints" => Self::referential_constraints,
            "key_column_usage" => Self::key_columns,
            "constraint_column_usage" => Self::used_columns,
            "constraint_table_usage" => Self::used_tables,
            "sequences" => Self::sequence,
            _ => return,
        };
        self.readable_with_sequences().for_each(|one| add(self, rows, one));
    }

    /// Names a constraint.
    fn constraint<'a>(&'a self, one: &'a Relation, name: &'a str) -> [Named<'a>; 3] {
        [
            ("constraint_catalog", (&self.system.name).into()),
            ("constraint_schema", (&one.schema_name).into()),
            ("constraint_name", name.into()),
        ]
    }

    fn table_constraints(&self, rows: &mut Rows<'_>, one: &Relation) {
        let mut add = |name: &str, kind: &str, timing: Timing| {
            let is_not_distinct =
                one.parts.indexes.iter().any(|index| index.name == name && index.nulls_are_equal);
            let nulls_distinct = if is_not_distinct { "NO" } else { "YES" };
            let rest = [
                ("constraint_type", kind.into()),
                ("is_deferrable", yes_or_no(timing != Timing::NotDeferrable)),
                ("initially_deferred", yes_or_no(timing == Timing::Deferred)),
                ("enforced", "YES".into()),
                ("nulls_distinct", (kind == "UNIQUE").then_some(nulls_distinct).into()),
            ];
            rows.add(self.constraint(one, name).into_iter().chain(self.named(one)).chain(rest));
        };
        for constraint in &one.parts.constraints {
            let (kind, timing) = match &constraint.kind {
                ConstraintKind::PrimaryKey => ("PRIMARY KEY", Timing::NotDeferrable),
                ConstraintKind::Unique => ("UNIQUE", Timing::NotDeferrable),
                ConstraintKind::Exclusion(_) => continue,
                ConstraintKind::Check(_) => ("CHECK", Timing::NotDeferrable),
                ConstraintKind::ForeignKey(reference) => ("FOREIGN KEY", reference.key.timing),
            };
            add(&constraint.name, kind, timing);
        }
        not_null(one).for_each(|(name, _)| add(&name, "CHECK", Timing::NotDeferrable));
    }

    fn check_constraints(&self, rows: &mut Rows<'_>, one: &Relation) {
        let checks = one.parts.constraints.iter().filter_map(|constraint| {
            Some((
                constraint.name.clone(),
                format!("({})", self.texts.condition(one, constraint.condition()?)),
            ))
        });
        for (name, clause) in checks.chain(not_null(one)) {
            rows.add(
                self.constraint(one, &name).into_iter().chain([("check_clause", clause.into())]),
            );
        }
    }

    fn referential_constraints(&self, rows: &mut Rows<'_>, one: &Relation) {
        for constraint in &one.parts.constraints {
            let Some(reference) = constraint.reference() else { continue };
            let parent = self.objects.by_oid(reference.parent);
            // A unique index alone is no constraint.
            let mut keys = parent.into_iter().flat_map(|parent| &parent.parts.constraints);
            let key = keys.find(|key| key.index == constraint.index && key.reference().is_none());
            let rest = [
                ("unique_constraint_catalog", key.map(|_| &self.system.name).into()),
                ("unique_constraint_schema", key.map(|_| &one.schema_name).into()),
                ("unique_constraint_name", key.map(|key| &key.name).into()),
                ("match_option", if reference.key.is_full { "FULL" } else { "NONE" }.into()),
                ("update_rule", action_name(reference.key.on_update).into()),
                ("delete_rule", action_name(reference.key.on_delete).into()),
            ];
            rows.add(self.constraint(one, &constraint.name).into_iter().chain(rest));
        }
    }

    fn key_columns(&self, rows: &mut Rows<'_>, one: &Relation) {
        for constraint in one.parts.constraints.iter().filter(|one| one.condition().is_none()) {
            let columns = constraint.places.iter().filter_map(|place| one.column(*place));
            for (column, position) in columns.zip(1_i32..) {
                let in_parent = constraint.reference().map(|_| position);
                let rest = [
                    ("column_name", (&column.name).into()),
                    ("ordinal_position", position.into()),
                    ("position_in_unique_constraint", in_parent.into()),
                ];
                let names = self.constraint(one, &constraint.name).into_iter();
                rows.add(names.chain(self.named(one)).chain(rest));
            }
        }
    }

    /// Returns the table and the columns that a constraint uses: the parent's for a foreign key.
    fn used<'a>(
        &'a self,
        one: &'a Relation,
        constraint: &'a Constraint,
    ) -> Option<(&'a Relation, &'a [i16])> {
        match constraint.reference() {
            Some(reference) => Some((self.objects.by_oid(reference.parent)?, &reference.places)),
            None => Some((one, &constraint.places)),
        }
    }

    fn used_columns(&self, rows: &mut Rows<'_>, one: &Relation) {
        for constraint in &one.parts.constraints {
            let Some((table, places)) = self.used(one, constraint) else { continue };
            for column in places.iter().filter_map(|place| table.column(*place)) {
                let names = self.constraint(one, &constraint.name).into_iter();
                let column = ("column_name", (&column.name).into());
                rows.add(names.chain(self.named(table)).chain([column]));
            }
        }
    }

    fn used_tables(&self, rows: &mut Rows<'_>, one: &Relation) {
        for constraint in one.parts.constraints.iter().filter(|one| one.condition().is_none()) {
            let Some((table, _)) = self.used(one, constraint) else { continue };
            rows.add(self.constraint(one, &constraint.name).into_iter().chain(self.named(table)));
        }
    }

    /// Adds a sequence, unless it is that of an identity column.
    fn sequence(&self, rows: &mut Rows<'_>, one: &Relation) {
        let Some(sequence) = one.parts.sequence.as_ref().filter(|one| !one.is_identity) else {
            return;
        };
        let options = &sequence.options;
        rows.add([
            ("sequence_catalog", (&self.system.name).into()),
            ("sequence_schema", (&one.schema_name).into()),
            ("sequence_name", (&one.name).into()),
            ("data_type", options.column_type.sql().into()),
            ("numeric_precision", integer_bits(sequence.type_oid).into()),
            ("numeric_precision_radix", 2_i32.into()),
            ("numeric_scale", 0_i32.into()),
            ("start_value", options.start.into()),
            ("minimum_value", options.min.into()),
            ("maximum_value", options.max.into()),
            ("increment", options.increment.into()),
            ("cycle_option", yes_or_no(options.cycles)),
        ]);
    }
}

/// Returns the NOT NULL columns of an ordinary table as CHECK constraints: names and conditions.
fn not_null(one: &Relation) -> impl Iterator<Item = (String, String)> {
    let columns = one.columns.iter().zip(1..);
    columns.filter(|(column, _)| column.not_null && one.parts.is_ordinary).map(|(column, place)| {
        let name = format!("{}_{}_{place}_not_null", one.schema, one.oid);
        (name, format!("{} IS NOT NULL", quoted(&column.name)))
    })
}
