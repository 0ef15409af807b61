//! Objects by their names and by their OIDs, as a session sees them: what `regclass`, `regtype` and the like mean.

use std::borrow::Cow;
use std::sync::Arc;

use table_definitions::written::next_value;
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::pg_type as pg;

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::enums;
use crate::pg_catalog::exported::{Exported, PG_CATALOG_OID, exported};
use crate::pg_catalog::objects::Relation;
use crate::pg_catalog::routines::Function;
use crate::pg_catalog::types;
use crate::search_path::SearchPath;
use crate::timescale::{CHUNK_SCHEMA, table_of_chunk};
use crate::{INFORMATION_SCHEMA, PG_CATALOG};

/// The catalog of a tenant, and where names without a schema are looked up.
#[derive(Clone, Debug)]
pub struct CatalogNames {
    pub system: Arc<SystemCatalog>,
    pub path: SearchPath,
}

/// Returns whether a name is read as itself without quotes.
pub(crate) fn is_plain(name: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_lowercase() || c == '_';
    name.starts_with(is_letter)
        && name.chars().all(|c| is_letter(c) || c.is_ascii_digit() || c == '$')
        && exported().is_ok_and(|exported| !exported.is_reserved(name))
}

/// Writes a name as SQL needs it: in quotes where it would be read as another one.
pub fn quoted(name: &str) -> String {
    if is_plain(name) { name.to_owned() } else { values::quoting::name(name) }
}

/// Splits a dotted name, and folds what stands in no quotes.
pub(crate) fn parts(text: &str) -> Result<Vec<String>> {
    let invalid = || Error::new("42602", "invalid name syntax");
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        let part = if let Some(quoted) = rest.strip_prefix('"') {
            let mut end = 0;
            loop {
                end += quoted[end..].find('"').ok_or_else(invalid)?;
                if !quoted[end + 1..].starts_with('"') {
                    break;
                }
                end += 2;
            }
            rest = quoted[end + 1..].trim_start();
            quoted[..end].replace("\"\"", "\"")
        } else {
            let end = rest.find('.').unwrap_or(rest.len());
            let part = rest[..end].trim();
            rest = &rest[end..];
            if part.contains(|c: char| c == '"' || c.is_whitespace()) {
                return Err(invalid());
            }
            part.to_lowercase()
        };
        if part.is_empty() {
            return Err(invalid());
        }
        parts.push(part);
        match rest.strip_prefix('.') {
            // Blanks may stand around the dot, as drivers write them.
            Some(next) => rest = next.trim_start(),
            None if rest.is_empty() => return Ok(parts),
            None => return Err(invalid()),
        }
    }
}

