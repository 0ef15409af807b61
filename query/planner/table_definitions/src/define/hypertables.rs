//! Makes hypertables, changes their settings, and checks what their definitions may contain.

use model::hypertable::{Hypertable, INTEGER_NOW, Layout, UPSERT};
use model::ordinary::{ColumnType, IndexKey, IndexKind, OrdinaryColumn, OrdinaryTable, Relation};
use model::time::MICROSECOND_NS;
use model::{ColumnId, ColumnKind, TableId, TableSchema, sqlstate};
use sql::statement::ordinary::{Constraint, HypertableOptions, NewTable, ObjectKind, Rule};
use sql::statement::timescale::chunk_length;
use values::error::{Error, Result};

use super::declared_series::{check_series_stay, series_ids};
use super::draft::{Draft, Table};
use super::implied::{NULLABLE_TIME, free_time};
use crate::listed_options::{
    COMPRESS, DIMENSIONS, ORDER_BY, check_dimensions_stay, check_order, check_resets,
    follow_columns,
};

impl Draft<'_> {
    pub(super) fn create_hypertable(
        &mut self,
        table: &NewTable,
        options: &HypertableOptions,
    ) -> Result<()> {
        let Some(id) = self.create_table(table)? else { return Ok(()) };
        self.convert(id, options)?;
        // In TimescaleDB this statement enables compression. A dump writes it for every hypertable.
        if !self.scope.is_restoring
            && let Some(mut own) = self.get(id)?.hypertable().cloned()
            && !own.is_implied
            && own.segment_by.is_none()
            && COMPRESS.iter().all(|name| !own.options.contains_key(*name))
        {
            own.options.insert("columnstore".to_owned(), "true".to_owned());
            self.define(id, Relation::Hypertable(own))?;
        }
        Ok(())
    }

    /// Converts a table of either kind.
    pub(super) fn make_hypertable(
        &mut self,
        name: &[String],
        options: &HypertableOptions,
    ) -> Result<()> {
        let found = self.find(ObjectKind::Table, name)?.clone();
        (self.scope.allow)(found.database, None)?;
        (self.scope.allow)(found.database, Some(found.id))?;
        if found.definition().is_none() {
            let mut declared = definition_of(&found)?;
            declared.checks.clone_from(&found.rules.checks);
            // `convert` chooses the time.
            let mut hypertable = Hypertable::new(declared, ColumnId::TIME);
            hypertable.chunk_ns = found.chunk_ns();
            hypertable.drop_after.clone_from(&found.rules.drop_after);
            hypertable.series = series_ids(&hypertable.definition, found.rules.series.as_deref());
            self.define(found.id, Relation::Hypertable(hypertable))?;
            self.add_constraints(found.id, &Vec::from_iter(key_of(&found)))?;
        }
        self.convert(found.id, options)
    }

    /// Returns the type that a field of a hypertable has for that of an ordinary column. Timestamps
    /// are narrow in arrays, and in the history of a view.
    pub(super) fn field_type(&self, id: TableId, written: &ColumnType) -> Result<ColumnType> {
        let is_narrow = self.get(id)?.name.starts_with(model::hypertable::HISTORY_PREFIX)
            || matches!(written, ColumnType::Array(_));
        Ok(if is_narrow { written.narrow() } else { written.clone() })
    }

    /// Notes that a statement has declared whether a column takes NULL, in case that is the time.
    pub(super) fn forget_nullable_time(&mut self, id: TableId, column: ColumnId) -> Result<()> {
        if let Some(Relation::Hypertable(table)) = self.touch(id)?.relation.as_deref_mut()
            && table.time == column
        {
            table.options.remove(NULLABLE_TIME);
        }
        Ok(())
    }

    fn convert(&mut self, id: TableId, options: &HypertableOptions) -> Result<()> {
        let mut table = self.table(id)?;
        let at = time_column(&table, options.time.as_deref())?;
        let time = table.definition.columns[at].id;
        let known = self.get(id)?.hypertable().cloned();
        let mut known = known.unwrap_or_else(|| Hypertable::new(Default::default(), time));
        let moves_time = known.is_implied && known.time != time;
        if moves_time {
            let old_time = known.time;
            free_time(&mut known, old_time);
            table.definition = known.definition.clone();
        }
        for column in &mut table.definition.columns {
            column.column_type = self.field_type(id, &column.column_type)?;
        }
        let column = &mut table.definition.columns[at];
        if options.is_implied && !column.not_null {
            known.options.insert(NULLABLE_TIME.to_owned(), "true".to_owned());
        } else {
            known.options.remove(NULLABLE_TIME);
        }
        (column.column_type, column.not_null) = (column.column_type.narrow(), true);
        let (definition, is_implied) = (table.definition, options.is_implied);
        let had_integer_time = known.has_integer_time();
        let mut hypertable = Hypertable { definition, time, is_implied, ..known };
        if moves_time {
            hypertable.layout = chosen_layout(&hypertable);
        }
        if hypertable.has_integer_time() != had_integer_time {
            hypertable.chunk_ns = hypertable.default_chunk();
        }
        if !hypertable.has_integer_time() {
            hypertable.chunk_ns = self.scope.default_chunk_ns.unwrap_or(hypertable.chunk_ns);
        }
        if let Some(name) = &options.indexed_series {
            let segment_by = Some(vec![self.table(id)?.column(name)?.1.id]);
            hypertable.layout = chosen_layout(&Hypertable { segment_by, ..hypertable.clone() });
        }
        self.define(id, Relation::Hypertable(hypertable))?;
        self.set_options(id, options)
    }

    pub(super) fn set_options(&mut self, id: TableId, options: &HypertableOptions) -> Result<()> {
        if let Some(columns) = &options.series {
            self.declare_series(id, columns.as_deref())?;
        }
        if self.get(id)?.is_plain_series()
            && options.segment_by.is_none()
            && options.others.is_empty()
        {
            let rules = &mut self.touch(id)?.rules;
            let length = options.chunk_interval.as_deref().map(chunk_length).transpose()?;
            rules.chunk_ns = length.or(rules.chunk_ns);
            rules.drop_after = options.drop_after.clone().unwrap_or(rules.drop_after.take());
            return rules.drop_after.as_deref().map_or(Ok(()), check_age);
        }
        let table = self.table(id)?;
        let mut hypertable =
            self.get(id)?.hypertable().cloned().ok_or_else(|| not_hypertable(&table.name))?;
        let is_integer = hypertable.has_integer_time();
        // Earlier releases stored options unchecked, and their dumps must still be restored.
        let is_checked = !self.scope.is_restoring;
        if let Some(text) = &options.chunk_interval {
            if let Some(time) =
                hypertable.column(hypertable.time).filter(|_| is_checked && is_integer)
            {
                interval_of(time, text)?;
            }
            hypertable.chunk_ns =
                if is_integer { integer_span(text)? } else { chunk_length(text)? };
        }
        if let Some(names) = &options.segment_by {
            let id_of = |name: &String| Ok(table.column(name)?.1.id);
            let ids = names.as_ref().map(|names| names.iter().map(id_of).collect::<Result<_>>());
            hypertable.segment_by = ids.transpose()?;
        }
        if let Some(age) = &options.drop_after {
            age.as_deref().filter(|_| !is_integer).map(check_age).transpose()?;
            hypertable.drop_after.clone_from(age);
        }
        for (name, value) in &options.others {
            for synonyms in [&COMPRESS[..], &ORDER_BY] {
                if synonyms.contains(&name.as_str()) {
                    hypertable.options.retain(|other, _| !synonyms.contains(&other.as_str()));
                }
            }
            match value {
                Some(value) => hypertable.options.insert(name.clone(), value.clone()),
                None => hypertable.options.remove(name),
            };
        }
        let names = options
            .others
            .iter()
            .map(|(name, _)| name.as_str())
            .filter(|name| ![UPSERT, INTEGER_NOW, DIMENSIONS].contains(name));
        let (orders, names): (Vec<_>, Vec<_>) = names.partition(|name| name.ends_with("orderby"));
        if is_checked {
            check_resets(options)?;
            check_order(&hypertable, options)?;
        }
        if let Some(name) = orders.first() {
            self.notice(format!(
                "{name} gives its first field an index: rows stay in the order of time"
            ));
        }
        if !names.is_empty() {
            self.notice(format!(
                "{} changes nothing: CnosDB compresses all rows, and keeps them in the order of time",
                names.join(", ")
            ));
        }
        self.define(id, Relation::Hypertable(hypertable))
    }

    /// Returns whether a name is free here, and is that of TimescaleDB's index on a hypertable's time.
    pub(super) fn skips_default_index(&mut self, dotted: &[String]) -> Result<bool> {
        let Ok((database, name)) = (self.scope.resolve)(dotted) else { return Ok(false) };
        let is_named = |one: &&TableSchema| {
            one.hypertable().is_some() && name == format!("{}_{}_idx", one.name, one.time_name())
        };
        let found = self.relations(database).find(is_named).map(|table| table.id);
        let Some(id) = found.filter(|_| !self.is_taken(database, &name)) else { return Ok(false) };
        (self.scope.allow)(database, Some(id))?;
        self.notice(format!(
            "there is no default index \"{name}\" to drop: CnosDB keeps rows in the order of time"
        ));
        Ok(true)
    }

    /// Checks a hypertable that the statement has changed, and chooses its layout.
    pub(super) fn settle_hypertable(&mut self, id: TableId) -> Result<()> {
        let Some(mut hypertable) = self.get(id).ok().and_then(TableSchema::hypertable).cloned()
        else {
            return Ok(());
        };
        let table = self.table(id)?;
        check_definition(&table, &hypertable)?;
        let old = self.scope.catalog.table_by_id(id).and_then(|old| old.hypertable());
        self.check_references(&table, &hypertable)?;
        check_series_stay(&table.name, &hypertable, old)?;
        super::user_types::check_series_fields(&table.definition)?;
        let time = hypertable.time;
        for column in hypertable.definition.columns.iter_mut().filter(|one| one.id == time) {
            column.column_type = column.column_type.narrow();
        }
        let segment_by = hypertable.segment_by.iter_mut();
        segment_by.for_each(|ids| ids.retain(|id| table.definition.position(*id).is_some()));
        if let Some(old) = old {
            check_dimensions_stay(&table.name, &hypertable, old)?;
            follow_columns(&mut hypertable, old);
            // Also an empty `segmentby` replaces the tag that an index gave.
            if old.segment_by.is_none() && hypertable.segment_by.is_some() {
                hypertable.layout = chosen_layout(&hypertable);
            }
        }
        // A layout that was kept for the sake of a materialized view stays until keys or segments change.
        check_integer_time(&table.name, &hypertable, old)?;
        let best = chosen_layout(&hypertable);
        if old.map(chosen_layout).unwrap_or_default() != best
            || !hypertable.allows(&hypertable.layout)
        {
            hypertable.layout = best;
        }
        // A dump adds the key after the option.
        if hypertable.upserts()
            && hypertable.unique_indexes().count() > 0
            && !hypertable.has_only_stored_key()
        {
            let what = format!("upsert for the keys of \"{}\"", table.name);
            return Err(Error::unsupported(what)
                .hint("it needs a single key that is the time and the tags"));
        }
        self.define(id, Relation::Hypertable(hypertable))
    }

    /// Refuses the foreign keys from and to a hypertable that no writer would uphold.
    fn check_references(&self, table: &Table, hypertable: &Hypertable) -> Result<()> {
        let is_series = |id| self.get(id).is_ok_and(TableSchema::is_series);
        let children = self.tables_referring(table.database, |key| key.parent == table.id);
        let parents = table.definition.foreign_keys.iter().map(|key| key.parent);
        let mut joined = parents.chain(children.iter().map(|child| child.id));
        if joined.any(|id| self.get(id).is_ok_and(|other| other.database != table.database)) {
            return Err(super::constraints::hypertable_across_schemas());
        }
        if table.definition.foreign_keys.iter().any(|key| is_series(key.parent))
            || children.iter().any(|child| is_series(child.id))
        {
            return Err(Error::unsupported("a foreign key between two hypertables")
                .hint("drop the foreign key, or keep an ordinary table"));
        }
        let was_ordinary =
            self.scope.catalog.table_by_id(table.id).is_some_and(|old| !old.is_series());
        match children
            .first()
            .filter(|_| was_ordinary || hypertable.definition.partitioning.is_some())
        {
            Some(child) => Err(Error::unsupported(format!(
                "a foreign key from \"{}\" to the new hypertable \"{}\"",
                child.name, table.name
            ))
            .hint("drop the foreign key, and add it afterwards")),
            None => Ok(()),
        }
    }
}

