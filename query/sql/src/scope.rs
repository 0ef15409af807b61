//! The columns that a part of a query can see, as far as the text and the tables tell before planning.
//!
//! The planner cannot answer two questions: which columns hold JSON, a text to it, and which columns `*` stands for after
//! `USING` and `NATURAL`.

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, Ident, JoinConstraint, SelectItem, TableFactor,
};
use expressions::functions::json::gives_json;
use values::pg_type::{JSON, JSONB, type_oid};

use crate::column_names::column_name;
use crate::desugar::using::{PreservedSide, either, name_of, parts};
use crate::desugar::{call, literal_text};
use crate::parser::fold;

/// Returns a table's columns, if they are known, and the names of its primary key if it is an ordinary table.
pub type TableColumns<'a> = &'a dyn Fn(&ast::ObjectName) -> Option<(SchemaRef, Vec<String>)>;

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// [`JSON`] or [`JSONB`], if it holds documents.
    pub(crate) json: Option<i32>,
}

/// The columns of a relation.
#[derive(Clone, Debug, Default)]
struct Columns {
    known: Vec<Column>,
    /// Whether these are all, in their order.
    is_complete: bool,
    /// The primary key of an ordinary table.
    key: Vec<String>,
}

/// A column of joined relations, and the expression that reads it.
pub(crate) type Joined = (Column, Expr);

/// The names that are visible, the innermost last.
pub(crate) struct Scope<'a> {
    tables: TableColumns<'a>,
    /// What WITH names, for each query.
    queries: Vec<Vec<(String, Columns)>>,
    /// What FROM names, for each SELECT.
    selects: Vec<Vec<(String, Columns)>>,
}

impl<'a> Scope<'a> {
    pub(crate) fn new(tables: TableColumns<'a>) -> Self {
        Self { tables, queries: Vec::new(), selects: Vec::new() }
    }

    /// Makes a scope in which stored tables have no known columns.
    pub(crate) fn without_tables() -> Self {
        Self::new(&|_| None)
    }

    pub(crate) fn enter_query(&mut self, query: &ast::Query) {
        let level = self.queries.len();
        self.queries.push(Vec::new());
        let Some(with) = &query.with else { return };
        for named in &with.cte_tables {
            let name = fold(&named.alias.name);
            if with.recursive {
                self.queries[level].push((name.clone(), Columns::default()));
            }
            let columns = self.of_query(&named.query).renamed(Some(&named.alias));
            self.queries[level].push((name, columns));
        }
    }

    pub(crate) fn leave_query(&mut self) {
        self.queries.pop();
    }

    pub(crate) fn enter_select(&mut self, select: &ast::Select) {
        self.selects.push(Vec::new());
        select.from.iter().for_each(|from| self.add_relations(from));
    }

    pub(crate) fn leave_select(&mut self) {
        self.selects.pop();
    }

    fn add_relations(&mut self, from: &ast::TableWithJoins) {
        for relation in
            std::iter::once(&from.relation).chain(from.joins.iter().map(|j| &j.relation))
        {
            if let TableFactor::NestedJoin { table_with_joins, alias: None } = relation {
                self.add_relations(table_with_joins);
                continue;
            }
            let name = name_of(relation).as_ref().map(fold).unwrap_or_default();
            let columns = self.of_relation(relation);
            if let Some(relations) = self.selects.last_mut() {
                relations.push((name, columns));
            }
        }
    }

    fn of_relation(&mut self, relation: &TableFactor) -> Columns {
        match relation {
            TableFactor::Derived { subquery, alias, .. } => {
                self.of_query(subquery).renamed(alias.as_ref())
            }
            TableFactor::Table { name, alias, args: None, .. } => {
                self.of_table(name).renamed(alias.as_ref())
            }
            TableFactor::Table { name, alias, with_ordinality: false, .. }
            | TableFactor::Function { name, alias, .. } => of_function(name, alias.as_ref()),
            _ => Columns::default(),
        }
    }

