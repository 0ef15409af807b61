//! The items of FROM other than joins: tables, views, queries of WITH, subqueries and functions.

use datafusion::sql::sqlparser::ast::{self, TableFactor};
use sql::ast::parts;
use sql::parser::fold;
use typing::SqlType;
use values::pg_type as pg;

use crate::catalog::{Table, TableColumn};
use crate::deparser::{Deparser, require};
use crate::layout::{Piece, Text, Wrap, text};
use crate::names::{Column, ColumnId, Relation, RelationId};
use crate::query::Titles;
use crate::scope::{Entry, Field, Visible};
use crate::types::{is_supported, or_text};
use crate::value::{Shape, Value};

/// An item of FROM.
pub(crate) struct Source {
    pub(crate) text: Text,
    pub(crate) visible: Visible,
    /// Itself, or the parts of a join without an alias.
    pub(crate) relations: Vec<RelationId>,
    /// Its columns, the hidden ones among them.
    pub(crate) columns: Vec<ColumnId>,
}

/// A function in FROM, before its alias.
struct FunctionTable {
    name: String,
    text: Text,
    /// A single column may have an empty name, and takes that of the alias then.
    columns: Vec<(String, SqlType)>,
}

fn table_columns(columns: &[(String, SqlType)]) -> Vec<TableColumn> {
    let column = |(name, ty): &(String, SqlType)| TableColumn {
        name: name.clone(),
        known_as: Some(name.clone()),
        ty: Some(or_text(ty)),
    };
    columns.iter().map(column).collect()
}

