//! Translates the definition of a PostgreSQL table: types, defaults, constraints and indexes.

use serde::Deserialize;
use values::quoting::{name, text};

use crate::options::{Options, names};
use crate::plan::{Column, Enum, Step, Table, name_list};

const SAME_TYPES: [&str; 16] = [
    "bool",
    "int2",
    "int4",
    "int8",
    "float4",
    "float8",
    "text",
    "varchar",
    "bytea",
    "date",
    "time",
    "timestamp",
    "timestamptz",
    "uuid",
    "json",
    "jsonb",
];

#[derive(Deserialize)]
pub(super) struct Relation {
    pub(super) oid: u32,
    database: String,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) qualified: String,
    /// Its `relkind`; `F` for a function, `P` for a procedure, `A` for other routines.
    pub(super) kind: char,
    pub(super) is_partition: bool,
    /// The tables that it inherits from.
    pub(super) parents: Vec<u32>,
    pub(super) schema_oid: u32,
    pub(super) owner: String,
    /// Whether it is a `SECURITY DEFINER` function.
    pub(super) is_definer: bool,
    /// The options of a view, as SQL.
    pub(super) options: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Sequence {
    pub(super) oid: u32,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) qualified: String,
    pub(super) type_sql: String,
    start: i64,
    pub(super) increment: i64,
    min: i64,
    max: i64,
    cycles: bool,
    pub(super) is_readable: bool,
    pub(super) table_oid: Option<u32>,
    column: Option<String>,
    pub(super) is_identity: bool,
    pub(super) next: Option<i64>,
}

/// A row of `table.sql`.
#[derive(Deserialize)]
pub(super) struct Definition {
    comment: String,
    columns: Vec<Attribute>,
    constraints: Vec<Constraint>,
    indexes: Vec<Index>,
    left_out: Vec<String>,
}

#[derive(Deserialize)]
struct Attribute {
    name: String,
    number: i16,
    type_oid: u32,
    modifier: i32,
    declared: String,
    /// The type under its domains.
    base: String,
    base_modifier: i32,
    /// The name of that type or of its elements, if it is built in.
    element: String,
    is_array: bool,
    enumeration: Option<Enum>,
    is_required: bool,
    identity: String,
    is_generated: bool,
    /// Whether the server is one that can publish generated columns.
    can_be_sent: bool,
    /// Whether it is generated, and published all the same.
    #[serde(skip)]
    is_sent: bool,
    default: Option<String>,
    /// Whether that calls a function which is not built in.
    calls_function: bool,
    /// The relations that the default names.
    uses: Vec<u32>,
    comment: String,
}

#[derive(Deserialize)]
struct Constraint {
    name: String,
    kind: char,
    definition: String,
    is_deferrable: bool,
    parent: u32,
    columns: Vec<String>,
}

#[derive(Deserialize)]
struct Index {
    name: String,
    is_unique: bool,
    definition: String,
    predicate: Option<String>,
}

/// What the tables of one copy share.
pub(super) struct Translation<'a> {
    pub(super) options: &'a Options,
    pub(super) relations: &'a [Relation],
    pub(super) sequences: &'a [Sequence],
    pub(super) functions: &'a [&'a Relation],
    pub(super) enums: Vec<Enum>,
}

impl Sequence {
    pub(super) fn options(&self) -> String {
        let Self { increment, min, max, start, .. } = self;
        let cycle = if self.cycles { " CYCLE" } else { "" };
        format!("INCREMENT BY {increment} MINVALUE {min} MAXVALUE {max} START WITH {start}{cycle}")
    }

    pub(super) fn within_bounds(&self, next: i128) -> i64 {
        let inside = i64::try_from(next).ok().filter(|next| (self.min..=self.max).contains(next));
        inside.unwrap_or(if self.cycles == (self.increment > 0) { self.min } else { self.max })
    }
}

impl Definition {
    pub(super) fn uses(&self, sequence: u32) -> bool {
        self.columns.iter().any(|column| column.uses.contains(&sequence))
    }

    /// Takes back the notices of triggers, which are copied after all.
    pub(super) fn keep_triggers(&mut self) {
        self.left_out.retain(|what| !what.starts_with("trigger "));
    }

    /// Removes the columns whose changes are not sent, unless they are generated here too. Returns the generated
    /// ones that are sent.
    pub(super) fn keep_published(
        &mut self,
        options: &Options,
        table: &str,
        listed: Option<&[String]>,
    ) -> Vec<String> {
        let mut sent = Vec::new();
        for column in self.columns.iter_mut().filter(|one| one.is_generated && one.can_be_sent) {
            column.is_sent = listed.is_some_and(|listed| listed.contains(&column.name));
            sent.extend(column.is_sent.then(|| column.name.clone()));
        }
        let is_unsent = |column: &mut Attribute| match column.is_generated {
            true => !column.stays_generated(options, table),
            false => listed.is_some_and(|listed| !listed.contains(&column.name)),
        };
        for column in self.columns.extract_if(.., is_unsent) {
            let kind = if column.is_sent { "generated" } else { "unpublished" };
            self.left_out.push(format!("the {kind} column {}", name(&column.name)));
        }
        sent
    }
}

