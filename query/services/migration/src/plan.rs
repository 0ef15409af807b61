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

/// For each column in PostgreSQL: the OID and the modifier of its type, and its own number.
pub(crate) type ColumnTypes = BTreeMap<String, (u32, i32, i16)>;

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) enums: Vec<Enum>,
    pub(crate) tables: Vec<Table>,
    /// Sequences, which defaults need.
    pub(crate) sequences: Vec<Step>,
    /// What is left out, apart from the parts of tables.
    pub(crate) notices: Vec<String>,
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
    /// Tells it from other tables of its name.
    pub(crate) origin: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) types: ColumnTypes,
    pub(crate) revision: Revision,
    pub(crate) is_uncounted: bool,
    pub(crate) key: Vec<String>,
    pub(crate) key_name: Option<String>,
    pub(crate) series: Option<Series>,
    /// The other server's query of its rows.
    pub(crate) query: String,
    /// Defaults, checks, indexes and comments.
    pub(crate) steps: Vec<Step>,
    /// Foreign keys and the use of sequences, which a subscription leaves for the end of the move.
    pub(crate) final_steps: Vec<Step>,
    pub(crate) notices: Vec<String>,
}

pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) type_sql: String,
    pub(crate) is_required: bool,
    /// An identity counts as one.
    pub(crate) has_default: bool,
    /// `GENERATED … AS IDENTITY`, with a leading blank.
    pub(crate) identity: String,
}

/// Statements that take effect together, and may be repeated.
pub(crate) struct Step {
    pub(crate) subject: String,
    /// The index, constraint or sequence whose existence shows that the step is done.
    pub(crate) creates: Option<String>,
    pub(crate) statements: Vec<String>,
}

impl Step {
    pub(crate) fn new(subject: String, statement: String) -> Self {
        Self { subject, creates: None, statements: vec![statement] }
    }

    pub(crate) fn creating(kind: &str, object: &str, statements: Vec<String>) -> Self {
        Self {
            subject: format!("{kind} {}", name(object)),
            creates: Some(object.to_owned()),
            statements,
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
    pub(crate) fn definition(&self) -> String {
        let column = |column: &Column| {
            let null = if column.is_required { " NOT NULL" } else { "" };
            format!("{} {}{null}{}", name(&column.name), column.type_sql, column.identity)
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
        let Some(series) = &self.series else { return format!("{start} USING heap") };
        let mut options =
            format!("tsdb.hypertable, tsdb.partition_column = {}", text(&series.time));
        if let Some(interval) = &series.chunk_interval {
            options += &format!(", tsdb.chunk_interval = {}", text(interval));
        }
        if !series.tags.is_empty() || self.kept_key() != self.key {
            // A key without the time has a value for each row, which would make a bad tag.
            options += &format!(", tsdb.segmentby = {}", text(&name_list(&series.tags)));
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
        for table in &self.tables {
            add(Some(&table.name), vec![table.definition()], &table.notices);
            add(Some(&table.name), statements(&table.steps), &[]);
        }
        add(None, statements(&self.sequences), &[]);
        for table in &self.tables {
            add(Some(&table.name), statements(&table.final_steps), &[]);
        }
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