/// Returns the layout for a definition. In a key such as `(item, seconds, nanoseconds)`, the integers
/// behind an integer time refine it: as tags they would make a series of each row.
fn chosen_layout(table: &Hypertable) -> Layout {
    let best = table.best_layout();
    let key = table.unique_indexes().find(|key| table.is_key_of(key, &best));
    let Some(key) = key.filter(|_| table.has_integer_time() && !table.upserts()) else {
        return best;
    };
    let leading: Vec<_> = key.leading_columns().take_while(|id| *id != table.time).collect();
    let names_series = |id: &ColumnId| {
        leading.is_empty()
            || leading.contains(id)
            || table.segment_by.iter().flatten().any(|one| one == id)
            || table.column(*id).is_some_and(|column| !column.column_type.is_integer())
    };
    let tags: Vec<_> = best.tags.iter().copied().filter(names_series).collect();
    Layout { is_keyed: tags == best.tags, tags }
}

/// Returns the tag that an index has given to a table: neither a key nor `segmentby` explains it.
pub fn indexed_tag(table: &Hypertable) -> Option<&OrdinaryColumn> {
    let [tag] = table.layout.tags[..] else { return None };
    table.column(tag).filter(|_| table.segment_by.is_none() && table.best_layout().tags.is_empty())
}