impl Attribute {
    /// Returns whether its expression names configurations of text search, and only ours.
    fn has_known_languages(&self) -> bool {
        let count = |part| self.default.as_deref().unwrap_or_default().matches(part).count();
        let known = count("'english'::regconfig") + count("'simple'::regconfig");
        known > 0 && known == count("::regconfig")
    }

    /// Here its expression could neither call a user's function nor have a type that becomes text.
    fn stays_generated(&self, options: &Options, table: &str) -> bool {
        let keeps_type = self.enumeration.is_some() || built_in_type(self) == self.base;
        let is_possible = keeps_type
            && (self.base != "tsvector" || self.has_known_languages())
            && !self.calls_function
            && !options.wants_text(table, &self.name);
        self.is_generated && (options.everything || self.is_sent) && is_possible
    }
}

impl Translation<'_> {
    pub(super) fn table(&mut self, relation: &Relation, definition: &Definition) -> Table {
        let mut table = Table {
            oid: relation.oid,
            schema: relation.schema.clone(),
            name: relation.name.clone(),
            qualified: relation.qualified.clone(),
            is_partitioned: relation.kind == 'p',
            origin: format!("{}.{}, OID {}", relation.database, relation.qualified, relation.oid),
            is_uncounted: self
                .options
                .uncounted
                .iter()
                .any(|one| names(one, &relation.schema, &relation.name)),
            series: self.options.series_of(&relation.name),
            notices: definition.left_out.iter().map(|what| format!("{what} is left out")).collect(),
            ..Table::default()
        };
        for column in &definition.columns {
            self.add_column(&mut table, column);
        }
        for constraint in &definition.constraints {
            self.add_constraint(&mut table, constraint);
        }
        for index in &definition.indexes {
            let kind = if index.is_unique { "UNIQUE INDEX" } else { "INDEX" };
            let method = index.definition.split_once(&format!(" {} USING ", relation.qualified));
            let (keys, rest) = split_after_list(method.unwrap_or_default().1);
            // INCLUDE and storage parameters change no answer.
            let nulls =
                if rest.contains(" NULLS NOT DISTINCT") { " NULLS NOT DISTINCT" } else { "" };
            let filter = index.predicate.as_ref().map(|predicate| format!(" WHERE {predicate}"));
            let definition = format!("USING {keys}{nulls}{}", filter.unwrap_or_default());
            table.steps.push(table.index(kind, &index.name, &self.unqualified(&definition)));
        }
        table.comment(None, &definition.comment);
        table
    }

    fn add_column(&mut self, table: &mut Table, column: &Attribute) {
        let type_sql = self.type_of(table, column);
        let mut generation = self.add_sequence(table, column);
        let is_generated = column.stays_generated(self.options, &table.name);
        if is_generated {
            let expression = self.unqualified(column.default.as_deref().unwrap_or_default());
            generation = format!(" GENERATED ALWAYS AS ({expression}) STORED");
        } else if column.is_generated {
            table.notices.push(format!(
                "column {} keeps its values, but is not generated",
                name(&column.name)
            ));
        } else if let Some(default) = &column.default {
            // The column converts a literal by itself, also if its type is another one here.
            let literal = default.strip_suffix(&format!("::{}", column.base));
            let mut default =
                self.unqualified(literal.filter(|one| one.ends_with('\'')).unwrap_or(default));
            let used: Vec<_> =
                self.sequences.iter().filter(|one| column.uses.contains(&one.oid)).collect();
            for sequence in &used {
                default = default.replace(&text(&sequence.qualified), &text(&name(&sequence.name)));
            }
            let step = table.default_of(&column.name, &default);
            if used.is_empty() { table.steps.push(step) } else { table.final_steps.push(step) }
        }
        table.comment(Some(&column.name), &column.comment);
        if !is_generated {
            table
                .types
                .insert(column.name.clone(), (column.type_oid, column.modifier, column.number));
        }
        table.columns.push(Column {
            name: column.name.clone(),
            type_sql,
            is_required: column.is_required,
            has_default: column.default.is_some() || !generation.is_empty(),
            is_generated,
            generation,
        });
    }

    /// Plans the sequence that a column owns. Returns the clause of an identity.
    fn add_sequence(&self, table: &mut Table, column: &Attribute) -> String {
        let owner = (Some(table.oid), Some(&column.name));
        let owned = self.sequences.iter().find(|one| (one.table_oid, one.column.as_ref()) == owner);
        let Some(sequence) = owned else { return String::new() };
        if !sequence.is_identity {
            table.own_sequence(&column.name, &sequence.name);
            return String::new();
        }
        if let Some(next) = sequence.next {
            let column = name(&column.name);
            let statement = format!(
                "ALTER TABLE {} ALTER COLUMN {column} RESTART WITH {next}",
                name(&table.name)
            );
            table.final_steps.push(Step::new(format!("the next value of {column}"), statement));
        }
        let when = if column.identity == "a" { "ALWAYS" } else { "BY DEFAULT" };
        format!(" GENERATED {when} AS IDENTITY ({})", sequence.options())
    }

    fn type_of(&mut self, table: &mut Table, column: &Attribute) -> String {
        let clashes =
            |own: &Enum| self.enums.iter().any(|other| other.name == own.name && other != own);
        let ours = match &column.enumeration {
            _ if self.options.wants_text(&table.name, &column.name) => "text".to_owned(),
            Some(own) if !clashes(own) => {
                if !self.enums.contains(own) {
                    self.enums.push(own.clone());
                }
                if column.declared == own.qualified {
                    return name(&own.name);
                }
                name(&own.name)
            }
            _ => built_in_type(column),
        };
        if ours != column.declared {
            table.note_type(&column.name, &column.declared, &ours);
        }
        ours
    }

    fn add_constraint(&self, table: &mut Table, constraint: &Constraint) {
        let Constraint { name: own, definition, columns, .. } = constraint;
        let definition = definition.trim_end_matches(" NOT VALID").trim_end_matches(" NO INHERIT");
        let has_columns = columns.iter().all(|column| table.types.contains_key(column));
        match constraint.kind {
            'p' if has_columns && !constraint.is_deferrable => {
                (table.key, table.key_name) = (columns.clone(), Some(own.clone()));
            }
            'p' | 'u' => {
                if constraint.is_deferrable {
                    table.notices.push(format!("constraint {} is not deferrable", name(own)));
                }
                let kind = definition.split('(').next().unwrap_or_default();
                let step = table.constraint(own, &format!("{kind}({})", name_list(columns)));
                // The changes of a transaction may break a deferrable key on their way.
                if constraint.is_deferrable {
                    table.final_steps.push(step)
                } else {
                    table.steps.push(step)
                }
            }
            'f' => match self.relations.iter().find(|one| one.oid == constraint.parent) {
                Some(parent) => {
                    let [theirs, ours] = [&parent.qualified, &name(&parent.name)]
                        .map(|parent| format!(" REFERENCES {parent}("));
                    table
                        .final_steps
                        .push(table.constraint(own, &definition.replacen(&theirs, &ours, 1)));
                }
                None => table.notices.push(format!(
                    "constraint {} is left out: its parent is not copied",
                    name(own)
                )),
            },
            _ => table.steps.push(table.constraint(own, &self.unqualified(definition))),
        }
    }

    /// Takes the schema off the casts to enums, and off the calls of functions that are copied.
    fn unqualified(&self, expression: &str) -> String {
        let mut enums: Vec<_> = self.enums.iter().collect();
        // One name may be the start of another.
        enums.sort_by_key(|one| std::cmp::Reverse(one.qualified.len()));
        let expression = self.functions.iter().fold(expression.to_owned(), |expression, one| {
            expression.replace(&format!("{}(", one.qualified), &format!("{}(", name(&one.name)))
        });
        enums.into_iter().fold(expression, |expression, one| {
            expression.replace(&format!("::{}", one.qualified), &format!("::{}", name(&one.name)))
        })
    }
}

fn built_in_type(column: &Attribute) -> String {
    let digits = column.base_modifier.saturating_sub(4);
    let (precision, scale) = (digits >> 16, digits & 0xffff);
    let element = match column.element.as_str() {
        same if SAME_TYPES.contains(&same) => return column.base.clone(),
        "tsvector" | "tsquery" => return column.base.clone(),
        "bpchar" if digits > 0 => return column.base.clone(),
        "numeric" if precision <= 38 && scale <= precision => return column.base.clone(),
        unbounded @ ("numeric" | "interval") => unbounded,
        "oid" | "xid" | "cid" => "bigint",
        // Its arrays have semicolons between their elements.
        "box" => return "text".to_owned(),
        _ => "text",
    };
    format!("{element}{}", if column.is_array { "[]" } else { "" })
}

/// Splits SQL after its first list in parentheses.
fn split_after_list(sql: &str) -> (&str, &str) {
    let (mut depth, mut quote) = (0, None);
    for (at, letter) in sql.char_indices() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') if depth == 1 => return sql.split_at(at + 1),
            (None, ')') => depth -= 1,
            _ => {}
        }
    }
    (sql, "")
}