impl Deparser<'_> {
    pub(crate) fn sources(&mut self, items: &[ast::TableWithJoins]) -> Option<Text> {
        let mut texts = Vec::new();
        for item in items {
            let source = self.joins(item)?;
            let mut values = source.visible.fields.iter().flat_map(|field| &field.value);
            self.level().has_bare_keys |=
                values.any(|value| matches!(value.shape, Shape::BareKey(_)));
            self.scope().visible.extend(&source.visible);
            texts.push(source.text);
        }
        Some(Text::wrapping(texts, Wrap::IfLong))
    }

    #[recursive::recursive]
    pub(crate) fn source(&mut self, factor: &TableFactor) -> Option<Source> {
        let references = self.scope().reference_count;
        let (mut function, alias, is_lateral, has_ordinality) = match factor {
            TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version: None,
                with_ordinality,
                partitions,
                json_path: None,
                sample: None,
                index_hints,
            } => {
                require(with_hints.is_empty() && partitions.is_empty() && index_hints.is_empty())?;
                let Some(ast::TableFunctionArgs { args, settings }) = args else {
                    require(!with_ordinality)?;
                    return self.table(&parts(name).ok()?, alias.as_ref());
                };
                require(settings.is_none())?;
                (self.function_table(name, args)?, alias, false, *with_ordinality)
            }
            TableFactor::Function { lateral, name, args, with_ordinality, alias } => {
                (self.function_table(name, args)?, alias, *lateral, *with_ordinality)
            }
            TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset: false,
                with_offset_alias: None,
                with_ordinality,
            } => (self.unnest(array_exprs)?, alias, false, *with_ordinality),
            TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None } => {
                return self.derived(subquery, alias, *lateral);
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let source = self.joins(table_with_joins)?;
                let Some(alias) = alias else { return Some(source) };
                return self.named_join(source, alias);
            }
            _ => return None,
        };
        if is_lateral || self.scope().reference_count > references {
            function.text = function.text.after("LATERAL ");
        }
        self.function_source(function, alias.as_ref(), has_ordinality)
    }

    fn table(&mut self, path: &[String], alias: Option<&ast::TableAlias>) -> Option<Source> {
        let query = |wanted: &str| {
            let mut queries = self.scopes.iter().flat_map(|scope| &scope.queries);
            queries.rfind(|(name, _)| name == wanted)
        };
        let known_as = path.last()?;
        let mut table = match query(known_as).filter(|_| path.len() == 1) {
            Some((name, columns)) => Table {
                name: name.clone(),
                written: self.catalog.quoted(name),
                columns: table_columns(columns),
            },
            None => self.catalog.table(path)?,
        };
        require(!table.columns.is_empty())?;
        if let [.., schema, _] = path
            && query(&table.name).is_some()
        {
            table.written =
                format!("{}.{}", self.catalog.quoted(schema), self.catalog.quoted(&table.name));
        }
        let mut source = self.relation(table.written.into(), &table.name, table.columns, alias)?;
        if alias.is_none() {
            source.visible.entries[0].name.clone_from(known_as);
            self.names.relations[source.relations[0]].own_name = Some(table.name);
        }
        Some(source)
    }

    fn derived(
        &mut self,
        query: &ast::Query,
        alias: &ast::TableAlias,
        is_lateral: bool,
    ) -> Option<Source> {
        let hidden = (!is_lateral).then(|| std::mem::take(&mut self.scope().visible));
        let query = self.query(query)?;
        if let Some(hidden) = hidden {
            self.scope().visible = hidden;
        }
        let columns = table_columns(&query.columns);
        let text = text![
            if is_lateral { "LATERAL " } else { "" },
            self.query_text(query, Titles::OWN)?.enclosed()
        ];
        let source = self.relation(text, "", columns, Some(alias))?;
        self.names.relations[source.relations[0]].lists_columns = !alias.columns.is_empty();
        Some(source)
    }

    fn function_table(
        &mut self,
        name: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
    ) -> Option<FunctionTable> {
        let (mut path, arguments) = (parts(name).ok()?, self.arguments(arguments)?);
        let call = self.resolved(&path, arguments)?;
        let text = call.text();
        let columns = if call.outputs.is_empty() {
            vec![(String::new(), call.returns)]
        } else {
            call.outputs
        };
        Some(FunctionTable { name: path.pop()?, text, columns })
    }

    fn unnest(&mut self, arrays: &[ast::Expr]) -> Option<FunctionTable> {
        let arrays = self.exprs(arrays)?;
        let (word, title) = if arrays.len() == 1 { ("unnest", "") } else { ("UNNEST", "unnest") };
        let column = |array: &Value| {
            array.ty.is_array().then(|| (title.to_owned(), array.ty.element().unmodified()))
        };
        let columns = arrays.iter().map(column).collect::<Option<_>>()?;
        Some(FunctionTable {
            name: "unnest".to_owned(),
            text: text![word, Text::list(arrays).enclosed()],
            columns,
        })
    }

    fn function_source(
        &mut self,
        function: FunctionTable,
        alias: Option<&ast::TableAlias>,
        has_ordinality: bool,
    ) -> Option<Source> {
        let FunctionTable { name, mut text, mut columns } = function;
        let declared = alias.iter().flat_map(|alias| &alias.columns).flat_map(|one| &one.data_type);
        let declared: Vec<SqlType> =
            declared.map(|ty| self.written_type(ty)).collect::<Option<_>>()?;
        if !declared.is_empty() {
            columns = declared.iter().map(|ty| (String::new(), ty.clone())).collect();
        } else if let [(title, _)] = columns.as_mut_slice()
            && title.is_empty()
        {
            *title = alias.map_or_else(|| name.clone(), |alias| fold(&alias.name));
        } else {
            require(columns.iter().all(|(title, _)| !title.is_empty()))?;
        }
        require(columns.iter().all(|(_, ty)| is_supported(ty)))?;
        if has_ordinality {
            text.push(" WITH ORDINALITY");
            columns.push(("ordinality".to_owned(), SqlType::of(pg::INT8)));
        }
        let mut source = self.relation(text, &name, table_columns(&columns), alias)?;
        self.names.relations[source.relations[0]].lists_columns = true;
        // The name of a function of one column stands for that column, and not for a row.
        if columns.len() == 1 {
            let entry = &mut source.visible.entries[0];
            entry.row = entry.fields[0].value.clone().filter(|_| declared.is_empty());
        }
        Some(source)
    }

    /// Adds a relation to the present query. `name` counts where it has no alias.
    pub(crate) fn relation(
        &mut self,
        text: Text,
        name: &str,
        columns: Vec<TableColumn>,
        alias: Option<&ast::TableAlias>,
    ) -> Option<Source> {
        let (name, mut aliases) = match alias {
            Some(ast::TableAlias { explicit: _, name, columns, at: None }) => {
                (fold(name), columns.iter())
            }
            Some(_) => return None,
            None => (name.to_owned(), [].iter()),
        };
        let id = self.names.relations.len();
        let keeps_names = columns.iter().all(|one| one.known_as.as_ref() == Some(&one.name));
        let (mut fields, mut ids) = (Vec::new(), Vec::new());
        for TableColumn { name: own_name, known_as, ty } in columns {
            let column = self.names.columns.len();
            let mut new = Column { own_name, is_hidden: known_as.is_none(), ..Column::default() };
            if let Some(known_as) = known_as {
                if let Some(ast::TableAliasColumnDef { name, data_type }) = aliases.next() {
                    new.alias = Some(fold(name));
                    if let Some(declared) = data_type {
                        new.declared_type = Some(self.type_name(&self.written_type(declared)?)?);
                    }
                }
                let text = text![Piece::Relation(id), ".", Piece::Column(column)];
                let value = ty.map(|ty| Value::new(text, ty, Shape::Column(Some(column))));
                fields.push(Field { name: new.alias.clone().unwrap_or(known_as), column, value });
            }
            self.names.columns.push(new);
            ids.push(column);
        }
        require(aliases.next().is_none())?;
        self.level().relations.push(id);
        self.names.relations.push(Relation {
            name: name.clone(),
            own_name: None,
            columns: ids.clone(),
            lists_columns: false,
            has_numbered_columns: false,
            keys_above: Vec::new(),
        });
        let row = keeps_names.then(|| Value::whole_row(Piece::Row(id)));
        let visible =
            Visible { entries: vec![Entry { name, fields: fields.clone(), row }], fields };
        Some(Source {
            text: text![text, Piece::Aliases(id)],
            visible,
            relations: vec![id],
            columns: ids,
        })
    }
}