impl CatalogNames {
    /// Finds a relation of the tenant or of PostgreSQL by its dotted name.
    fn relation(&self, text: &str) -> Result<Option<i32>> {
        let parts = parts(text)?;
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [schema, name] => (Some(schema.as_str()), name),
            [tenant, schema, name] if self.system.is_named(tenant) => (Some(schema.as_str()), name),
            _ => return Ok(None),
        };
        let Some(schema) = schema else {
            return Ok(self.path.searched().find_map(|schema| self.relation_in(schema, name)));
        };
        if ![PG_CATALOG, INFORMATION_SCHEMA].contains(&schema)
            && self.system.objects().namespaces.iter().all(|one| one.name != schema)
        {
            if schema == CHUNK_SCHEMA {
                let table =
                    table_of_chunk(&self.system.catalog(), self.system.identity.tenant, name);
                return table.map(|_| self.system.chunks.lock().oid(name)).transpose();
            }
            return Err(Error::new("3F000", format!("schema \"{schema}\" does not exist")));
        }
        Ok(self.relation_in(schema, name))
    }

    fn relation_in(&self, schema: &str, name: &str) -> Option<i32> {
        let exported = exported().ok()?;
        let schema = match schema {
            PG_CATALOG => PG_CATALOG_OID,
            INFORMATION_SCHEMA => exported.information_schema,
            _ => {
                // A long name was truncated if SQL created it.
                let (objects, short) = (self.system.objects(), values::quoting::truncated(name));
                return objects.oid_of(schema, name).or_else(|| objects.oid_of(schema, short));
            }
        };
        exported.relation_named(schema, name).map(|found| found.oid)
    }

    fn type_of(&self, text: &str) -> Result<Option<i32>> {
        Ok(self.type_in_schemas(text)?.or_else(|| super::extensions::find_type(text)))
    }

    fn type_in_schemas(&self, text: &str) -> Result<Option<i32>> {
        if let Some(found) = types::find(exported()?, text) {
            return Ok(Some(found));
        }
        if text.ends_with("[]") {
            let element = self.type_of(text.trim_end_matches("[]"))?;
            let array = element.and_then(|element| element.checked_add(enums::ARRAY_OFFSET));
            return Ok(array.filter(|array| enums::is_array(*array)));
        }
        let Ok(parts) = parts(text) else { return Ok(None) };
        Ok(match parts.as_slice() {
            [name] => self.path.searched().find_map(|schema| self.type_in(schema, name)),
            [schema, name] if schema == PG_CATALOG => {
                types::find(exported()?, &values::quoting::name(name))
            }
            [schema, name] => self.type_in(schema, name),
            _ => None,
        })
    }

    /// Finds an enum, or the row type of a table.
    fn type_in(&self, schema: &str, name: &str) -> Option<i32> {
        let objects = self.system.objects();
        let found =
            objects.enums.iter().find(|one| one.schema_name == schema && one.defined.name == name);
        let is_typed = |one: &&Relation| one.parts.sequence.is_none();
        found
            .map(|found| found.oid)
            .or_else(|| objects.relation(schema, name).filter(is_typed).map(Relation::row_type))
    }

    /// Returns whether a type of the tenant is found by its name alone.
    pub(crate) fn is_type_visible(&self, schema: &str, name: &str) -> bool {
        self.is_first(schema, |other| self.type_in(other, name).is_some())
    }

    /// Returns whether a function is found by its name and its arguments alone.
    pub(crate) fn is_function_visible(&self, oid: i32) -> bool {
        let objects = self.system.objects();
        let Some(own) = objects.functions.iter().find(|one| one.oid == oid) else { return true };
        let has_it = |schema: &&str| {
            objects.functions.iter().any(|one| {
                one.schema_name == *schema
                    && one.defined.name == own.defined.name
                    && one.defined.input_types() == own.defined.input_types()
            })
        };
        self.path.lasting().find(has_it) == Some(own.schema_name.as_str())
    }

    /// Returns whether a schema is searched, and none before it hides a name.
    fn is_first(&self, schema: &str, hides: impl Fn(&str) -> bool) -> bool {
        self.path.searched().find(|other| *other == schema || hides(other)) == Some(schema)
    }

    fn types_of<'a>(&self, names: impl Iterator<Item = &'a str>) -> Option<Vec<i32>> {
        names.map(|name| self.type_of(name.trim()).ok()?).collect()
    }

    /// Writes a user's function as a `regproc` or, with its arguments, as a `regprocedure`.
    fn own_function(&self, oid: i32, with_arguments: bool) -> Option<String> {
        let objects = self.system.objects();
        let found = objects.functions.iter().find(|one| one.oid == oid)?;
        let mut text = quoted(&found.defined.name);
        if with_arguments {
            let types = self.types_of(found.defined.input_types().into_iter())?.into_iter();
            let types: Option<Vec<_>> = types.map(|one| self.type_name(one, None)).collect();
            text = format!("{text}({})", types?.join(","));
        }
        let is_found = self.function(&text, with_arguments).is_ok_and(|one| one == Some(oid));
        Some(if is_found { text } else { format!("{}.{text}", quoted(&found.schema_name)) })
    }

    /// Finds a function by its name, or by its name and the types of its arguments.
    fn function(&self, text: &str, with_arguments: bool) -> Result<Option<i32>> {
        let exported = exported()?;
        let (name, arguments) = match (with_arguments, text.split_once('(')) {
            (true, Some((name, arguments))) => (name, Some(arguments.trim().trim_end_matches(')'))),
            (true, None) => return Err(Error::new("22P02", "expected a left parenthesis")),
            (false, _) => (text, None),
        };
        let parts = parts(name)?;
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            _ => return Ok(None),
        };
        let wanted =
            arguments.map(|all| self.types_of(all.split(',').filter(|one| !one.trim().is_empty())));
        let fits = |types: Option<Vec<i32>>| {
            wanted.as_ref().is_none_or(|wanted| types.is_some() && *wanted == types)
        };
        let built_in = exported
            .functions_named(name)
            .into_iter()
            .filter(|_| schema.is_none_or(|one| one == PG_CATALOG));
        let mut found: Vec<_> =
            built_in.filter(|one| fits(Some(one.arguments.clone()))).map(|one| one.oid).collect();
        if found.is_empty() {
            let is_meant = |one: &&Function| {
                one.defined.name == *name
                    && schema.map_or_else(
                        || self.is_function_visible(one.oid),
                        |schema| *schema == one.schema_name,
                    )
                    && fits(self.types_of(one.defined.input_types().into_iter()))
            };
            found
                .extend(self.system.objects().functions.iter().filter(is_meant).map(|one| one.oid));
        }
        match found.as_slice() {
            [] => Ok(None),
            [only] => Ok(Some(*only)),
            _ => Err(Error::new("42725", format!("more than one function named \"{name}\""))),
        }
    }

    /// Returns the name of a relation, an index among them, and its schema.
    pub fn relation_name(&self, oid: i32) -> Option<(String, String)> {
        if let Some(found) = exported().ok()?.relation(oid) {
            let schema =
                if found.schema == PG_CATALOG_OID { PG_CATALOG } else { INFORMATION_SCHEMA };
            return Some((schema.to_owned(), found.name.clone()));
        }
        if let Some(chunk) = self.system.chunks.lock().name(oid) {
            return Some((CHUNK_SCHEMA.to_owned(), chunk));
        }
        let objects = self.system.objects();
        let found = objects.owning(oid)?;
        let name = if oid == found.oid { &found.name } else { &found.parts.index(oid)?.name };
        Some((found.schema_name.clone(), name.clone()))
    }

    /// Returns whether a relation is found by its name alone.
    pub fn is_visible(&self, oid: i32) -> Option<bool> {
        let (_, name) = self.relation_name(oid)?;
        let found = self.relation(&values::quoting::name(&name)).ok()?;
        Some(found == Some(oid))
    }

    /// Writes the default that calls a sequence.
    pub(crate) fn next_value(&self, sequence: i32) -> Option<String> {
        Some(next_value(&self.name(pg::REGCLASS, sequence)?))
    }

    /// Writes the literal of a label with a cast to its enum.
    pub(crate) fn label(&self, literal: &str, type_oid: i32) -> Option<String> {
        Some(format!("{literal}::{}", self.type_name(type_oid, None)?))
    }

    /// Writes a type with its modifier.
    pub fn type_name(&self, oid: i32, modifier: Option<i32>) -> Option<String> {
        if let Some(name) = types::written(exported().ok()?, oid, modifier) {
            return Some(name);
        }
        if enums::is_array(oid) {
            return Some(self.type_name(oid - enums::ARRAY_OFFSET, None)? + "[]");
        }
        let objects = self.system.objects();
        if let Some(found) = objects.enum_by_oid(oid) {
            return Some(self.qualified(&found.schema_name, &found.defined.name));
        }
        let found = objects.owning(oid).filter(|found| found.row_type() == oid)?;
        Some(self.qualified(&found.schema_name, &found.name))
    }

    /// Writes the name of a relation or a type, with its schema unless the search path finds it.
    pub(crate) fn qualified(&self, schema: &str, name: &str) -> String {
        let hides = |other: &str| {
            self.relation_in(other, name).or_else(|| self.type_in(other, name)).is_some()
        };
        let name = quoted(name);
        if self.is_first(schema, hides) {
            return name;
        }
        format!("{}.{name}", quoted(schema))
    }
}