    fn of_table(&self, name: &ast::ObjectName) -> Columns {
        if let [ast::ObjectNamePart::Identifier(bare)] = name.0.as_slice()
            && let Some(columns) = innermost(&self.queries, bare)
        {
            return columns.clone();
        }
        let Some((schema, key)) = (self.tables)(name) else { return Columns::default() };
        let columns = schema.fields().iter().map(|field| Column {
            name: field.name().clone(),
            json: Some(type_oid(field)).filter(|oid| [JSON, JSONB].contains(oid)),
        });
        Columns { key, ..Columns::complete(columns) }
    }

    fn of_query(&mut self, query: &ast::Query) -> Columns {
        self.enter_query(query);
        let columns = self.of_body(&query.body);
        self.leave_query();
        columns
    }

    fn of_body(&mut self, body: &ast::SetExpr) -> Columns {
        match body {
            ast::SetExpr::SetOperation { left, .. } => self.of_body(left),
            ast::SetExpr::Query(query) => self.of_query(query),
            ast::SetExpr::Values(values) => {
                let cells = values.rows.iter().take(1).flat_map(|row| &row.content).enumerate();
                Columns::complete(cells.map(|(at, cell)| Column {
                    name: format!("column{}", at + 1),
                    json: self.json_type(cell),
                }))
            }
            ast::SetExpr::Select(select) => {
                self.enter_select(select);
                let mut columns = Columns::complete([]);
                for item in &select.projection {
                    let of_item = self.of_item(item, select);
                    columns.known.extend(of_item.known);
                    columns.is_complete &= of_item.is_complete;
                }
                self.leave_select();
                columns
            }
            _ => Columns::default(),
        }
    }

