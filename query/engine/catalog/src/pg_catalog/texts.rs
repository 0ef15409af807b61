//! The SQL text of views, constraints, indexes, defaults and triggers, as one session is shown it.
//!
//! A session gets PostgreSQL's spelling where the deparser knows it. `pg_dump` gets the stored text,
//! so a restore does not depend on the deparser. A text with the old rules keeps its spelling and
//! its mark.

mod lookup;
pub(crate) mod on_demand;
mod view_columns;

use std::cell::RefCell;
use std::collections::HashMap;

use datafusion::sql::sqlparser::ast::Expr;
use deparser::{Place, Style};
use model::TableId;
use model::routine::{Argument, Trigger};
use sql::dump_notes::Note;
use sql::marks::{self, Mark};
use sql::object_names::{Name, each_name};
use sql::written::{exact_text, read_expression};
use table_definitions::written::{NOT_VALID, Writer};
use typing::SqlType;
use values::time_zone::Zone;

use crate::pg_catalog::listings::full_name;
use crate::pg_catalog::names::{CatalogNames, is_plain, quoted};
use crate::pg_catalog::objects::{Relation, RelationKind, relation_oid};
use crate::pg_catalog::parts::{Constraint, ConstraintKind, Index, Key, Text};
use crate::pg_catalog::routines::{Function, TableTrigger};
use crate::views::{continuous_clause, shown_query, snapshot_clause};
use lookup::{Lookup, table_columns};

/// What follows a key of an index, by its `indoption`.
const DIRECTIONS: [&str; 4] = ["", " DESC NULLS LAST", " NULLS FIRST", " DESC"];

/// Writes texts for one session.
pub(crate) struct Texts<'a> {
    pub(crate) names: &'a CatalogNames,
    is_deparsed: bool,
    /// Whether the texts are for `pg_dump`.
    is_dump: bool,
    style: Style,
    zone: Zone,
    /// The types of the columns of the views that were met, by OID.
    view_types: RefCell<HashMap<i32, Option<Vec<SqlType>>>>,
}

impl CatalogNames {
    /// Spells an expression over a table so that it equals its form in PostgreSQL's dumps.
    pub fn canonical(&self, table: TableId, expression: &Expr) -> Option<Expr> {
        let (texts, objects) = (Texts::stored(self), self.system.objects());
        let table = objects.by_oid(relation_oid(&self.system.catalog(), table))?;
        let (lookup, columns) =
            (Lookup::in_schema(&texts, &table.schema_name), table_columns(table));
        let spell =
            |text: &str| deparser::expression(&lookup, text, &columns, Place::Row, texts.style);
        // The second pass moves the cast of an array to its elements, as a restore does.
        read_expression(&spell(&spell(&exact_text(expression))?)?).ok()
    }
}

impl<'a> Texts<'a> {
    pub(crate) fn new(names: &'a CatalogNames, style: Style) -> Self {
        let settings = &names.system.settings;
        let is_dump = settings.is_dumping();
        Self {
            names,
            is_deparsed: !is_dump,
            is_dump,
            style,
            zone: settings.zone(),
            view_types: RefCell::default(),
        }
    }

    /// Writes the texts as they are stored, which no setting changes.
    pub(crate) fn stored(names: &'a CatalogNames) -> Self {
        Self { is_deparsed: false, is_dump: false, ..Self::new(names, Style::default()) }
    }

    /// Returns the query of a view for `pg_views` and `information_schema.views`.
    pub(crate) fn listed_view(&self, view: &Relation) -> Option<String> {
        self.deparsed_view(view).or_else(|| self.stored_view(view))
    }

    /// Returns the query of a view for `pg_get_viewdef`.
    pub(crate) fn view(&self, view: &Relation) -> Option<String> {
        self.deparsed_view(view).or_else(|| Some(format!(" {};", self.stored_view(view)?)))
    }

    /// Returns the query of a continuous aggregate as TimescaleDB spells it.
    pub(crate) fn continuous_view(&self, view: &meta::View) -> Option<String> {
        if !self.is_deparsed || marks::is_outdated(&view.definition) {
            return None;
        }
        let query = marks::unmarked(&view.definition);
        let columns: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
        deparser::view(&Lookup::of_view(self, view), query, &columns, self.style)
    }

    /// Returns a default or the expression of a generated column.
    pub(crate) fn column_value(&self, table: &Relation, stored: &str) -> String {
        self.shown(table, &Text::same(stored.to_owned()), Place::Row)
    }

