//! One definition for every kind of table.
//!
//! Ordinary tables and hypertables store theirs. That of a series table is derived from its
//! columns: the time and the tags are its primary key.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use model::ordinary::{ColumnDefault, ColumnType, Index, IndexKey, IndexKind, OrdinaryTable};
use model::{Column, ColumnId, ColumnKind, TableSchema, ValueType};
use parking_lot::Mutex;
use sql::marks::{marked, unmarked};
use values::column_types;
use values::error::{Error, Result, nearest};

use crate::cells::{Destination, SeriesColumn};
use crate::row_rules::RowRules;
use crate::series::is_key;
use crate::{SERIES_HINT, batch_of};

/// For how many tables a session keeps what it has derived.
const RECENT_TABLES_MAX: usize = 8;

/// The definition of a table, if it differs from the stored one, and the schema of its rows.
type Derived = OnceLock<(Option<OrdinaryTable>, SchemaRef)>;

/// The columns, constraints and triggers of a table.
pub struct TableDefinition<'a> {
    schema: &'a TableSchema,
    definition: Cow<'a, OrdinaryTable>,
}

/// The target of a bound write. What is derived from it is computed once, and only if it is needed.
pub struct BoundTable {
    schema: Arc<TableSchema>,
    fires_triggers: bool,
    may_orphan: bool,
    rules: Option<Box<RowRules>>,
    strict_columns: Vec<usize>,
    derived: Arc<Derived>,
}

/// The last targets of a session, so that statements which run only once share what is derived from them.
#[derive(Debug, Default)]
pub struct RecentTables(Mutex<Vec<RecentTable>>);

#[derive(Debug)]
struct RecentTable {
    schema: Weak<TableSchema>,
    fires_triggers: bool,
    derived: Arc<Derived>,
}

/// A definition with the Arrow schema of its rows.
#[derive(Clone)]
pub struct Table<'a> {
    pub schema: &'a TableSchema,
    pub definition: &'a OrdinaryTable,
    pub columns: LazySchema<'a>,
    /// Whether it is a hypertable whose statement may remove keys that foreign keys refer to.
    pub may_orphan: bool,
    /// Present for the target of a statement that policies or views restrict.
    pub rules: Option<&'a RowRules>,
    /// The columns that refuse a computed value which needs a written cast.
    pub strict_columns: &'a [usize],
}

/// An Arrow schema that is made when it is first used. Foreign keys need none of their other tables.
#[derive(Clone)]
pub struct LazySchema<'a>(&'a OrdinaryTable, OnceLock<SchemaRef>);

impl Deref for LazySchema<'_> {
    type Target = SchemaRef;

    fn deref(&self) -> &SchemaRef {
        self.1.get_or_init(|| column_types::schema(self.0))
    }
}

impl<'a> TableDefinition<'a> {
    /// Returns the definition of a table.
    ///
    /// # Errors
    /// 42809 for a sequence.
    pub fn of(schema: &'a TableSchema) -> Result<Self> {
        crate::partitions::refuse_partition(schema, "this kind of change")?;
        let mut definition = schema.as_defined().ok_or_else(|| is_sequence(schema))?;
        if schema.is_plain_series() {
            add_storage(definition.to_mut(), schema);
        }
        Ok(Self { schema, definition })
    }

    /// Returns it for a write that fires no triggers.
    #[must_use]
    pub fn without_triggers(mut self) -> Self {
        if !self.definition.triggers.is_empty() {
            self.definition.to_mut().triggers.clear();
        }
        self
    }

    /// Returns it with the Arrow schema of its rows.
    pub fn table(&self) -> Table<'_> {
        Table::new(self.schema, &self.definition)
    }
}

impl BoundTable {
    /// Makes the target of a write that fires triggers, and looks for the children of removed keys.
    pub fn with_triggers(schema: Arc<TableSchema>, catalog: &meta::Catalog) -> Self {
        let may_orphan = schema.is_series() && catalog.is_referenced_hypertable(&schema);
        Self { fires_triggers: true, may_orphan, ..Self::without_triggers(schema) }
    }

