//! Definitions as SQL text, in PostgreSQL's spelling: for `pg_get_indexdef` and its like, DESCRIBE and SHOW DDL.
//!
//! A written expression has a mark (`sql::marks`) only if it has the old rules.

pub mod dump;
mod expression;
pub mod series;

use model::ColumnId;
use model::ordinary::{
    Action, Check, ColumnDefault, ColumnType, ForeignKey, Index, IndexKey, IndexKind, KeySettings,
    OrdinaryTable, Timing,
};
use model::routine::Trigger;
use sql::marks::{Mark, needs_upgrade, unmarked};
use values::column_types::NUMERIC_DIGITS;
use values::quoting;

/// Ends a constraint that older rows may violate.
pub const NOT_VALID: &str = " NOT VALID";

/// Writes the parts of one table.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The table.
    pub table: &'a OrdinaryTable,
    /// Tells whether a name needs no quotes.
    pub is_plain: fn(&str) -> bool,
    /// Whether parentheses that change nothing are left out, as psql asks for.
    pub is_pretty: bool,
}

/// Writes the clause of a unique key that says whether its NULLs are equal.
pub fn nulls(are_equal: bool) -> &'static str {
    if are_equal { " NULLS NOT DISTINCT" } else { "" }
}

impl Writer<'_> {
    /// Writes a name.
    pub fn name(&self, name: &str) -> String {
        if (self.is_plain)(name) { name.to_owned() } else { quoting::name(name) }
    }

    /// Writes a list of columns.
    pub fn columns(&self, ids: impl IntoIterator<Item = ColumnId>) -> String {
        let places = ids.into_iter().filter_map(|id| self.table.position(id));
        let names: Vec<String> = places.map(|at| self.name(&self.table.columns[at].name)).collect();
        names.join(", ")
    }

    /// Writes a part of an index's key, without its direction.
    pub fn key(&self, key: &IndexKey) -> String {
        match key {
            IndexKey::Column(id, _) => self.columns([*id]),
            IndexKey::Expression(stored) => keeping_mark(stored, |text| {
                let written = expression::respelled(self, text).unwrap_or_else(|| text.to_owned());
                Some(if expression::is_call(text) { written } else { format!("({written})") })
            }),
        }
    }

    /// Writes what follows the table's name in CREATE INDEX.
    pub fn index(&self, index: &Index) -> String {
        let keys = index.ordered_keys().enumerate().map(|(at, (key, order))| {
            self.key(key)
                + &index.class(at).map(|class| format!(" {class}")).unwrap_or_default()
                + match (order.is_descending, order.has_nulls_first) {
                    (false, false) => "",
                    (false, true) => " NULLS FIRST",
                    (true, false) => " DESC NULLS LAST",
                    (true, true) => " DESC",
                }
        });
        let keys: Vec<String> = keys.collect();
        let rows = index.predicate.as_ref().map(|text| format!(" WHERE {}", self.expression(text)));
        let included = self.included(index) + nulls(index.nulls_are_equal);
        let settings = index_settings(index).map(|text| format!(" {text}")).unwrap_or_default();
        format!("USING btree ({}){included}{settings}{}", keys.join(", "), rows.unwrap_or_default())
    }

    fn included(&self, index: &Index) -> String {
        let names = self.columns(index.included.iter().copied());
        if names.is_empty() { names } else { format!(" INCLUDE ({names})") }
    }

    /// Writes the constraint that an index is, if it is one.
    pub fn key_constraint(&self, index: &Index) -> Option<String> {
        let kind = match index.kind {
            IndexKind::PrimaryKey => "PRIMARY KEY",
            IndexKind::UniqueConstraint => "UNIQUE",
            IndexKind::Exclusion(overlap) => {
                let rows = index.predicate.as_ref().map(|text| self.expression(text));
                return Some(exclusion(index.keys.iter().map(|key| self.key(key)), overlap, rows));
            }
            IndexKind::Plain | IndexKind::Hidden | IndexKind::Unique => return None,
        };
        let (nulls, columns) =
            (nulls(index.nulls_are_equal), self.columns(index.leading_columns()));
        Some(format!("{kind}{nulls} ({columns}){}", self.included(index)))
    }

    /// Writes a CHECK constraint.
    pub fn check(&self, check: &Check) -> String {
        format!(
            "CHECK ({}){}",
            self.expression(&check.condition),
            if check.is_unvalidated { NOT_VALID } else { "" }
        )
    }

    /// Writes a foreign key in two halves. The name of the parent table goes between them.
    pub fn foreign_key(&self, key: &ForeignKey, parent: &OrdinaryTable) -> [String; 2] {
        let referred = Writer { table: parent, ..*self }.columns(referred_columns(key, parent));
        let mut rest = format!("({referred}){}", if key.is_full { " MATCH FULL" } else { "" });
        for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
            if action != Action::NoAction {
                rest += &format!(" ON {event} {}", action_name(action));
            }
        }
        if !key.set_on_delete.is_empty() {
            rest += &format!(" ({})", self.columns(key.assigned(true).map(|at| key.columns[at])));
        }
        rest += match key.timing {
            Timing::NotDeferrable => "",
            Timing::Immediate => " DEFERRABLE",
            Timing::Deferred => " DEFERRABLE INITIALLY DEFERRED",
        };
        if key.is_unvalidated {
            rest += NOT_VALID;
        }
        [format!("FOREIGN KEY ({}) REFERENCES ", self.columns(key.columns.iter().copied())), rest]
    }

    /// Writes what follows CREATE for a trigger, given the written names of its table and its function.
    pub fn trigger(&self, trigger: &Trigger, [table, function]: [&str; 2]) -> String {
        let events = trigger.events.iter().map(|event| match event {
            model::routine::Event::Update if !trigger.columns.is_empty() => {
                format!("UPDATE OF {}", self.columns(trigger.columns.iter().copied()))
            }
            other => other.sql().to_owned(),
        });
        let (events, level) = (events.collect::<Vec<_>>().join(" OR "), trigger.level());
        let (name, time) =
            (self.name(&trigger.name), if trigger.is_before { "BEFORE" } else { "AFTER" });
        let condition =
            trigger.condition.as_ref().map(|text| format!(" WHEN {text}")).unwrap_or_default();
        let arguments =
            trigger.arguments.iter().map(|one| quoting::text(one)).collect::<Vec<_>>().join(", ");
        format!(
            "TRIGGER {name} {time} {events} ON {table} FOR EACH {level}{condition} EXECUTE FUNCTION {function}({arguments})"
        )
    }

    /// Writes a stored expression.
    pub fn expression(&self, stored: &str) -> String {
        keeping_mark(stored, |text| expression::respelled(self, text))
    }

    /// Writes the expression of a [`ColumnDefault::Expression`].
    pub fn default(&self, stored: &str, column_type: &ColumnType) -> String {
        keeping_mark(stored, |text| {
            expression::literal(text, column_type).or_else(|| expression::respelled(self, text))
        })
    }
}