    /// Returns what `pg_get_expr` makes of an expression of a table, or of the list in `indexprs`.
    pub(crate) fn expression(&self, table: &Relation, stored: &str) -> String {
        if let Some(condition) = table.parts.conditions().find(|one| one.full == stored) {
            return self.condition(table, condition);
        }
        let mut indexes = table.parts.indexes.iter().filter(|_| self.is_deparsed);
        let Some(index) = indexes.find(|index| index.expressions().as_deref() == Some(stored))
        else {
            return self.column_value(table, stored);
        };
        let keys = index.keys.iter().filter(|key| key.place == 0);
        keys.map(|key| self.condition(table, &key.text)).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn condition(&self, table: &Relation, text: &Text) -> String {
        self.shown(table, text, Place::Row)
    }

    /// Returns a constraint; of a foreign key, the part before the name of its parent.
    pub(crate) fn constraint(&self, table: &Relation, constraint: &Constraint) -> String {
        if let (ConstraintKind::Exclusion(overlap), Some(index)) =
            (&constraint.kind, table.parts.index(constraint.index))
        {
            let rows = index.predicate.as_ref().map(|text| self.condition(table, text));
            return table_definitions::written::exclusion(
                index.keys.iter().map(|key| self.key(table, key)),
                *overlap,
                rows,
            );
        }
        let Some(condition) = constraint.condition() else {
            return self.as_stored(&constraint.text);
        };
        let end = if constraint.text.full.ends_with(NOT_VALID) { NOT_VALID } else { "" };
        format!("CHECK ({}){end}", self.condition(table, condition))
    }

    pub(crate) fn key(&self, table: &Relation, key: &Key) -> String {
        match key.place {
            0 => self.shown(table, &key.text, Place::IndexKey),
            _ => self.as_stored(&key.text),
        }
    }

    /// Returns the statement that would create an index.
    pub(crate) fn index(&self, table: &Relation, index: &Index) -> String {
        let list = |keys: &[Key]| {
            let key = |key: &Key| {
                let class = key.class.as_ref().map(|class| format!(" {class}")).unwrap_or_default();
                self.key(table, key) + &class + DIRECTIONS[usize::from(key.options.unsigned_abs())]
            };
            keys.iter().map(key).collect::<Vec<_>>().join(", ")
        };
        let (keys, included) = index.keys.split_at(index.keys.len() - index.included_count);
        let unique = if index.is_unique { "UNIQUE " } else { "" };
        let (name, on) = (quoted(&index.name), self.table_name(table));
        let only = if table.parts.is_partitioned { "ONLY " } else { "" };
        let method = match table.parts.exclusion(index) {
            Some(ConstraintKind::Exclusion(Some(_))) => "gist",
            _ => "btree",
        };
        let mut text =
            format!("CREATE {unique}INDEX {name} ON {only}{on} USING {method} ({})", list(keys));
        if !included.is_empty() {
            text += &format!(" INCLUDE ({})", list(included));
        }
        text += table_definitions::written::nulls(index.nulls_are_equal);
        if let Some(settings) = index.settings.as_ref().filter(|_| self.is_dump) {
            text += &format!(" {}", Note::Index.written(settings));
        }
        if let Some(predicate) = &index.predicate {
            text += &format!(" WHERE {}", self.condition(table, predicate));
        }
        text
    }

    /// Returns the statement that would create a trigger.
    pub(crate) fn trigger(&self, trigger: &TableTrigger) -> Option<String> {
        if !self.is_deparsed {
            return Some(trigger.statement.clone());
        }
        let (catalog, objects) = (self.names.system.catalog(), self.names.system.objects());
        let (relation, own) = (objects.by_oid(trigger.table)?, &trigger.defined);
        let table = catalog.table_by_id(relation.object?.table?)?.definition()?;
        let Some(function) = objects.functions.iter().find(|one| one.oid == trigger.function)
        else {
            return Some(trigger.statement.clone());
        };
        let condition = self.trigger_condition(relation, own).map(|text| format!("({text})"));
        let written = Writer { table, is_plain, is_pretty: false }.trigger(
            &Trigger { condition, ..own.clone() },
            [&self.table_name(relation), &self.function_name(function)],
        );
        Some(format!("CREATE {written}"))
    }

    pub(crate) fn trigger_condition(&self, table: &Relation, trigger: &Trigger) -> Option<String> {
        let stored = trigger.condition.as_ref()?;
        Some(self.deparsed(table, stored, Place::Trigger).unwrap_or_else(|| stored.clone()))
    }

    pub(crate) fn parameter_default(
        &self,
        function: &Function,
        argument: &Argument,
    ) -> Option<String> {
        let stored = argument.default.as_ref()?;
        let deparsed = || {
            let lookup = Lookup::in_schema(self, &function.schema_name);
            let ty = deparser::Catalog::type_named(&lookup, &argument.type_name)?;
            deparser::expression(&lookup, stored, &[], Place::Parameter(ty), self.style)
        };
        Some(self.is_deparsed.then(deparsed).flatten().unwrap_or_else(|| stored.clone()))
    }

    /// Writes an expression of a table, as [`Writer`] has written it.
    fn shown(&self, table: &Relation, text: &Text, place: Place) -> String {
        let (mark, expression) = match text.full.strip_prefix(Mark::Old.comment()) {
            Some(old) => (Mark::Old.comment(), old),
            None => ("", text.full.as_str()),
        };
        let respelled = match mark {
            _ if self.is_dump => self.with_enum_schemas(table, expression),
            "" => self.deparsed(table, expression, place),
            _ => None,
        };
        respelled.map_or_else(|| self.as_stored(text), |respelled| format!("{mark}{respelled}"))
    }

    fn as_stored(&self, text: &Text) -> String {
        text.get(self.style.is_pretty).to_owned()
    }

    fn table_name(&self, table: &Relation) -> String {
        match self.style.is_pretty {
            true => self.names.qualified(&table.schema_name, &table.name),
            false => full_name(table),
        }
    }

    fn function_name(&self, function: &Function) -> String {
        let name = quoted(&function.defined.name);
        if self.names.is_function_visible(function.oid) && !self.is_built_in(&function.defined.name)
        {
            return name;
        }
        format!("{}.{name}", quoted(&function.schema_name))
    }

    fn is_built_in(&self, function: &str) -> bool {
        typing::is_built_in(self.names.system.database.template(), function)
    }

    fn deparsed(&self, table: &Relation, stored: &str, place: Place) -> Option<String> {
        let lookup = self.is_deparsed.then(|| Lookup::in_schema(self, &table.schema_name))?;
        deparser::expression(&lookup, stored, &table_columns(table), place, self.style)
    }

    /// Qualifies the enums in an expression, because `pg_dump` restores with an empty search path.
    /// Returns `None` if none needs it.
    fn with_enum_schemas(&self, table: &Relation, stored: &str) -> Option<String> {
        let (schema, original) = (&table.schema_name, read_expression(stored).ok()?);
        let (objects, mut qualified) = (self.names.system.objects(), original.clone());
        each_name(&mut qualified, &|name| {
            if let Name::Type(name) = name
                && let [bare] = sql::ast::parts(name)?.as_slice()
                && objects
                    .enums
                    .iter()
                    .any(|one| one.schema_name == *schema && one.defined.name == *bare)
            {
                *name = vec![sql::ast::quoted(schema), sql::ast::quoted(bare)].into();
            }
            Ok(())
        })
        .ok()?;
        (qualified != original).then(|| exact_text(&qualified))
    }

    /// A continuous view keeps its text, because its spelling decides whether states answer it.
    fn deparsed_view(&self, view: &Relation) -> Option<String> {
        let stored = view.view.as_ref().filter(|_| {
            self.is_deparsed && matches!(view.kind, RelationKind::View | RelationKind::Snapshot)
        })?;
        if marks::is_outdated(&stored.definition) {
            return None;
        }
        let query = marks::unmarked(&stored.definition);
        let columns: Vec<String> = view.columns.iter().map(|one| one.name.clone()).collect();
        deparser::view(&Lookup::of_view(self, stored), query, &columns, self.style)
    }

    fn stored_view(&self, view: &Relation) -> Option<String> {
        let text = shown_query(view.definition.as_ref()?);
        let catalog = self.names.system.catalog();
        let dumped = view.view.as_ref().filter(|_| self.is_dump);
        let options = dumped.and_then(|one| {
            snapshot_clause(&catalog, one).or_else(|| continuous_clause(&catalog, one))
        });
        Some(match options {
            Some(options) => format!("{} {text}", Note::View.written(&options)),
            None => text,
        })
    }
}
