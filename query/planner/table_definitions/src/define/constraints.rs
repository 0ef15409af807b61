//! Keys, checks, foreign keys and indexes.

use datafusion::sql::sqlparser::ast;
use model::ordinary::{
    Check, ColumnType, ForeignKey, Index, IndexKey, IndexKind, OrdinaryTable, Timing,
};
use model::sqlstate;
use model::{ColumnId, DatabaseId, TableId};
use sql::statement::ordinary::{Constraint, NewIndex, ObjectKind, Reference, Rule};
use values::error::{Error, Result};

use super::conversions::have_same_keys;
use super::draft::{Draft, Table, has_dependents};
use super::expressions::{Place, column_named, columns_named, unnested};
use super::names::{choose_name, key_names};

impl Draft<'_> {
    /// Adds constraints in PostgreSQL's order, which decides their names: checks, the primary key, other keys, foreign keys.
    pub(super) fn add_constraints(&mut self, id: TableId, all: &[Constraint]) -> Result<()> {
        let mut all = all.to_vec();
        all.sort_by_key(|constraint| match constraint.rule {
            Rule::Check(_) => 0,
            Rule::PrimaryKey(_) => 1,
            Rule::Unique(_) | Rule::Exclusion(_) => 2,
            Rule::ForeignKey(_) => 3,
        });
        for Constraint { name, rule, included, nulls_are_equal, .. } in without_repeated_keys(all) {
            let table = self.table(id)?;
            if let Some(name) = &name {
                if rule.key().is_some() {
                    self.check_free(table.database, name)?;
                }
                check_constraint_free(&table, name)?;
            }
            match rule {
                Rule::Check(condition) => self.add_check(table, name, &condition)?,
                Rule::PrimaryKey(key) => {
                    self.add_key(table, name, (IndexKind::PrimaryKey, &key), &included, false)?
                }
                Rule::Unique(key) => {
                    let key = (IndexKind::UniqueConstraint, key.as_slice());
                    self.add_key(table, name, key, &included, nulls_are_equal)?;
                }
                Rule::Exclusion(new) => self.add_exclusion(table, name, &new)?,
                Rule::ForeignKey(reference) => {
                    check_actions(&table, &reference)?;
                    self.add_foreign_key(table, name, &reference)?;
                }
            }
        }
        Ok(())
    }

    /// Returns a name that no constraint of the database has.
    pub(super) fn constraint_name(&self, table: &Table, columns: &[String], label: &str) -> String {
        let is_index = ["pkey", "key", "excl"].contains(&label);
        choose_name(&table.name, columns, label, |name| {
            let has_it = |one: &model::TableSchema| match one.definition() {
                Some(defined) => has_constraint(defined, name),
                None => one.checks().iter().any(|check| check.name == name),
            };
            self.relations(table.database).any(has_it)
                || (is_index && self.is_taken(table.database, name))
        })
    }

    /// Adds a constraint to a table that may have rows.
    pub(super) fn add_constraint(&mut self, id: TableId, constraint: &Constraint) -> Result<()> {
        self.add_constraints(id, std::slice::from_ref(constraint))?;
        let mut table = self.table(id)?;
        let added = match constraint.rule {
            Rule::Check(_) => table.definition.checks.last_mut().map(|one| &mut one.is_unvalidated),
            Rule::ForeignKey(_) => {
                table.definition.foreign_keys.last_mut().map(|one| &mut one.is_unvalidated)
            }
            Rule::PrimaryKey(_) | Rule::Unique(_) | Rule::Exclusion(_) => None,
        };
        if let Some(added) = added {
            *added = constraint.is_unvalidated;
        }
        self.save(table)
    }

    pub(super) fn validate_constraint(&mut self, id: TableId, name: &str) -> Result<()> {
        let mut table = self.table(id)?;
        let checks =
            table.definition.checks.iter_mut().map(|one| (&one.name, &mut one.is_unvalidated));
        let keys = table
            .definition
            .foreign_keys
            .iter_mut()
            .map(|one| (&one.name, &mut one.is_unvalidated));
        let Some((_, is_unvalidated)) = checks.chain(keys).find(|(own, _)| *own == name) else {
            let message =
                format!("relation \"{}\" has no check or foreign key \"{name}\"", table.name);
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        *is_unvalidated = false;
        self.save(table)
    }

    pub(super) fn set_timing(&mut self, id: TableId, name: &str, timing: Timing) -> Result<()> {
        let mut table = self.table(id)?;
        if !has_constraint(&table.definition, name) {
            return Err(no_constraint(&table, name));
        }
        let Some(key) = table.definition.foreign_keys.iter_mut().find(|key| key.name == name)
        else {
            return Err(Error::new("42809", format!("constraint \"{name}\" is not a foreign key")));
        };
        key.timing = timing;
        check_timing(key)?;
        self.save(table)
    }

    /// Makes a key of a unique index, with the entries that it has.
    pub(super) fn adopt_index(
        &mut self,
        id: TableId,
        index: &str,
        name: Option<&str>,
        is_primary: bool,
    ) -> Result<()> {
        let mut table = self.table(id)?;
        let name = name.unwrap_or(index);
        check_constraint_free(&table, name)?;
        if name != index {
            self.check_free(table.database, name)?;
        }
        check_one_primary(&table, is_primary)?;
        let Some(found) = table
            .definition
            .indexes
            .iter_mut()
            .find(|one| one.name == index && one.kind != IndexKind::Hidden)
        else {
            return Err(Error::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("table \"{}\" has no index \"{index}\"", table.name),
            ));
        };
        let is_plain = found.ordered_keys().all(|(key, order)| {
            matches!(key, IndexKey::Column(..)) && !order.is_descending && !order.has_nulls_first
        });
        if found.kind != IndexKind::Unique || found.predicate.is_some() || !is_plain {
            return Err(Error::new("42809", format!("index \"{index}\" cannot become a key"))
                .hint("use a unique index of ascending columns, without WHERE"));
        }
        found.kind = if is_primary { IndexKind::PrimaryKey } else { IndexKind::UniqueConstraint };
        name.clone_into(&mut found.name);
        for column in &mut table.definition.columns {
            column.not_null |= is_primary && found.leading_columns().any(|id| id == column.id);
        }
        self.save(table)
    }

    fn add_check(
        &mut self,
        mut table: Table,
        name: Option<String>,
        condition: &ast::Expr,
    ) -> Result<()> {
        let mut condition = condition.clone();
        // A stored condition, such as one that LIKE copies, has its meaning already.
        if sql::marks::split_mark(&condition).0.is_none() {
            (self.scope.bind)(&mut condition)?;
        }
        let condition = self.expression(&table, &condition, Place::Check)?;
        let mut columns = columns_named(&condition);
        if columns.len() > 1 {
            columns.clear();
        }
        let name = name.unwrap_or_else(|| self.constraint_name(&table, &columns, "check"));
        table.definition.checks.push(Check {
            id: self.new_id(),
            name,
            condition,
            domain_column: None,
            is_unvalidated: false,
        });
        self.save(table)
    }

    fn add_key(
        &mut self,
        mut table: Table,
        name: Option<String>,
        (kind, columns): (IndexKind, &[String]),
        included: &[String],
        nulls_are_equal: bool,
    ) -> Result<()> {
        let is_primary = kind == IndexKind::PrimaryKey;
        check_one_primary(&table, is_primary)?;
        let mut keys = Vec::new();
        for column in columns {
            let key = column_key(&table, column, false)?;
            if keys.contains(&key) {
                let message = format!("column \"{column}\" appears twice in a key");
                return Err(Error::new("42701", message));
            }
            keys.push(key);
            let (at, _) = table.column(column)?;
            table.definition.columns[at].not_null |= is_primary;
        }
        let name = name.unwrap_or_else(|| match is_primary {
            true => self.constraint_name(&table, &[], "pkey"),
            false => self.constraint_name(&table, &[columns, included].concat(), "key"),
        });
        let (id, space) = (self.new_id(), table.definition.new_space());
        let included = column_ids(&table, included)?;
        let index = Index { included, nulls_are_equal, ..Index::new(id, name, space, kind, keys) };
        table.definition.indexes.push(index);
        self.save(table)
    }

    fn add_foreign_key(
        &mut self,
        mut table: Table,
        name: Option<String>,
        reference: &Reference,
    ) -> Result<()> {
        let parent = self.table(self.referenced_table(&reference.parent)?)?;
        if parent.database != table.database
            && [parent.database, table.database].contains(&DatabaseId::TEMPORARY)
        {
            return Err(Error::new(
                "42P16",
                "a foreign key cannot join a temporary table and a permanent one",
            ));
        }
        if parent.database != table.database {
            let mut reaching = self.scope.catalog.referring_databases(parent.database);
            if !reaching.any(|one| one == table.database) {
                return Err(Error::unsupported("a foreign key to a table of another database")
                    .hint("create both tables in one database"));
            }
            if self.get(parent.id)?.is_series() || self.get(table.id)?.is_series() {
                return Err(hypertable_across_schemas());
            }
        }
        let own = column_ids(&table, &reference.columns)?;
        let (index, referenced) = referenced_key(&parent, &reference.parent_columns)?;
        let columns = parent.definition.columns.iter().filter(|one| referenced.contains(&one.id));
        let names: Vec<_> = columns.map(|one| one.name.clone()).collect();
        (self.scope.allow_reference)(parent.database, parent.id, &names)?;
        if own.len() != referenced.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(Error::new("42830", message));
        }
        let own_column = |id| referenced.iter().position(|other| *other == id).map(|at| own[at]);
        let name = name.unwrap_or_else(|| self.constraint_name(&table, &reference.columns, "fkey"));
        let columns: Vec<_> = index.leading_columns().filter_map(own_column).collect();
        let set = column_ids(&table, &reference.set_on_delete)?;
        let set: Option<_> =
            set.iter().map(|id| columns.iter().position(|own| own == id)).collect();
        let outside = || Error::new("42P10", "ON DELETE sets a column outside of its foreign key");
        let key = ForeignKey {
            set_on_delete: set.ok_or_else(outside)?,
            is_full: reference.is_full,
            is_unvalidated: false,
            id: self.new_id(),
            name,
            columns,
            parent: parent.id,
            parent_index: index.id,
            on_delete: reference.on_delete,
            on_update: reference.on_update,
            timing: reference.timing,
        };
        check_types(&table, &key, &parent)?;
        check_timing(&key)?;
        table.definition.foreign_keys.push(key);
        self.save(table)
    }

    /// Checks the foreign keys from and to a table, after the type of a column has changed.
    pub(super) fn check_key_types(&self, id: TableId) -> Result<()> {
        let table = self.table(id)?;
        for key in &table.definition.foreign_keys {
            check_types(&table, key, &self.table(key.parent)?)?;
        }
        for child in self.tables_referring(table.database, |key| key.parent == id) {
            let mut keys = child.definition.foreign_keys.iter().filter(|key| key.parent == id);
            keys.try_for_each(|key| check_types(&child, key, &table))?;
        }
        let mut indexed = table.definition.indexes.iter().flat_map(Index::leading_columns);
        indexed.try_for_each(|id| {
            let column = table.definition.columns.iter().find(|column| column.id == id);
            column.map_or(Ok(()), |column| check_comparable(&column.column_type))
        })
    }

    /// Gives each foreign key of a table an index, and drops the hidden indexes that none needs.
    pub(super) fn index_foreign_keys(&mut self, id: TableId) -> Result<()> {
        let mut table = self.table(id)?;
        let definition = &mut table.definition;
        let serves = |index: &Index, key: &ForeignKey| {
            let leading: Vec<ColumnId> = index.leading_columns().collect();
            index.predicate.is_none() && leading.starts_with(&key.columns)
        };
        let hidden = definition.indexes.extract_if(.., |index| index.kind == IndexKind::Hidden);
        let mut hidden: Vec<Index> = hidden.collect();
        for key in definition.foreign_keys.clone() {
            if definition.indexes.iter().any(|index| serves(index, &key)) {
                continue;
            }
            let index = match hidden.iter().position(|index| serves(index, &key)) {
                Some(at) => hidden.remove(at),
                None => {
                    let keys = key.columns.iter().map(|id| IndexKey::Column(*id, false)).collect();
                    let (id, space) = (self.new_id(), definition.new_space());
                    Index::new(id, key.name, space, IndexKind::Hidden, keys)
                }
            };
            definition.indexes.push(index);
        }
        self.save(table)
    }

    /// Drops the foreign keys that depend on something dropped, or refuses without CASCADE.
    pub(super) fn drop_references(
        &mut self,
        database: DatabaseId,
        depends: impl Fn(&ForeignKey) -> bool,
        (dropped, cascade): (&str, bool),
    ) -> Result<()> {
        for mut child in self.tables_referring(database, &depends) {
            for key in child.definition.foreign_keys.extract_if(.., |key| depends(key)) {
                let dependent = format!("constraint {} on table {}", key.name, child.name);
                if !cascade {
                    return Err(has_dependents(dropped, &dependent));
                }
                self.notice(format!("drop cascades to {dependent}"));
            }
            self.save(child)?;
        }
        Ok(())
    }

    pub(super) fn drop_constraint(
        &mut self,
        id: TableId,
        name: &str,
        (if_exists, cascade): (bool, bool),
    ) -> Result<()> {
        let mut table = self.table(id)?;
        if !has_constraint(&table.definition, name) {
            let missing = no_constraint(&table, name);
            if !if_exists {
                return Err(missing);
            }
            self.notice(format!("{missing}, skipping"));
            return Ok(());
        }
        table.definition.checks.retain(|check| check.name != name || check.domain_column.is_some());
        table.definition.foreign_keys.retain(|key| key.name != name);
        let what = format!("constraint {name} on table {}", table.name);
        let is_it = |index: &Index| is_constraint(index) && index.name == name;
        self.remove_index(table, is_it, (&what, cascade))
    }

    pub(super) fn drop_index(&mut self, id: TableId, name: &str, cascade: bool) -> Result<()> {
        let table = self.table(id)?;
        let is_it = |index: &Index| index.kind != IndexKind::Hidden && index.name == name;
        if table.definition.indexes.iter().any(|index| is_it(index) && is_constraint(index)) {
            let message = format!(
                "cannot drop index {name} because constraint {name} on table {} requires it",
                table.name
            );
            return Err(Error::new("2BP01", message).hint("use ALTER TABLE … DROP CONSTRAINT"));
        }
        self.remove_index(table, is_it, (&format!("index {name}"), cascade))
    }

    fn remove_index(
        &mut self,
        mut table: Table,
        is_it: impl Fn(&Index) -> bool,
        dropped: (&str, bool),
    ) -> Result<()> {
        let removed = table.definition.indexes.extract_if(.., |index| is_it(index)).next();
        let (database, index) = (table.database, removed.map(|index| index.id));
        self.save(table)?;
        self.drop_references(database, |key| Some(key.parent_index) == index, dropped)
    }

    pub(super) fn rename_constraint(&mut self, id: TableId, from: &str, to: &str) -> Result<()> {
        let mut table = self.table(id)?;
        if !has_constraint(&table.definition, from) {
            return Err(no_constraint(&table, from));
        }
        if table.definition.indexes.iter().any(|index| is_constraint(index) && index.name == from) {
            self.check_free(table.database, to)?;
        }
        check_constraint_free(&table, to)?;
        let OrdinaryTable { indexes, checks, foreign_keys, .. } = &mut table.definition;
        let names =
            indexes.iter_mut().filter(|index| is_constraint(index)).map(|one| &mut one.name);
        let names = names.chain(checks.iter_mut().map(|check| &mut check.name));
        let names = names.chain(foreign_keys.iter_mut().map(|key| &mut key.name));
        names.filter(|name| *name == from).for_each(|name| to.clone_into(name));
        self.save(table)
    }

    pub(super) fn rename_index(
        &mut self,
        name: &[String],
        if_exists: bool,
        to: &str,
    ) -> Result<()> {
        let found = self.find_allowed(ObjectKind::Index, name, if_exists);
        // PostgreSQL says "relation" here.
        let found = found.map_err(|error| match error.sqlstate {
            sqlstate::UNDEFINED_OBJECT => Error::new(sqlstate::UNDEFINED_TABLE, error.message),
            _ => error,
        })?;
        let (Some(id), Some(from)) = (found, name.last()) else { return Ok(()) };
        let mut table = self.table(id)?;
        self.check_free(table.database, to)?;
        let is_it = |index: &Index| index.kind != IndexKind::Hidden && index.name == *from;
        if table.definition.indexes.iter().any(|index| is_it(index) && is_constraint(index)) {
            return self.rename_constraint(id, from, to);
        }
        let indexes = table.definition.indexes.iter_mut().filter(|index| is_it(index));
        indexes.for_each(|index| to.clone_into(&mut index.name));
        self.save(table)
    }

    pub(super) fn create_index(&mut self, new: &NewIndex) -> Result<()> {
        let mut table = self.table(self.allowed_table(&new.table)?)?;
        let (database, is_series) = (table.database, self.get(table.id)?.is_series());
        let name = match &new.name {
            Some(name) if new.if_not_exists && self.skips(database, name) => return Ok(()),
            Some(name) => self.check_free(database, name).map(|()| name.clone())?,
            None => choose_name(&table.name, &key_names(new), "idx", |name| {
                self.is_taken(database, name)
            }),
        };
        let mut keys = Vec::new();
        for (key, order) in &new.keys {
            keys.push(match column_named(unnested(key)) {
                Some(column) => column_key(&table, &column, order.is_descending)?,
                None => IndexKey::Expression(self.expression(&table, key, Place::IndexKey)?),
            });
        }
        let predicate = new.predicate.as_ref();
        let mut predicate =
            predicate.map(|one| self.expression(&table, one, Place::Predicate)).transpose()?;
        if let Some(method) = new.method.as_ref().filter(|_| !is_series) {
            predicate = Some("false".to_owned());
            self.notice(format!(
                "index \"{name}\" is listed, but has no entries: CnosDB has no {method}"
            ));
        }
        let is_only_listed =
            new.method.is_some() || matches!(keys.first(), Some(IndexKey::Expression(_)));
        if is_series && !new.is_unique && is_only_listed {
            self.notice(format!(
                "index \"{name}\" is listed, but has no entries: a hypertable finds rows by equal values of a column"
            ));
        }
        let kind = if new.is_unique { IndexKind::Unique } else { IndexKind::Plain };
        let (id, space) = (self.new_id(), table.definition.new_space());
        let included = column_ids(&table, &new.included)?;
        let mut index = Index {
            included,
            predicate,
            nulls_are_equal: new.nulls_are_equal && new.is_unique,
            ..Index::new(id, name, space, kind, keys)
        };
        if new.method.is_none() {
            index.classes = pattern_classes(&table, &index.keys, &new.classes);
        }
        let orders = new.keys.iter().map(|(_, order)| *order);
        if index.ordered_keys().map(|(_, order)| order).ne(orders.clone()) {
            index.orders = orders.collect();
        }
        if !is_series {
            index.key_rules = self.key_rules(&table, &index, new.settings.clone());
        }
        table.definition.indexes.push(index);
        self.save(table)
    }
}