/// Returns the error for a table that has to be a hypertable.
pub fn not_hypertable(table: &str) -> Error {
    Error::new(sqlstate::WRONG_OBJECT_TYPE, format!("table \"{table}\" is not a hypertable"))
        .hint("convert it with create_hypertable")
}

/// Reads the interval of a dimension: in nanoseconds for a time, or as an integer of the column's type.
///
/// # Errors
/// 22023 if it does not suit the column.
pub fn interval_of(column: &OrdinaryColumn, text: &str) -> Result<i64> {
    let max = match column.column_type {
        ColumnType::I16 => i16::MAX.into(),
        ColumnType::I32 => i32::MAX.into(),
        ColumnType::I64 => i64::MAX,
        // Only a dimension that divides chunks needs a whole second.
        _ => match text.trim().parse::<u32>() {
            Ok(microseconds @ 1..) => return Ok(i64::from(microseconds) * MICROSECOND_NS),
            _ => return chunk_length(text),
        },
    };
    Some(integer_span(text)?).filter(|span| *span <= max).ok_or_else(|| {
        let message =
            format!("invalid interval for \"{}\": must be between 1 and {max}", column.name);
        Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
    })
}

/// Reads the length of a chunk, or an age, in the unit of an integer time.
fn integer_span(text: &str) -> Result<i64> {
    text.trim().parse().ok().filter(|span| *span > 0).ok_or_else(|| {
        let message = format!("invalid interval \"{text}\" for an integer time");
        Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint("give a positive integer")
    })
}

