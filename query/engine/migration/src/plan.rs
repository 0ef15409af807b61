//! The statements that recreate another database here, written as a dump writes them.
//!
//! A table is created with its columns and its key alone. All else is a [`Step`] after its rows,
//! which is left out with a notice if CnosDB refuses it.

use std::collections::{BTreeMap, HashMap};

use model::sqlstate::{DUPLICATE_TABLE, UNDEFINED_TABLE};
use values::error::{Error, Result};
use values::quoting::{name, text};

use crate::options::{Options, Series, names};
use crate::postgres::revision::Revision;
use crate::target::Row;
use crate::times::TimeColumn;

/// For each column in PostgreSQL: the OID and the modifier of its type, and its own number.
pub(crate) type ColumnTypes = BTreeMap<String, (u32, i32, i16)>;

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) enums: Vec<Enum>,
    /// Functions that tables may need. They are among the `objects` too, which tell of a refusal.
    pub(crate) first_steps: Vec<Step>,
    pub(crate) tables: Vec<Table>,
    /// Sequences, which defaults need.
    pub(crate) sequences: Vec<Step>,
    /// Roles and their memberships.
    pub(crate) roles: Vec<Step>,
    pub(crate) objects: Vec<Object>,
    /// Triggers, owners, privileges and jobs.
    pub(crate) last_steps: Vec<Step>,
    /// What is left out, apart from the parts of tables.
    pub(crate) notices: Vec<String>,
    /// What is left out although the rows may not give it again.
    pub(crate) warnings: Vec<String>,
}

/// A function or a view.
pub(crate) struct Object {
    pub(crate) step: Step,
    /// Whether it is the function that tells a table's present as an integer, which views inherit.
    pub(crate) is_early: bool,
    pub(crate) aggregate: Option<Aggregate>,
}

/// What a continuous aggregate has beside its view.
pub(crate) struct Aggregate {
    pub(crate) name: String,
    /// The table for its stored windows.
    pub(crate) history: Option<Table>,
    pub(crate) policy: Option<Step>,
}

#[derive(Clone, PartialEq, serde::Deserialize)]
pub(crate) struct Enum {
    pub(crate) name: String,
    /// As PostgreSQL writes it in a cast.
    pub(crate) qualified: String,
    pub(crate) labels: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Table {
    /// 0 in MySQL.
    pub(crate) oid: u32,
    pub(crate) schema: String,
    pub(crate) name: String,
    /// Its name in PostgreSQL, as SQL.
    pub(crate) qualified: String,
    /// Tells it from other tables of its name.
    pub(crate) origin: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) types: ColumnTypes,
    /// The generated columns that changes have. Their values are ignored.
    pub(crate) sent_generated: Vec<String>,
    pub(crate) revision: Revision,
    pub(crate) is_uncounted: bool,
    pub(crate) key: Vec<String>,
    pub(crate) key_name: Option<String>,
    pub(crate) series: Option<Series>,
    /// Whether it is a hypertable there.
    pub(crate) is_hypertable: bool,
    /// The column that divides it into chunks there.
    pub(crate) time: Option<TimeColumn>,
    pub(crate) is_partitioned: bool,
    /// Whether it gets the stored windows of an aggregate.
    pub(crate) is_history: bool,
    /// The other server's query of its rows.
    pub(crate) query: String,
    /// Defaults, checks, indexes and comments.
    pub(crate) steps: Vec<Step>,
    /// Sets the function that tells the present as an integer. Aggregates inherit it.
    pub(crate) clock: Option<Step>,
    /// Foreign keys, retention and the use of sequences, which a subscription leaves for the end of the move.
    pub(crate) final_steps: Vec<Step>,
    pub(crate) notices: Vec<String>,
}

pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) type_sql: String,
    pub(crate) is_required: bool,
    /// An identity counts as one.
    pub(crate) has_default: bool,
    /// Whether it is computed here, and so is not copied.
    pub(crate) is_generated: bool,
    /// The clause `GENERATED …` of such a column or of an identity, with a leading blank.
    pub(crate) generation: String,
}