    fn of_item(&mut self, item: &SelectItem, select: &ast::Select) -> Columns {
        let (name, expr) = match item {
            SelectItem::UnnamedExpr(expr) => (column_name(expr), expr),
            SelectItem::ExprWithAlias { expr, alias } => (fold(alias), expr),
            SelectItem::Wildcard(options) if is_plain(options) => {
                return match self.wildcard(select) {
                    Some(all) => Columns::complete(all.into_iter().map(|(column, _)| column)),
                    None => Columns {
                        known: self.json_columns().cloned().collect(),
                        ..Columns::default()
                    },
                };
            }
            SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                options,
            ) if is_plain(options) => {
                let name = name.0.last().and_then(|part| part.as_ident());
                return name
                    .and_then(|name| innermost(&self.selects, name))
                    .cloned()
                    .unwrap_or_default();
            }
            _ => return Columns::default(),
        };
        Columns::complete([Column { name, json: self.json_type(expr) }])
    }

    /// Returns what `*` stands for in the SELECT that was entered last, if all of it is known.
    pub(crate) fn wildcard(&self, select: &ast::Select) -> Option<Vec<Joined>> {
        let each = select.from.iter().map(|from| self.joined(from, &mut Vec::new()));
        Some(each.collect::<Option<Vec<_>>>()?.concat())
    }

    /// Returns the columns of joins in PostgreSQL's order. `shared` gets the names that each join merges.
    pub(crate) fn joined(
        &self,
        from: &ast::TableWithJoins,
        shared: &mut Vec<Vec<String>>,
    ) -> Option<Vec<Joined>> {
        let mut left = self.joined_relation(&from.relation)?;
        for join in &from.joins {
            let mut right = self.joined_relation(&join.relation)?;
            let (constraint, kept) = match &join.join_operator {
                ast::JoinOperator::CrossJoin(constraint) => (constraint, PreservedSide::Left),
                operator => parts(operator)?,
            };
            let names: Vec<String> = match constraint {
                JoinConstraint::Using(names) => {
                    let name = |name: &ast::ObjectName| name.0.last()?.as_ident().map(fold);
                    names.iter().map(name).collect::<Option<_>>()?
                }
                JoinConstraint::Natural => {
                    let names = left.iter().map(|(column, _)| column.name.clone());
                    names
                        .filter(|name| right.iter().any(|(other, _)| other.name == *name))
                        .collect()
                }
                _ => Vec::new(),
            };
            let mut all = Vec::new();
            for name in &names {
                let ((column, of_left), (_, of_right)) =
                    (take(&mut left, name)?, take(&mut right, name)?);
                all.push((
                    column,
                    match kept {
                        PreservedSide::Left => of_left,
                        PreservedSide::Right => of_right,
                        PreservedSide::Either => either(of_left, of_right),
                    },
                ));
            }
            all.extend(left.into_iter().chain(right));
            left = all;
            shared.push(names);
        }
        Some(left)
    }

    fn joined_relation(&self, relation: &TableFactor) -> Option<Vec<Joined>> {
        if let TableFactor::NestedJoin { table_with_joins, alias: None } = relation {
            return self.joined(table_with_joins, &mut Vec::new());
        }
        self.columns_of(&name_of(relation)?)
    }

    /// Returns the columns of a relation, if all are known.
    pub(crate) fn columns_of(&self, name: &Ident) -> Option<Vec<Joined>> {
        let columns = innermost(&self.selects, name).filter(|columns| columns.is_complete)?;
        let read = |column: &Column| {
            let parts = vec![name.clone(), Ident::with_quote('"', &column.name)];
            (column.clone(), Expr::CompoundIdentifier(parts))
        };
        Some(columns.known.iter().map(read).collect())
    }

    /// Returns the names of the columns of a relation in FROM; none unless all are known.
    pub(crate) fn names_of_relation(&self, name: &Ident) -> Vec<String> {
        innermost(&self.selects, name).map(Columns::names).unwrap_or_default()
    }

    /// Returns the names of the columns of a WITH query; none unless all are known.
    pub(crate) fn names_of_query(&self, name: &Ident) -> Vec<String> {
        innermost(&self.queries, name).map(Columns::names).unwrap_or_default()
    }

    /// Returns how many columns a query has, if that is known.
    pub(crate) fn width(&mut self, query: &ast::Query) -> Option<usize> {
        let columns = self.of_query(query);
        columns.is_complete.then_some(columns.known.len())
    }

    /// Returns the name, the primary key and the columns of each table with a key in the SELECT that was entered last.
    pub(crate) fn keyed_tables(&self) -> impl Iterator<Item = (&str, &[String], &[Column])> {
        let relations = self.selects.last().into_iter().flatten();
        let keyed = relations.filter(|(_, columns)| !columns.key.is_empty());
        keyed.map(|(name, columns)| {
            (name.as_str(), columns.key.as_slice(), columns.known.as_slice())
        })
    }

    /// Returns the JSON columns of the SELECT that was entered last.
    pub(crate) fn json_columns(&self) -> impl Iterator<Item = &Column> {
        let relations = self.selects.last().into_iter().flatten();
        relations.flat_map(|(_, columns)| &columns.known).filter(|column| column.json.is_some())
    }

    /// Returns the names of the JSON columns of one of its relations.
    pub(crate) fn json_columns_of(&self, relation: &Ident) -> Vec<&str> {
        let own = &self.selects[self.selects.len().saturating_sub(1)..];
        let columns = innermost(own, relation).into_iter().flat_map(|columns| &columns.known);
        columns.filter(|column| column.json.is_some()).map(|column| column.name.as_str()).collect()
    }

    /// Returns [`JSON`] or [`JSONB`] if PostgreSQL gives an expression that type.
    pub(crate) fn json_type(&mut self, expr: &Expr) -> Option<i32> {
        match expr {
            Expr::Nested(inner) => self.json_type(inner),
            Expr::Cast { data_type, .. }
            | Expr::TypedString(ast::TypedString { data_type, .. }) => match data_type {
                ast::DataType::JSON => Some(JSON),
                ast::DataType::JSONB => Some(JSONB),
                _ => None,
            },
            Expr::Identifier(name) => self.json_columns().find(|one| one.name == fold(name))?.json,
            Expr::CompoundIdentifier(parts) => {
                let [.., relation, name] = parts.as_slice() else { return None };
                let mut columns = innermost(&self.selects, relation)?.known.iter();
                columns.find(|one| one.json.is_some() && one.name == fold(name))?.json
            }
            Expr::Subquery(query) => self.of_query(query).known.first()?.json,
            Expr::Case { conditions, else_result, .. } => {
                let results = conditions.iter().map(|when| &when.result);
                results.chain(else_result.as_deref()).find_map(|result| self.json_type(result))
            }
            Expr::BinaryOp { left, op, right } => match op {
                BinaryOperator::Arrow
                | BinaryOperator::HashArrow
                | BinaryOperator::HashMinus
                | BinaryOperator::Minus => self.json_type(left),
                BinaryOperator::StringConcat => {
                    let mut fits = |one: &Expr| {
                        literal_text(one).is_some() || self.json_type(one) == Some(JSONB)
                    };
                    let is_text = literal_text(left).is_some() && literal_text(right).is_some();
                    (!is_text && fits(right) && fits(left)).then_some(JSONB)
                }
                _ => None,
            },
            Expr::Function(function) => {
                let name = fold(function.name.0.last()?.as_ident()?);
                if ["coalesce", "nullif"].contains(&name.as_str()) {
                    return call(function)?.1.into_iter().find_map(|arg| self.json_type(arg));
                }
                let is_json =
                    name.contains("json") && (gives_json(&name) || gives_documents(&name));
                is_json.then(|| type_of_function(&name))
            }
            _ => None,
        }
    }
}

