//! Answers the deparser's questions about the tables, types and functions that a stored text names.

use std::collections::HashSet;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::DataType;
use deparser::{Catalog, Function, Table, TableColumn};
use meta::{Renamed, View};
use model::routine::Argument;
use sql::marks;
use sql::statement::routines::read_type;
use sql::view_sources::later_columns::is_hidden;
use typing::SqlType;
use values::named::ObjectNames;
use values::pg_type::{self as pg, REGCLASS, REGTYPE};
use values::quoting;
use values::time_zone::Zone;

use super::Texts;
use crate::PG_CATALOG;
use crate::pg_catalog::exported::{FunctionRow, exported};
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::{Attribute, Relation};
use crate::pg_catalog::{enums, routines, types};

/// How many views below one another are walked for the types of their columns.
const VIEW_DEPTH_MAX: usize = 16;

/// The source and the target of each cast that calls a function.
static CAST_FUNCTIONS: LazyLock<HashSet<[i32; 2]>> = LazyLock::new(|| {
    let casts = exported().into_iter().flat_map(|exported| exported.fields("pg_cast", [1, 2, 5]));
    let calls = casts.filter(|[.., method]| method == "f");
    calls.filter_map(|[from, to, _]| Some([from.parse().ok()?, to.parse().ok()?])).collect()
});

pub(super) struct Lookup<'a> {
    texts: &'a Texts<'a>,
    /// The schema in which types and functions are sought before the search path.
    schema: Option<&'a str>,
    renamed: &'a [Renamed],
    depth: usize,
}

pub(super) fn table_columns(table: &Relation) -> Vec<TableColumn> {
    let typed = |one: &Attribute| {
        let ty = SqlType { modifier: one.modifier, ..type_of(one.type_oid) };
        column(&one.name, one.has_exact_type.then_some(ty))
    };
    table.columns.iter().map(typed).collect()
}

fn column(name: &str, ty: Option<SqlType>) -> TableColumn {
    TableColumn { name: name.to_owned(), known_as: Some(name.to_owned()), ty }
}

fn type_of(oid: i32) -> SqlType {
    if enums::is_array(oid) {
        return type_of(oid - enums::ARRAY_OFFSET).array();
    }
    let is_enum = enums::is_array(oid.saturating_add(enums::ARRAY_OFFSET));
    if is_enum { SqlType { base: oid, ..SqlType::of_enum("") } } else { SqlType::of(oid) }
}

/// Returns the name by which a view knows a column, if it knows it.
fn known_as(renamed: &Renamed, name: &str) -> Option<String> {
    match renamed.columns.iter().find(|(_, new)| new == name) {
        Some((old, _)) => (!is_hidden(old)).then(|| old.clone()),
        None => renamed.columns.iter().all(|(old, _)| old != name).then(|| name.to_owned()),
    }
}

fn built_in(row: &FunctionRow) -> Function {
    let all = if row.all_arguments.is_empty() { &row.arguments } else { &row.all_arguments };
    let of_modes = |modes: [&str; 3]| {
        let places = (0..all.len())
            .filter(|at| modes.contains(&row.modes.get(*at).map_or("i", String::as_str)));
        places
            .map(|at| (row.names.get(at).cloned().unwrap_or_default(), SqlType::of(all[at])))
            .collect()
    };
    Function {
        written: quoted(&row.name),
        is_built_in: true,
        inputs: of_modes(["i", "b", "v"]),
        outputs: of_modes(["o", "b", "t"]),
        returns: SqlType::of(row.returns),
    }
}

/// Returns the forms of `time_bucket` that take only a width and a time.
fn time_buckets() -> Vec<Function> {
    let of_integers = [pg::INT2, pg::INT4, pg::INT8].map(|oid| [oid, oid]);
    let of_times = [pg::DATE, pg::TIMESTAMP, pg::TIMESTAMPTZ].map(|oid| [pg::INTERVAL, oid]);
    let function = |[width, time]: [i32; 2]| Function {
        written: "time_bucket".to_owned(),
        is_built_in: false,
        returns: SqlType::of(time),
        inputs: vec![
            ("bucket_width".to_owned(), SqlType::of(width)),
            ("ts".to_owned(), SqlType::of(time)),
        ],
        outputs: Vec::new(),
    };
    of_integers.into_iter().chain(of_times).map(function).collect()
}

impl<'a> Lookup<'a> {
    pub(super) fn in_schema(texts: &'a Texts<'a>, schema: &'a str) -> Self {
        Self { texts, schema: Some(schema), renamed: &[], depth: 0 }
    }

    pub(super) fn of_view(texts: &'a Texts<'a>, view: &'a View) -> Self {
        Self { texts, schema: None, renamed: &view.renamed, depth: 0 }
    }