/// Merges UNIQUE constraints into an earlier key of the same columns, as PostgreSQL does within one definition.
fn without_repeated_keys(all: Vec<Constraint>) -> Vec<Constraint> {
    let mut kept: Vec<Constraint> = Vec::new();
    for constraint in all {
        let is_same = |earlier: &&mut Constraint| {
            matches!(constraint.rule, Rule::Unique(_))
                && earlier.rule.key() == constraint.rule.key()
                && earlier.included == constraint.included
                && earlier.nulls_are_equal == constraint.nulls_are_equal
        };
        match kept.iter_mut().find(is_same) {
            Some(earlier) => earlier.name = earlier.name.take().or(constraint.name),
            None => kept.push(constraint),
        }
    }
    kept
}

/// Returns the written operator classes that PostgreSQL would show: those for patterns of texts.
fn pattern_classes(
    table: &Table,
    keys: &[IndexKey],
    written: &[Option<String>],
) -> Vec<Option<String>> {
    let fits = |key: &IndexKey, class: &str| {
        let column = match key {
            IndexKey::Column(id, _) => table.definition.position(*id),
            IndexKey::Expression(_) => None,
        };
        match (class, column.map(|at| &table.definition.columns[at].column_type)) {
            ("text_pattern_ops" | "varchar_pattern_ops", own) => {
                matches!(own, None | Some(ColumnType::Text | ColumnType::Varchar(_)))
            }
            ("bpchar_pattern_ops", own) => matches!(own, None | Some(ColumnType::Char(_))),
            _ => false,
        }
    };
    let kept =
        keys.iter().zip(written).map(|(key, class)| class.clone().filter(|one| fits(key, one)));
    let kept: Vec<_> = kept.collect();
    if kept.iter().any(Option::is_some) { kept } else { Vec::new() }
}