/// Statements that take effect together, and may be repeated.
#[derive(Clone, Default)]
pub(crate) struct Step {
    pub(crate) subject: String,
    /// The index, constraint or sequence whose existence shows that the step is done.
    pub(crate) creates: Option<String>,
    /// A query that has a row if the step is done.
    pub(crate) done_if: Option<String>,
    pub(crate) statements: Vec<String>,
    /// The end of its only statement, which no preview shows.
    pub(crate) secret: Option<String>,
    /// Whether the copy goes on if its user lacks the privilege for it, or a node is too old.
    pub(crate) is_optional: bool,
}

impl Step {
    pub(crate) fn new(subject: String, statement: String) -> Self {
        Self { subject, statements: vec![statement], ..Self::default() }
    }

    pub(crate) fn optional(subject: String, statement: String) -> Self {
        Self { is_optional: true, ..Self::new(subject, statement) }
    }

    pub(crate) fn creating(kind: &str, object: &str, statements: Vec<String>) -> Self {
        Self {
            subject: format!("{kind} {}", name(object)),
            creates: Some(object.to_owned()),
            statements,
            ..Self::default()
        }
    }
}

impl Enum {
    pub(crate) fn definition(&self) -> String {
        let labels: Vec<_> = self.labels.iter().map(|label| text(label)).collect();
        format!("CREATE TYPE {} AS ENUM ({})", name(&self.name), labels.join(", "))
    }
}

impl Table {
    /// Returns whether it has chunks or partitions there, of which not all changes are sent.
    pub(crate) fn has_parts(&self) -> bool {
        self.is_hypertable || self.is_partitioned
    }

    /// Returns the names of the columns whose values are copied.
    pub(crate) fn copied_columns(&self) -> Vec<String> {
        let copied = self.columns.iter().filter(|column| !column.is_generated);
        copied.map(|column| column.name.clone()).collect()
    }

    pub(crate) fn definition(&self) -> String {
        self.definition_as(self.series.as_ref())
    }

    /// Returns the definition as a hypertable, or else as an ordinary table.
    pub(crate) fn definition_as(&self, series: Option<&Series>) -> String {
        let column = |column: &Column| {
            let null = if column.is_required { " NOT NULL" } else { "" };
            format!("{} {}{null}{}", name(&column.name), column.type_sql, column.generation)
        };
        let mut parts: Vec<_> = self.columns.iter().map(column).collect();
        if !self.key.is_empty() {
            let named = self.key_name.as_ref().map(|key| format!("CONSTRAINT {} ", name(key)));
            parts.push(format!(
                "{}PRIMARY KEY ({})",
                named.unwrap_or_default(),
                name_list(&self.kept_key())
            ));
        }
        let start = format!("CREATE TABLE {} ({})", name(&self.name), parts.join(", "));
        let Some(series) = series else { return format!("{start} USING heap") };
        let mut options =
            format!("tsdb.hypertable, tsdb.partition_column = {}", text(&series.time));
        if let Some(interval) = &series.chunk_interval {
            options += &format!(", tsdb.chunk_interval = {}", text(interval));
        }
        if !series.tags.is_empty() || self.kept_key() != self.key {
            // A key without the time has a value for each row, which would make a bad tag.
            options += &format!(", tsdb.segmentby = {}", text(&name_list(&series.tags)));
        }
        if self.is_history {
            options += ", tsdb.stored_until = ''";
        }
        format!("{start} WITH ({options})")
    }

    /// Returns the key here: that of a hypertable must have the time.
    fn kept_key(&self) -> Vec<String> {
        let time = self.series.as_ref().map(|series| &series.time);
        let added = time.filter(|time| !self.key.is_empty() && !self.key.contains(time));
        self.key.iter().chain(added).cloned().collect()
    }

    pub(crate) fn constraint(&self, constraint: &str, definition: &str) -> Step {
        let statement = format!(
            "ALTER TABLE {} ADD CONSTRAINT {} {definition}",
            name(&self.name),
            name(constraint)
        );
        Step::creating("constraint", constraint, vec![statement])
    }

    /// `kind` is `INDEX` or `UNIQUE INDEX`.
    pub(crate) fn index(&self, kind: &'static str, index: &str, definition: &str) -> Step {
        let statement =
            format!("CREATE {kind} {} ON {} {definition}", name(index), name(&self.name));
        Step::creating(&kind.to_lowercase(), index, vec![statement])
    }

    pub(crate) fn default_of(&self, column: &str, expression: &str) -> Step {
        let (table, column) = (name(&self.name), name(column));
        Step::new(
            format!("the default of {column}"),
            format!("ALTER TABLE {table} ALTER COLUMN {column} SET DEFAULT {expression}"),
        )
    }