    /// Makes the target of a write that fires no triggers.
    pub fn without_triggers(schema: Arc<TableSchema>) -> Self {
        Self {
            schema,
            fires_triggers: false,
            may_orphan: false,
            rules: None,
            strict_columns: Vec::new(),
            derived: Arc::default(),
        }
    }

    /// Returns it with what was derived for an earlier write of the same version of its table.
    #[must_use]
    pub fn among(self, recent: &RecentTables) -> Self {
        let (mut all, fires_triggers) = (recent.0.lock(), self.fires_triggers);
        let is_same = |other: &&RecentTable| {
            other.schema.as_ptr() == Arc::as_ptr(&self.schema)
                && other.fires_triggers == fires_triggers
        };
        if let Some(known) = all.iter().find(is_same) {
            return Self { derived: Arc::clone(&known.derived), ..self };
        }
        all.truncate(RECENT_TABLES_MAX - 1);
        let (schema, derived) = (Arc::downgrade(&self.schema), Arc::clone(&self.derived));
        all.insert(0, RecentTable { schema, fires_triggers, derived });
        self
    }

    /// Returns it with a definition of only some columns.
    #[must_use]
    pub fn narrowed(self, definition: OrdinaryTable) -> Self {
        let columns = column_types::schema(&definition);
        Self { derived: Arc::new(OnceLock::from((Some(definition), columns))), ..self }
    }

    /// Returns it with its [`Table::strict_columns`].
    #[must_use]
    pub fn with_strict_columns(self, strict_columns: Vec<usize>) -> Self {
        Self { strict_columns, ..self }
    }

    /// Returns it with the conditions that its rows must meet, if there are any.
    #[must_use]
    pub fn with_rules(self, rules: Option<RowRules>) -> Self {
        Self { rules: rules.map(Box::new), ..self }
    }

    /// Returns whether it has such conditions.
    pub fn has_rules(&self) -> bool {
        self.rules.is_some()
    }

    /// Returns the table as the catalog had it.
    pub fn schema(&self) -> &Arc<TableSchema> {
        &self.schema
    }

    /// Returns whether the write fires triggers.
    pub fn fires_triggers(&self) -> bool {
        self.fires_triggers
    }

    /// Returns its definition.
    ///
    /// # Errors
    /// As [`TableDefinition::of`].
    pub fn table(&self) -> Result<Table<'_>> {
        let (derived, columns) = match self.derived.get() {
            Some(derived) => derived,
            None => self.derive().map(|derived| self.derived.get_or_init(|| derived))?,
        };
        let schema = &*self.schema;
        let definition =
            derived.as_ref().or(schema.definition()).ok_or_else(|| is_sequence(schema))?;
        let columns = LazySchema(definition, OnceLock::from(Arc::clone(columns)));
        Ok(Table {
            schema,
            definition,
            columns,
            may_orphan: self.may_orphan,
            rules: self.rules.as_deref(),
            strict_columns: &self.strict_columns,
        })
    }

    fn derive(&self) -> Result<(Option<OrdinaryTable>, SchemaRef)> {
        let mut table = TableDefinition::of(&self.schema)?;
        if !self.fires_triggers {
            table = table.without_triggers();
        }
        let columns = column_types::schema(&table.definition);
        Ok(match table.definition {
            Cow::Owned(definition) => (Some(definition), columns),
            Cow::Borrowed(_) => (None, columns),
        })
    }
}

fn is_sequence(schema: &TableSchema) -> Error {
    Error::new("42809", format!("cannot change sequence \"{}\"", schema.name))
}

