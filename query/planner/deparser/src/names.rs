//! Chooses names for the relations and columns of a query, so that each reference finds only its own.
//!
//! A relation differs from those of its query and of the queries around. A column differs from the
//! others of its relation, and from the keys of USING above it. A name that is taken gets a number.

use std::collections::HashSet;

use crate::catalog::Catalog;

pub(crate) type LevelId = usize;
pub(crate) type RelationId = usize;
pub(crate) type ColumnId = usize;

#[derive(Default)]
pub(crate) struct Names {
    /// A query comes before those within it.
    pub(crate) levels: Vec<Level>,
    /// A join comes after its sides.
    pub(crate) relations: Vec<Relation>,
    pub(crate) columns: Vec<Column>,
}

#[derive(Default)]
pub(crate) struct Level {
    pub(crate) parent: Option<LevelId>,
    pub(crate) relations: Vec<RelationId>,
    /// Whether a key of USING is written without a relation. No other column may have its name then.
    pub(crate) has_bare_keys: bool,
}

pub(crate) struct Relation {
    pub(crate) name: String,
    /// The name for which it needs no alias.
    pub(crate) own_name: Option<String>,
    pub(crate) columns: Vec<ColumnId>,
    /// Whether its columns are listed even if they keep their names.
    pub(crate) lists_columns: bool,
    pub(crate) has_numbered_columns: bool,
    /// The keys of the joins that it is a part of.
    pub(crate) keys_above: Vec<ColumnId>,
}

#[derive(Default)]
pub(crate) struct Column {
    pub(crate) own_name: String,
    /// For a column of a join, the column of a side whose name is its own.
    pub(crate) origin: Option<ColumnId>,
    pub(crate) alias: Option<String>,
    /// The first of the columns that USING equates it with. They share one name.
    pub(crate) key: Option<ColumnId>,
    /// Whether it is younger than the query, and so yields its name to the others.
    pub(crate) is_hidden: bool,
    /// Its type, where the alias of a function declares one.
    pub(crate) declared_type: Option<String>,
}

impl Names {
    pub(crate) fn column(&self, id: ColumnId) -> &str {
        let id = self.columns[id].key.unwrap_or(id);
        self.columns[id].alias.as_deref().unwrap_or_else(|| self.own_name(id))
    }

    /// Makes two columns a key of USING.
    pub(crate) fn equate(&mut self, sides: [ColumnId; 2], name: &str) {
        let [first, second] = sides.map(|id| *self.columns[id].key.get_or_insert(id));
        for column in self.columns.iter_mut().filter(|column| column.key == Some(second)) {
            column.key = Some(first);
        }
        self.columns[first].alias = Some(name.to_owned());
    }

    /// Gives all relations and columns their final names.
    pub(crate) fn choose(&mut self) {
        for level in 0..self.levels.len() {
            let around =
                std::iter::successors(self.levels[level].parent, |id| self.levels[*id].parent);
            let around = around.flat_map(|id| &self.levels[id].relations);
            let around = around.map(|id| self.relations[*id].name.as_str());
            // PostgreSQL stores a view as a rule, which has these two.
            let mut taken = around.chain(["old", "new"]).map(str::to_owned).collect();
            let relations = self.levels[level].relations.clone();
            let wanted: Vec<_> = relations.iter().map(|id| self.column_names(*id)).collect();
            let bare_keys = self.choose_bare_keys(level);
            for (id, wanted) in relations.into_iter().zip(wanted) {
                self.relations[id].name = unique(&self.relations[id].name, &mut taken);
                self.choose_columns(id, bare_keys.clone());
                self.relations[id].has_numbered_columns = self.column_names(id) != wanted;
            }
        }
    }

    /// Writes what follows a relation in FROM.
    pub(crate) fn aliases(&self, id: RelationId, catalog: &dyn Catalog) -> String {
        let Relation { name, own_name, columns, lists_columns, .. } = &self.relations[id];
        let alias = format!(" {}", catalog.quoted(name));
        if !lists_columns && columns.iter().all(|id| self.column(*id) == self.own_name(*id)) {
            return if own_name.as_ref() == Some(name) { String::new() } else { alias };
        }
        let written = |id: &ColumnId| match &self.columns[*id].declared_type {
            Some(ty) => format!("{} {ty}", catalog.quoted(self.column(*id))),
            None => catalog.quoted(self.column(*id)),
        };
        format!("{alias}({})", columns.iter().map(written).collect::<Vec<_>>().join(", "))
    }

    fn column_names(&self, id: RelationId) -> Vec<String> {
        self.relations[id].columns.iter().map(|id| self.column(*id).to_owned()).collect()
    }

    fn own_name(&self, id: ColumnId) -> &str {
        let column = &self.columns[id];
        column.origin.map_or(column.own_name.as_str(), |origin| self.column(origin))
    }

    fn choose_bare_keys(&mut self, level: LevelId) -> HashSet<String> {
        let (mut taken, level) = (HashSet::new(), &self.levels[level]);
        let columns = level.relations.iter().flat_map(|id| &self.relations[*id].columns);
        let keys =
            columns.copied().filter(|id| level.has_bare_keys && self.columns[*id].key == Some(*id));
        for id in keys.collect::<Vec<_>>() {
            self.columns[id].alias = Some(unique(self.column(id), &mut taken));
        }
        taken
    }

    fn choose_columns(&mut self, relation: RelationId, mut taken: HashSet<String>) {
        let relation = &self.relations[relation];
        taken.extend(relation.keys_above.iter().map(|id| self.column(*id).to_owned()));
        let mut others = relation.columns.clone();
        others.retain(|id| self.columns[*id].key.is_none());
        others.sort_by_key(|id| self.columns[*id].is_hidden);
        for id in others {
            self.columns[id].alias = Some(unique(self.column(id), &mut taken));
        }
    }
}

fn unique(wanted: &str, taken: &mut HashSet<String>) -> String {
    let numbered = (1..=taken.len()).map(|number| format!("{wanted}_{number}"));
    let mut names = std::iter::once(wanted.to_owned()).chain(numbered);
    names.find(|name| taken.insert(name.clone())).expect("there are more names than are taken")
}