    pub(crate) fn own_sequence(&mut self, column: &str, sequence: &str) {
        let (table, sequence) = (name(&self.name), name(sequence));
        let statement = format!("ALTER SEQUENCE {sequence} OWNED BY {table}.{}", name(column));
        self.final_steps.push(Step::new(format!("the owner of {sequence}"), statement));
    }

    pub(crate) fn comment(&mut self, column: Option<&str>, comment: &str) {
        let on = match column {
            _ if comment.is_empty() => return,
            Some(column) => format!("COLUMN {}.{}", name(&self.name), name(column)),
            None => format!("TABLE {}", name(&self.name)),
        };
        self.steps.push(Step::new(
            "a comment".to_owned(),
            format!("COMMENT ON {on} IS {}", text(comment)),
        ));
    }

    pub(crate) fn note_type(&mut self, column: &str, theirs: &str, ours: &str) {
        self.notices.push(format!("column {} of type {theirs} becomes {ours}", name(column)));
    }
}

impl Plan {
    /// Refuses options that name nothing, and tables that would share a name.
    pub(crate) fn checked(mut self, options: &Options) -> Result<Self> {
        let is_unused = |pattern: &&String| {
            !self.tables.iter().any(|table| names(pattern, &table.schema, &table.name))
        };
        let mut series = options.series.iter().map(|(table, _)| table);
        let unknown = series.find(|wanted| self.tables.iter().all(|table| table.name != **wanted));
        if let Some(missing) = options.tables.iter().find(is_unused).or(unknown) {
            return Err(Error::new(
                UNDEFINED_TABLE,
                format!("the other database offers no table \"{missing}\""),
            ));
        }
        let mut schemas = HashMap::new();
        for table in &mut self.tables {
            if let Some(other) = schemas.insert(table.name.clone(), table.schema.clone()) {
                return Err(name_clash(&table.name, [&other, &table.schema]));
            }
            if table.kept_key() != table.key {
                table
                    .notices
                    .push(format!("the primary key becomes ({})", name_list(&table.kept_key())));
            }
        }
        Ok(self)
    }

    /// Returns rows of a table's name and either a statement or a notice.
    pub(crate) fn preview(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut add = |table: Option<&String>, statements: Vec<String>, notices: &[String]| {
            rows.extend(statements.into_iter().map(|one| vec![table.cloned(), Some(one), None]));
            rows.extend(notices.iter().map(|one| vec![table.cloned(), None, Some(one.clone())]));
        };
        let statements =
            |steps: &[Step]| steps.iter().flat_map(|step| step.statements.clone()).collect();
        add(None, self.enums.iter().map(Enum::definition).collect(), &self.notices);
        add(None, Vec::new(), &self.warnings);
        for table in &self.tables {
            add(Some(&table.name), vec![table.definition()], &table.notices);
            add(Some(&table.name), statements(&table.steps), &[]);
        }
        add(None, statements(&self.sequences), &[]);
        add(None, statements(&self.roles), &[]);
        for Object { step, aggregate, .. } in &self.objects {
            let history = aggregate.iter().flat_map(|one| &one.history).map(Table::definition);
            let view = aggregate.as_ref().map(|one| &one.name);
            add(view, history.chain(step.statements.clone()).collect(), &[]);
        }
        for table in &self.tables {
            add(Some(&table.name), statements(table.clock.as_slice()), &[]);
            add(Some(&table.name), statements(&table.final_steps), &[]);
        }
        for aggregate in self.objects.iter().flat_map(|object| &object.aggregate) {
            add(Some(&aggregate.name), statements(aggregate.policy.as_slice()), &[]);
        }
        add(None, statements(&self.last_steps), &[]);
        rows
    }
}

pub(crate) fn name_clash(object: &str, [one, other]: [&str; 2]) -> Error {
    let message = format!("\"{object}\" is in both of the schemas \"{one}\" and \"{other}\"");
    Error::new(DUPLICATE_TABLE, message)
        .hint(format!("copy each schema into a database of its own, with tables = '{one}.*'"))
}

pub(crate) fn name_list(names: &[String]) -> String {
    names.iter().map(|one| name(one)).collect::<Vec<_>>().join(", ")
}
