//! Gives a value of another type than its field has a field of its own, such as `load_float`.

use std::collections::{HashMap, HashSet};

use model::{ColumnKind, RowBatch, ValueType};

use super::batch::{column_name, takes, value_type};
use super::hypertable;
use crate::state::Session;

impl Session {
    /// Renames the fields that their columns would refuse. In a new field, the first type wins.
    pub fn separate_types(&self, database: &meta::Database, batches: &mut [RowBatch]) {
        let catalog = self.catalog();
        let mut new_fields: HashMap<(String, String), ColumnKind> = HashMap::new();
        for batch in batches.iter_mut().filter(|batch| hypertable(self, database, batch).is_none())
        {
            let table = catalog.table(database.id, &batch.table);
            let kind_of = |name: &str| Some(table?.column(name)?.kind);
            let sent_names: HashSet<_> =
                batch.fields.iter().map(|(name, _)| name.clone()).collect();
            for (name, values) in &mut batch.fields {
                let Ok(sent_type) = value_type(values.data_type()) else { continue };
                let sent = ColumnKind::Field(sent_type);
                let own = match table
                    .and_then(|table| table.column(&column_name(name, sent, kind_of)))
                {
                    // It converts its values.
                    Some(column) if column.exact_type.is_some() => continue,
                    Some(column) => column.kind,
                    None => *new_fields.entry((batch.table.clone(), name.clone())).or_insert(sent),
                };
                // Of two values for one column only the later would count.
                if !takes(own, sent)
                    && !sent_names.contains(&format!("{name}{}", suffix(sent_type)))
                {
                    name.push_str(suffix(sent_type));
                }
            }
        }
    }
}

fn suffix(value_type: ValueType) -> &'static str {
    match value_type {
        ValueType::I64 => "_integer",
        ValueType::U64 => "_unsigned",
        ValueType::F64 => "_float",
        ValueType::Bool => "_boolean",
        _ => "_string",
    }
}