fn is_constraint(index: &Index) -> bool {
    index.kind.is_constraint()
}

fn has_constraint(table: &OrdinaryTable, name: &str) -> bool {
    table.indexes.iter().any(|index| is_constraint(index) && index.name == name)
        || table.own_checks().any(|check| check.name == name)
        || table.foreign_keys.iter().any(|key| key.name == name)
}

fn check_constraint_free(table: &Table, name: &str) -> Result<()> {
    if has_constraint(&table.definition, name) {
        let message =
            format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(Error::new("42710", message));
    }
    Ok(())
}

fn no_constraint(table: &Table, name: &str) -> Error {
    let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    Error::new("42704", message)
}

pub(super) fn column_key(table: &Table, name: &str, is_descending: bool) -> Result<IndexKey> {
    let (_, column) = table.column(name)?;
    check_comparable(&column.column_type)?;
    Ok(IndexKey::Column(column.id, is_descending))
}

fn check_comparable(column_type: &ColumnType) -> Result<()> {
    if *column_type == ColumnType::Json {
        let message = "data type json has no default operator class for access method \"btree\"";
        return Err(Error::new("42704", message).hint("use jsonb"));
    }
    Ok(())
}

fn column_ids(table: &Table, names: &[String]) -> Result<Vec<ColumnId>> {
    names.iter().map(|name| Ok(table.column(name)?.1.id)).collect()
}

