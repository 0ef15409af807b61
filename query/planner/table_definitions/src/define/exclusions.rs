//! Exclusion constraints, and the keys whose values only the indexes of ordinary tables can compare.

use model::TableId;
use model::ordinary::{ColumnType, Index, IndexKey, IndexKind};
use sql::statement::ordinary::Exclusion;
use values::error::{Error, Result};

use super::constraints::column_key;
use super::draft::{Draft, Table};
use super::expressions::{Place, check_range, column_named, unnested};
use super::names::key_name;

impl Draft<'_> {
    pub(super) fn add_exclusion(
        &mut self,
        mut table: Table,
        name: Option<String>,
        new: &Exclusion,
    ) -> Result<()> {
        let mut keys = Vec::new();
        for (at, key) in new.keys.iter().enumerate() {
            let place = if new.overlap == Some(at) { Place::Overlap } else { Place::IndexKey };
            keys.push(match column_named(unnested(key)) {
                Some(column) => column_key(&table, &column, false)?,
                None => IndexKey::Expression(self.expression(&table, key, place)?),
            });
        }
        let predicate = new
            .predicate
            .as_ref()
            .map(|one| self.expression(&table, one, Place::Predicate))
            .transpose()?;
        let names: Vec<_> = new.keys.iter().map(key_name).collect();
        let id = self.new_id();
        let name = name.unwrap_or_else(|| self.constraint_name(&table, &names, "excl"));
        let (space, kind) = (table.definition.new_space(), IndexKind::Exclusion(new.overlap));
        let mut index = Index { predicate, ..Index::new(id, name, space, kind, keys) };
        index.key_rules = self.key_rules(&table, &index, None);
        table.definition.indexes.push(index);
        self.save(table)
    }

    /// Refuses the constraints of a table that no writer would uphold.
    pub(super) fn check_compared_keys(&self, id: TableId) -> Result<()> {
        let (table, is_series) = (self.table(id)?.definition, self.get(id)?.is_series());
        let column = |id| Some(&table.columns[table.position(id)?]);
        let mut by_bytes: Vec<_> = table
            .foreign_keys
            .iter()
            .flat_map(|key| &key.columns)
            .filter_map(|id| column(*id))
            .collect();
        for index in table.indexes.iter().filter(|index| index.is_unique() || index.is_exclusion())
        {
            if index.is_exclusion()
                && (is_series || table.partitioning.is_some() || table.is_partition)
            {
                let what = format!(
                    "the exclusion constraint \"{}\" of a hypertable or a partition",
                    index.name
                );
                return Err(Error::unsupported(what).hint("use an ordinary table, or UNIQUE"));
            }
            if index.nulls_are_equal && is_series {
                let what =
                    format!("NULLS NOT DISTINCT in the key \"{}\" of a hypertable", index.name);
                return Err(Error::unsupported(what).hint("declare its columns NOT NULL instead"));
            }
            for (at, key) in index.keys.iter().enumerate() {
                let IndexKey::Column(id, _) = key else { continue };
                let Some(own) = column(*id) else { continue };
                if index.kind == IndexKind::Exclusion(Some(at)) {
                    check_range(&own.column_type)?;
                } else if is_series || !matches!(own.column_type, ColumnType::Extension(_)) {
                    by_bytes.push(own);
                }
            }
        }
        let Some(own) = by_bytes.iter().find(|own| own.column_type.has_spellings()) else {
            return Ok(());
        };
        let what =
            format!("this key of the column \"{}\" of type {}", own.name, own.column_type.sql());
        Err(Error::unsupported(what).hint("use text, or another column"))
    }
}