/// Checks that the chunks and the retention of a hypertable are in the unit of its time.
fn check_integer_time(name: &str, new: &Hypertable, old: Option<&Hypertable>) -> Result<()> {
    let is_integer = new.has_integer_time();
    if old.is_some_and(|old| old.time == new.time && old.has_integer_time() != is_integer) {
        let what = format!("changing the time of \"{name}\" to or from an integer");
        return Err(Error::unsupported(what).hint("copy the rows into a new hypertable"));
    }
    let (fault, hint) = match (is_integer, new.options.contains_key(INTEGER_NOW), &new.drop_after) {
        (true, true, Some(age)) => return integer_span(age).map(drop),
        (true, false, Some(_)) => ("is not set", "retention needs it: call set_integer_now_func"),
        (false, true, _) => ("has no use", "only an integer time needs one"),
        _ => return Ok(()),
    };
    let message = format!("the integer_now function of \"{name}\" {fault}");
    Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint(hint))
}

fn check_age(text: &str) -> Result<()> {
    let is_positive = |(months, days, ns): (i32, i32, i64)| {
        months >= 0 && days >= 0 && ns >= 0 && (months, days, ns) != (0, 0, 0)
    };
    let has_unit = text.trim().parse::<f64>().is_err();
    if has_unit && values::interval::parse(text).is_some_and(is_positive) {
        return Ok(());
    }
    let message = format!("drop_after must be a positive interval, not \"{text}\"");
    Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
        .hint("write it as INTERVAL '30 days'"))
}