/// Finds a row of PostgreSQL's own by its name, which is the second field after the OID.
fn own_row(exported: &Exported, table: &str, name: &str) -> Result<Option<i32>> {
    let parts = parts(name)?;
    let name = match parts.as_slice() {
        [name] => name.as_str(),
        [schema, name] if schema == PG_CATALOG => name.as_str(),
        _ => return Ok(None),
    };
    let mut rows = exported.fields(table, [0, 1]);
    Ok(rows.find(|[_, known]| known == name).and_then(|[oid, _]| oid.parse().ok()))
}

/// Finds an operator by its symbol, and by the types of its operands if they follow: `+(int4,int4)`.
fn operator(exported: &Exported, text: &str) -> Option<i32> {
    let (symbol, operands) = text.split_once('(').unwrap_or((text, ""));
    let symbol = symbol.trim().trim_start_matches("pg_catalog.");
    let type_of = |name: &str| {
        if name.trim().eq_ignore_ascii_case("none") { Some(0) } else { types::find(exported, name) }
    };
    let wanted: Vec<i32> =
        operands.trim_end_matches(')').split_terminator(',').map(type_of).collect::<Option<_>>()?;
    let mut rows = exported.fields("pg_operator", [0, 1, 7, 8]);
    let [oid, ..] = rows.find(|[_, known, operands @ ..]| {
        known == symbol
            && operands.iter().zip(&wanted).all(|(own, wanted)| own.parse() == Ok(*wanted))
    })?;
    oid.parse().ok()
}