/// Adds what only a series table has: its stored key, integers without a sign, and defaults that have
/// the current rules without a mark.
fn add_storage(definition: &mut OrdinaryTable, table: &TableSchema) {
    let keys = table.columns.iter().filter(|column| is_key(column));
    let key = (!table.keyless).then(|| {
        let name = table.key_name.clone().unwrap_or_else(|| format!("{}_pkey", table.name));
        let keys = keys.map(|column| IndexKey::Column(column.id, false)).collect();
        Index::new(table.id, name, Default::default(), IndexKind::PrimaryKey, keys)
    });
    definition.indexes.extend(key);
    for (column, stored) in definition.columns.iter_mut().zip(&table.columns) {
        if stored.kind == ColumnKind::Field(ValueType::U64) {
            column.column_type = ColumnType::Native(DataType::UInt64);
        }
        if let Some(ColumnDefault::Expression(text)) = &mut column.default
            && unmarked(text) == text
        {
            *text = marked(text);
        }
    }
}

impl<'a> Table<'a> {
    pub(super) fn new(schema: &'a TableSchema, definition: &'a OrdinaryTable) -> Self {
        Self {
            schema,
            definition,
            columns: LazySchema(definition, OnceLock::new()),
            may_orphan: false,
            rules: None,
            strict_columns: &[],
        }
    }

    /// Returns an ordinary table or a hypertable.
    pub fn of(schema: &'a TableSchema) -> Result<Self> {
        Ok(Self::new(schema, schema.definition().ok_or_else(|| is_sequence(schema))?))
    }

    /// Returns a column of a series table, if it takes whatever a cast takes.
    pub fn cast_column(&self, at: usize) -> Option<&'a Column> {
        self.series_column(at).filter(|column| column.exact_type.is_none())
    }

    fn series_column(&self, at: usize) -> Option<&'a Column> {
        let defined = self.schema.is_plain_series().then(|| &self.definition.columns[at])?;
        // The positions differ only in a narrowed definition.
        let beside = self.schema.columns.get(at).filter(|column| column.id == defined.id);
        beside.or_else(|| self.schema.column(&defined.name))
    }

    /// Returns a column with the rules by which the values of an INSERT are converted for it.
    pub(crate) fn destination(&self, at: usize) -> Destination<'a> {
        let series =
            self.series_column(at).map(|stored| SeriesColumn { table: self.schema, stored });
        Destination { column: &self.definition.columns[at], series }
    }

    /// Returns its name, without the database.
    pub fn name(&self) -> &'a str {
        &self.schema.name
    }

    /// Returns the position of a column.
    pub fn column(&self, name: &str) -> Result<usize> {
        self.definition.column(name).map(|(at, _)| at).ok_or_else(|| {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", self.name());
            let error = Error::new("42703", message);
            if name == "time" && !self.schema.is_series() {
                return error.hint(SERIES_HINT);
            }
            match nearest(name, self.definition.columns.iter().map(|column| column.name.as_str())) {
                Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
                None => error,
            }
        })
    }

    /// Returns the positions of the columns that a list names; of all if it is empty.
    pub fn listed(&self, names: &[String]) -> Result<Vec<usize>> {
        if names.is_empty() {
            return Ok((0..self.definition.columns.len()).collect());
        }
        let mut positions = Vec::with_capacity(names.len());
        for name in names {
            let at = self.column(name)?;
            if positions.contains(&at) {
                return Err(Error::new(
                    "42701",
                    format!("column \"{name}\" specified more than once"),
                ));
            }
            positions.push(at);
        }
        Ok(positions)
    }

    /// Returns the position of the column with an id.
    pub fn position(&self, id: ColumnId) -> Result<usize> {
        let position = self.definition.position(id);
        position.ok_or_else(|| Error::internal("a constraint names a dropped column"))
    }

    /// Returns some columns of rows.
    pub(super) fn project(
        &self,
        rows: &RecordBatch,
        columns: &[ColumnId],
    ) -> Result<Vec<ArrayRef>> {
        columns.iter().map(|id| Ok(Arc::clone(rows.column(self.position(*id)?)))).collect()
    }

    pub(super) fn batch(&self, columns: Vec<ArrayRef>, count: usize) -> Result<RecordBatch> {
        batch_of(Arc::clone(&self.columns), columns, count)
    }
}