/// Returns the unique index that a foreign key refers to, and its columns in the order of `names`.
fn referenced_key<'a>(parent: &'a Table, names: &[String]) -> Result<(&'a Index, Vec<ColumnId>)> {
    if names.is_empty() {
        let message = format!("there is no primary key for referenced table \"{}\"", parent.name);
        let key = parent.definition.primary_key().ok_or_else(|| Error::new("42704", message))?;
        return Ok((key, key.leading_columns().collect()));
    }
    let columns = column_ids(parent, names)?;
    let fits = |index: &&Index| {
        let keys: Vec<ColumnId> = index.leading_columns().collect();
        (index.is_unique() && index.predicate.is_none())
            && (index.keys.len() == columns.len() && keys.len() == columns.len())
            && keys.iter().all(|id| columns.contains(id))
            && columns.iter().all(|id| keys.contains(id))
    };
    let index = parent.definition.indexes.iter().find(fits).ok_or_else(|| {
        let message = format!(
            "there is no unique constraint matching given keys for referenced table \"{}\"",
            parent.name
        );
        Error::new("42830", message)
    })?;
    Ok((index, columns))
}

/// Refuses a foreign key whose values would not have the bytes of the keys that they refer to.
fn check_types(child: &Table, key: &ForeignKey, parent: &Table) -> Result<()> {
    let index = parent.definition.indexes.iter().filter(|index| index.id == key.parent_index);
    for (own, other) in key.columns.iter().zip(index.flat_map(Index::leading_columns)) {
        let own = child.definition.columns.iter().find(|column| column.id == *own);
        let other = parent.definition.columns.iter().find(|column| column.id == other);
        if let (Some(own), Some(other)) = (own, other)
            && !have_same_keys(&own.column_type, &other.column_type)
        {
            let message = format!("foreign key constraint \"{}\" cannot be implemented", key.name);
            let detail = format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
                own.name,
                other.name,
                own.column_type.sql(),
                other.column_type.sql()
            );
            return Err(Error::new("42804", message)
                .detail(detail)
                .hint("give both the same type"));
        }
    }
    Ok(())
}