/// Writes an exclusion constraint, given its written keys and condition.
pub fn exclusion(
    keys: impl Iterator<Item = String>,
    overlap: Option<usize>,
    condition: Option<String>,
) -> String {
    let keys = keys
        .enumerate()
        .map(|(at, key)| key + if overlap == Some(at) { " WITH &&" } else { " WITH =" });
    let method = if overlap.is_some() { "gist" } else { "btree" };
    let rows = condition.map(|text| format!(" WHERE ({text})")).unwrap_or_default();
    format!("EXCLUDE USING {method} ({}){rows}", keys.collect::<Vec<_>>().join(", "))
}

/// Writes the settings of an index as a clause of CREATE INDEX, unless they are the default ones.
pub fn index_settings(index: &Index) -> Option<String> {
    let (own, usual) = (&index.key_rules.as_ref()?.settings, KeySettings::default());
    let all = [
        ("time_zone", &own.time_zone, &usual.time_zone),
        ("date_order", &own.date_order, &usual.date_order),
        ("interval_style", &own.interval_style, &usual.interval_style),
    ];
    let set = all.into_iter().filter(|(_, own, usual)| own != usual);
    let set: Vec<_> =
        set.map(|(name, own, _)| format!("cnosdb.{name} = {}", quoting::text(own))).collect();
    (!set.is_empty()).then(|| format!("WITH ({})", set.join(", ")))
}

/// Respells what follows the mark of a stored expression, if `respell` can.
fn keeping_mark(stored: &str, respell: impl Fn(&str) -> Option<String>) -> String {
    let (mark, text) =
        (if needs_upgrade(stored) { Mark::Old.comment() } else { "" }, unmarked(stored));
    format!("{mark}{}", respell(text).as_deref().unwrap_or(text))
}

/// Returns a column's type as clients are told it. A bare `numeric` keeps every digit, so the fixed
/// form that was stored under that name gets its digits.
pub fn listed_type(stored: &ColumnType) -> ColumnType {
    match stored {
        ColumnType::Numeric(None) => ColumnType::Numeric(Some(NUMERIC_DIGITS)),
        ColumnType::Array(element) => ColumnType::Array(Box::new(listed_type(element))),
        other => other.clone(),
    }
}

/// Returns the columns that a stored expression names, in the order of their first use.
pub fn columns_in(table: &OrdinaryTable, text: &str) -> Vec<ColumnId> {
    expression::columns_in(table, text)
}

/// Returns the columns of the parent table that a foreign key refers to.
pub fn referred_columns(key: &ForeignKey, parent: &OrdinaryTable) -> Vec<ColumnId> {
    let index = parent.indexes.iter().filter(|index| index.id == key.parent_index);
    index.flat_map(Index::leading_columns).collect()
}

/// Writes what happens to the rows that refer to a key.
pub fn action_name(action: Action) -> &'static str {
    match action {
        Action::NoAction => "NO ACTION",
        Action::Restrict => "RESTRICT",
        Action::Cascade => "CASCADE",
        Action::SetNull => "SET NULL",
        Action::SetDefault => "SET DEFAULT",
    }
}

/// Writes when an identity column is filled, if the column is one.
pub fn generation(default: &ColumnDefault) -> Option<&'static str> {
    match default {
        ColumnDefault::Identity { is_always: true, .. } => Some("ALWAYS"),
        ColumnDefault::Identity { is_always: false, .. } => Some("BY DEFAULT"),
        ColumnDefault::Expression(_) | ColumnDefault::Serial(_) | ColumnDefault::Generated(_) => {
            None
        }
    }
}

/// Writes the default of a `serial` column, given the written name of its sequence.
pub fn next_value(sequence: &str) -> String {
    format!("nextval({}::regclass)", quoting::text(sequence))
}