    fn columns(&self, oid: i32) -> Option<Vec<TableColumn>> {
        let objects = self.texts.names.system.objects();
        let Some(relation) = objects.by_oid(oid) else {
            let exported = exported().ok()?;
            let found = exported.relation(oid)?;
            let columns = exported.table(found.schema, &found.name)?.columns.iter();
            return Some(
                columns.map(|one| column(&one.name, Some(SqlType::of(one.type_oid)))).collect(),
            );
        };
        let Some(view) = relation.view.as_ref().filter(|one| one.snapshot.is_none()) else {
            return Some(table_columns(relation));
        };
        let types = self.view_types(oid, view)?;
        Some(view.columns.iter().zip(types).map(|((name, _), ty)| column(name, Some(ty))).collect())
    }

    pub(super) fn view_types(&self, oid: i32, view: &View) -> Option<Vec<SqlType>> {
        if let Some(known) = self.texts.view_types.borrow().get(&oid) {
            return known.clone();
        }
        let query = marks::unmarked(&view.definition);
        if marks::is_outdated(&view.definition) || self.depth == VIEW_DEPTH_MAX {
            return None;
        }
        let below = Lookup { depth: self.depth + 1, ..Lookup::of_view(self.texts, view) };
        let types =
            deparser::view_types(&below, query).filter(|types| types.len() == view.columns.len());
        self.texts.view_types.borrow_mut().insert(oid, types.clone());
        types
    }

    fn routine(&self, function: &routines::Function) -> Option<Function> {
        let (own, defined) =
            (Lookup::in_schema(self.texts, &function.schema_name), &function.defined);
        let typed = |one: &Argument| Some((one.name.clone(), own.type_named(&one.type_name)?));
        let (returns, objects) =
            (own.type_named(&defined.returns)?, self.texts.names.system.objects());
        let outputs =
            match objects.owning(returns.base).filter(|one| one.row_type() == returns.base) {
                Some(table) => table_columns(table)
                    .into_iter()
                    .map(|one| Some((one.name, one.ty?)))
                    .collect::<Option<_>>(),
                None => defined.outputs().map(typed).collect(),
            };
        Some(Function {
            written: self.texts.function_name(function),
            is_built_in: false,
            inputs: defined.inputs().map(typed).collect::<Option<_>>()?,
            outputs: outputs?,
            returns,
        })
    }
}

impl Catalog for Lookup<'_> {
    fn table(&self, path: &[String]) -> Option<Table> {
        let renamed = self.renamed.iter().find(|one| path.iter().eq([&one.database, &one.old]));
        let path = renamed
            .map_or_else(|| path.to_vec(), |one| vec![one.database.clone(), one.new.clone()]);
        let oid = self.texts.names.oid(REGCLASS, &quoting::dotted(&path)).ok()??;
        let mut columns = self.columns(oid)?;
        if let Some(renamed) = renamed {
            columns.iter_mut().for_each(|one| one.known_as = known_as(renamed, &one.name));
        }
        Some(Table {
            name: path.last()?.clone(),
            written: self.texts.names.name(REGCLASS, oid)?,
            columns,
        })
    }

    fn functions(&self, path: &[String]) -> Vec<Function> {
        let (schemas, name): (Vec<&str>, _) = match path {
            [name] if name == "time_bucket" => return time_buckets(),
            [name] if self.texts.is_built_in(name) => (vec![PG_CATALOG], name),
            [name] => (
                self.schema
                    .into_iter()
                    .chain(self.texts.names.path.lasting())
                    .chain([PG_CATALOG])
                    .collect(),
                name,
            ),
            [schema, name] => (vec![schema.as_str()], name),
            _ => return Vec::new(),
        };
        let exported = exported().ok().filter(|_| schemas.contains(&PG_CATALOG));
        let built_ins =
            exported.into_iter().flat_map(|all| all.functions_named(name)).map(built_in);
        let objects = self.texts.names.system.objects();
        let routines = objects
            .functions
            .iter()
            .filter(|one| one.defined.name == *name && schemas.contains(&one.schema_name.as_str()));
        let all = built_ins.map(Some).chain(routines.map(|one| self.routine(one)));
        all.collect::<Option<_>>().unwrap_or_default()
    }

    fn type_named(&self, text: &str) -> Option<SqlType> {
        let find = |text: &str| self.texts.names.oid(REGTYPE, text).ok().flatten();
        let in_schema = || find(&format!("{}.{text}", quoted(self.schema?)));
        types::find(exported().ok()?, text).or_else(in_schema).or_else(|| find(text)).map(type_of)
    }

    fn type_name(&self, ty: &SqlType) -> Option<String> {
        // The parser would take an enum such as `string` for a type of its own.
        let is_custom = |name: &str| matches!(read_type(name), Ok(DataType::Custom(..)));
        let name = self.texts.names.type_name(ty.base, Some(ty.modifier.number()))?;
        (ty.labels.is_none() || is_custom(&name)).then_some(name)
    }

    fn object_name(&self, type_oid: i32, text: &str) -> Option<String> {
        self.texts.names.name(type_oid, self.texts.names.oid(type_oid, text).ok()??)
    }

    fn has_cast_function(&self, oids: [i32; 2]) -> bool {
        CAST_FUNCTIONS.contains(&oids)
    }

    fn quoted(&self, name: &str) -> String {
        quoted(name)
    }

    fn zone(&self) -> &Zone {
        &self.texts.zone
    }
}