/// Refuses an action that would have to assign to a generated column.
fn check_actions(table: &Table, reference: &Reference) -> Result<()> {
    use model::ordinary::Action::{Cascade, SetDefault, SetNull};
    let assigns = matches!(reference.on_delete, SetNull | SetDefault)
        || matches!(reference.on_update, SetNull | SetDefault | Cascade);
    let mut columns = reference.columns.iter().filter_map(|name| table.definition.column(name));
    if assigns && columns.any(|(_, column)| column.generated().is_some()) {
        return Err(Error::syntax(
            "invalid action for foreign key constraint containing generated column",
        ));
    }
    Ok(())
}

fn check_one_primary(table: &Table, adds_primary: bool) -> Result<()> {
    if adds_primary && table.definition.primary_key().is_some() {
        return Err(super::series_columns::second_key(&table.name));
    }
    Ok(())
}

fn check_timing(key: &ForeignKey) -> Result<()> {
    if key.is_full && key.timing != Timing::NotDeferrable {
        return Err(Error::unsupported("a deferrable foreign key with MATCH FULL")
            .hint("leave one of them out"));
    }
    Ok(())
}

pub(super) fn hypertable_across_schemas() -> Error {
    Error::unsupported("a foreign key between a hypertable and a table of another schema")
        .hint("create both tables in one schema")
}