fn own_name(exported: &Exported, table: &str, oid: i32) -> Option<String> {
    let mut rows = exported.fields(table, [0, 1]);
    rows.find(|[known, _]| known.parse() == Ok(oid)).map(|[_, name]| name.into_owned())
}

/// Writes the schema before a name that several objects have.
fn told_apart(name: String, count: usize) -> String {
    if count > 1 { format!("{PG_CATALOG}.{name}") } else { name }
}

/// The tables of reg types whose objects are PostgreSQL's own alone.
fn own_table(reg: i32) -> &'static str {
    match reg {
        pg::REGCOLLATION => "pg_collation",
        pg::REGCONFIG => "pg_ts_config",
        pg::REGDICTIONARY => "pg_ts_dict",
        _ => "pg_operator",
    }
}

impl ObjectNames for CatalogNames {
    fn oid(&self, reg: i32, name: &str) -> Result<Option<i32>> {
        match reg {
            pg::REGCLASS => self.relation(name),
            pg::REGTYPE => self.type_of(name),
            pg::REGPROC => self.function(name, false),
            pg::REGPROCEDURE => self.function(name, true),
            pg::REGNAMESPACE => {
                let name = parts(name)?.join(".");
                Ok(self.system.schemas().into_iter().find(|one| one.1 == name).map(|one| one.0))
            }
            pg::REGROLE => {
                let name = parts(name)?.join(".");
                Ok(self.system.role_named(&name))
            }
            pg::REGOPER | pg::REGOPERATOR => Ok(operator(exported()?, name)),
            _ => own_row(exported()?, own_table(reg), name),
        }
    }

    fn name(&self, reg: i32, oid: i32) -> Option<String> {
        let exported = exported().ok()?;
        match reg {
            pg::REGCLASS => {
                let (schema, name) = self.relation_name(oid)?;
                Some(self.qualified(&schema, &name))
            }
            pg::REGTYPE => self.type_name(oid, None),
            pg::REGPROC | pg::REGPROCEDURE if exported.function_by_oid(oid).is_none() => {
                self.own_function(oid, reg == pg::REGPROCEDURE)
            }
            pg::REGPROC => {
                let name = &exported.function_by_oid(oid)?.name;
                Some(told_apart(quoted(name), exported.functions_named(name).len()))
            }
            pg::REGOPER => {
                let name = own_name(exported, "pg_operator", oid)?;
                let alike = exported.fields("pg_operator", [1]).filter(|[known]| *known == name);
                let count = alike.count();
                Some(told_apart(name, count))
            }
            pg::REGPROCEDURE => {
                let found = exported.function_by_oid(oid)?;
                let types = found.arguments.iter();
                let types = types.map(|one| types::written(exported, *one, None));
                let types: Vec<String> = types.map(Option::unwrap_or_default).collect();
                Some(format!("{}({})", quoted(&found.name), types.join(",")))
            }
            pg::REGOPERATOR => {
                let mut rows = exported.fields("pg_operator", [0, 1, 7, 8]);
                let [_, name, operands @ ..] = rows.find(|[known, ..]| known.parse() == Ok(oid))?;
                let operand = |of: &Cow<'_, str>| match of.parse() {
                    Ok(0) | Err(_) => Some("NONE".to_owned()),
                    Ok(of) => types::written(exported, of, None),
                };
                let [left, right] = [operand(&operands[0])?, operand(&operands[1])?];
                Some(format!("{name}({left},{right})"))
            }
            pg::REGNAMESPACE => {
                let found = self.system.schemas().into_iter().find(|one| one.0 == oid);
                Some(quoted(&found?.1))
            }
            pg::REGROLE => Some(quoted(&self.system.role(oid)?)),
            _ => own_name(exported, own_table(reg), oid).map(|name| quoted(&name)),
        }
    }
}