impl Columns {
    fn complete(known: impl IntoIterator<Item = Column>) -> Self {
        Self { known: known.into_iter().collect(), is_complete: true, key: Vec::new() }
    }

    fn names(&self) -> Vec<String> {
        let known = self.known.iter().filter(|_| self.is_complete);
        known.map(|column| column.name.clone()).collect()
    }

    /// Applies the list of names in `t (a, b)`.
    fn renamed(mut self, alias: Option<&ast::TableAlias>) -> Self {
        let names = alias.map(|alias| alias.columns.as_slice()).unwrap_or_default();
        if !names.is_empty() && !self.is_complete {
            return Self::default();
        }
        if !names.is_empty() {
            self.key.clear();
        }
        for (column, new) in self.known.iter_mut().zip(names) {
            column.name = fold(&new.name);
        }
        self
    }
}

/// Returns whether `*` has none of DataFusion's options, such as EXCLUDE.
pub(crate) fn is_plain(options: &ast::WildcardAdditionalOptions) -> bool {
    options.to_string().is_empty()
}

fn innermost<'a>(levels: &'a [Vec<(String, Columns)>], name: &Ident) -> Option<&'a Columns> {
    let mut all = levels.iter().flatten().rev();
    all.find(|(known, _)| *known == fold(name)).map(|(_, columns)| columns)
}

/// Removes the only column of a name.
fn take(columns: &mut Vec<Joined>, name: &str) -> Option<Joined> {
    let at = columns.iter().position(|(column, _)| column.name == name)?;
    let taken = columns.remove(at);
    columns.iter().all(|(column, _)| column.name != name).then_some(taken)
}

/// Returns whether a function gives rows of one document each.
fn gives_documents(name: &str) -> bool {
    ["json_array_elements", "jsonb_array_elements", "jsonb_path_query"].contains(&name)
}

fn type_of_function(name: &str) -> i32 {
    if name.contains("jsonb") { JSONB } else { JSON }
}

/// Returns the columns of a function in FROM.
fn of_function(name: &ast::ObjectName, alias: Option<&ast::TableAlias>) -> Columns {
    let name = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
    let own = alias.map_or_else(|| name.clone(), |alias| fold(&alias.name));
    let document =
        |called: &str| Column { name: called.to_owned(), json: Some(type_of_function(&name)) };
    let columns = match name.as_str() {
        "generate_series" => Columns::complete([Column { name: own, json: None }]),
        "json_each" | "jsonb_each" => {
            Columns::complete([Column { name: "key".to_owned(), json: None }, document("value")])
        }
        "jsonb_path_query" => Columns::complete([document(&own)]),
        _ if !gives_documents(&name) => Columns::default(),
        _ if alias.is_some_and(|alias| !alias.columns.is_empty()) => {
            Columns::complete([document("value")])
        }
        // The alias is another name of the one column.
        _ => Columns { known: vec![document("value"), document(&own)], ..Columns::default() },
    };
    columns.renamed(alias)
}