/// Returns the columns of a series table with the types that hold all its values.
fn definition_of(series: &TableSchema) -> Result<OrdinaryTable> {
    let mut table = super::tables::empty_table();
    for column in &series.columns {
        if column.shape.is_some() {
            let what = format!("the geometry column \"{}\" in a hypertable", column.name);
            return Err(Error::unsupported(what).hint("keep the series table"));
        }
        table
            .columns
            .push(OrdinaryColumn { id: ColumnId(table.next_column), ..column.as_defined() });
        table.next_column += 1;
    }
    Ok(table)
}

/// Returns the primary key of a series table.
fn key_of(table: &TableSchema) -> Option<Constraint> {
    let key = table.columns.iter().filter(|column| !matches!(column.kind, ColumnKind::Field(_)));
    let rule = Rule::PrimaryKey(key.map(|column| column.name.clone()).collect());
    (!table.keyless).then(|| Constraint::new(table.key_name.clone(), rule))
}

fn is_time(column: &OrdinaryColumn) -> bool {
    matches!(
        column.column_type.narrow(),
        ColumnType::Timestamp | ColumnType::TimestampTz | ColumnType::Date
    )
}

/// Returns the position of the time column: the one that is named, or else the first timestamp.
fn time_column(table: &Table, name: Option<&str>) -> Result<usize> {
    if let Some(name) = name {
        return table.column(name).map(|(at, _)| at);
    }
    let columns = || table.definition.columns.iter();
    let timestamp = columns().position(|one| is_time(one) && one.column_type != ColumnType::Date);
    timestamp.or_else(|| columns().position(is_time)).ok_or_else(|| {
        let message = format!("hypertable \"{}\" has no column for its time", table.name);
        Error::new(sqlstate::INVALID_TABLE_DEFINITION, message)
            .hint("add a column of type timestamptz")
    })
}

fn check_definition(table: &Table, hypertable: &Hypertable) -> Result<()> {
    let invalid = |message: String| Error::new(sqlstate::INVALID_TABLE_DEFINITION, message);
    let Some(time) = hypertable.column(hypertable.time).filter(|time| time.not_null) else {
        return Err(invalid(format!(
            "the time column of \"{}\" must stay, and be NOT NULL",
            table.name
        )));
    };
    if !is_time(time) && !time.column_type.is_integer() {
        let what = format!("the time column \"{}\" of type {}", time.name, time.column_type.sql());
        return Err(Error::unsupported(what).hint("use timestamptz, timestamp, date or an integer"));
    }
    if time.generated().is_some() {
        let message = format!("the time column \"{}\" cannot be generated", time.name);
        return Err(invalid(message).hint("set it in a BEFORE trigger, or give it a default"));
    }
    for index in hypertable.unique_indexes() {
        let is_plain = index.keys.iter().all(|key| matches!(key, IndexKey::Column(..)));
        if !is_plain || index.predicate.is_some() {
            let what = "a unique index of a hypertable with an expression or WHERE";
            return Err(Error::unsupported(what).hint("name only columns"));
        }
        if index.leading_columns().all(|id| id != time.id) {
            let kind =
                if index.kind == IndexKind::PrimaryKey { "primary key" } else { "unique index" };
            let message = format!(
                "cannot create a unique index without the column \"{}\" (used in partitioning)",
                time.name
            );
            return Err(invalid(message).hint(format!(
                "add \"{}\" to the {kind} \"{}\", or create an ordinary table with USING heap",
                time.name, index.name
            )));
        }
    }
    Ok(())
}
