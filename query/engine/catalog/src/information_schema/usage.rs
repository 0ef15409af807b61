//! The views of information_schema that tell what generated columns, views and triggers read.

use super::standard::Source;
use crate::pg_catalog::objects::{RelationKind, relation_oid};
use crate::pg_catalog::rows::Rows;
use crate::uses::read_by;

impl Source<'_> {
    pub(super) fn column_column_usage(&self, rows: &mut Rows<'_>) {
        for table in self.readable_with_sequences() {
            for generated in &table.columns {
                for read in generated.reads.iter().filter_map(|place| table.column(*place)) {
                    let columns = [
                        ("column_name", (&read.name).into()),
                        ("dependent_column", (&generated.name).into()),
                    ];
                    rows.add(self.named(table).into_iter().chain(columns));
                }
            }
        }
    }

    pub(super) fn view_table_usage(&self, rows: &mut Rows<'_>) {
        let catalog = self.system.catalog();
        for view in self.readable_with_sequences().filter(|one| one.kind == RelationKind::View) {
            let read = view.view.iter().flat_map(|own| read_by(&catalog, own.id));
            for table in read.filter_map(|id| self.objects.by_oid(relation_oid(&catalog, id))) {
                let names = [
                    ("view_catalog", (&self.system.name).into()),
                    ("view_schema", (&view.schema_name).into()),
                    ("view_name", (&view.name).into()),
                ];
                rows.add(names.into_iter().chain(self.named(table)));
            }
        }
    }

    pub(super) fn triggered_update_columns(&self, rows: &mut Rows<'_>) {
        for table in self.readable_with_sequences() {
            for trigger in self.triggers_of(table) {
                for column in trigger.places.iter().filter_map(|place| table.column(*place)) {
                    rows.add([
                        ("trigger_catalog", (&self.system.name).into()),
                        ("trigger_schema", (&table.schema_name).into()),
                        ("trigger_name", (&trigger.defined.name).into()),
                        ("event_object_catalog", (&self.system.name).into()),
                        ("event_object_schema", (&table.schema_name).into()),
                        ("event_object_table", (&table.name).into()),
                        ("event_object_column", (&column.name).into()),
                    ]);
                }
            }
        }
    }
}
