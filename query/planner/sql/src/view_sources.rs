//! The query of a view, with the present names of the relations and columns that it reads.
//!
//! A view keeps its text, and the catalog notes what was renamed since. An alert, and a view of an old release
//! that is not upgraded yet, read whatever has taken an old name instead.

pub mod later_columns;

use std::borrow::Cow;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, Tokenizer};
use meta::{Catalog, Renamed, View};
use model::DatabaseId;
use values::error::Result;

use crate::ast::quoted;
use crate::dialect::DIALECT;
use crate::fragment::Fragment;
use crate::locking::tree;
use crate::marks;
use crate::parser::{fold, parse_one};
use crate::relations::{each_table, tables_of};
use crate::written::{read_expression, written};

/// Returns the query of a view as it must be written now.
pub fn definition<'a>(catalog: &Catalog, view: &'a View) -> Cow<'a, str> {
    if view.renamed.is_empty() {
        return Cow::from(&view.definition);
    }
    // Who reads the stored text reports that it is broken.
    rewritten(catalog, view).ok().flatten().map_or(Cow::from(&view.definition), Cow::from)
}

/// Returns a note for each name by which a view reads a relation now.
pub fn reading(catalog: &Catalog, view: &View, (database, name): (&str, &str)) -> Vec<Renamed> {
    let mut names = tables_of(&view.definition);
    names.sort_unstable();
    names.dedup();
    let note = |parts: Vec<String>| {
        let [of, old] = <[String; 2]>::try_from(parts).ok().filter(|[of, _]| of == database)?;
        match followed(catalog, view, (&of, &old)) {
            Some(renamed) => (renamed.new == name).then(|| renamed.clone()),
            None => (old == name).then(|| Renamed {
                database: of,
                new: old.clone(),
                old,
                columns: Vec::new(),
                dropped: Vec::new(),
            }),
        }
    };
    names.into_iter().filter_map(note).collect()
}

/// Returns whether the query of a view has a word, or a join or a pivot that may mean any column.
pub fn mentions(view: &View, name: &str) -> bool {
    let tokens = Tokenizer::new(&DIALECT, &view.definition).tokenize().unwrap_or_default();
    tokens.into_iter().any(|token| match token {
        Token::Word(word) => {
            matches!(word.keyword, Keyword::NATURAL | Keyword::PIVOT | Keyword::UNPIVOT)
                || fold(&word.into_ident(Span::empty())) == name
        }
        _ => false,
    })
}

/// Returns whether a view reads whatever has the names in its query.
pub fn prefers_names(view: &View) -> bool {
    marks::is_old(&view.definition)
}

/// Returns the note of a relation that a view names, unless it reads what has that name now.
pub fn followed<'a>(
    catalog: &Catalog,
    view: &'a View,
    (database, name): (&str, &str),
) -> Option<&'a Renamed> {
    let renamed = view.renamed.iter().find(|one| one.database == database && one.old == name)?;
    let database = database_of(catalog, view, renamed)?;
    let is_taken =
        catalog.relation(database, name).is_some() || catalog.view(database, name).is_some();
    (renamed.new == name || !is_taken || !prefers_names(view)).then_some(renamed)
}

fn database_of(catalog: &Catalog, view: &View, renamed: &Renamed) -> Option<DatabaseId> {
    let tenant = catalog.database_by_id(view.database)?.tenant;
    Some(catalog.database(tenant, &renamed.database)?.id)
}

fn rewritten(catalog: &Catalog, view: &View) -> Result<Option<String>> {
    let Some(mut query) = parse_one(&view.definition)?.as_ref().and_then(tree).cloned() else {
        return Ok(None);
    };
    if marks::is_outdated(&view.definition) {
        marks::restore_joins(&mut query);
    }
    let (mut aliased, mut item) = (Vec::new(), 0);
    each_table(&mut query, |parts, factor| {
        item += 1;
        let ([database, old], ast::TableFactor::Table { name, alias, .. }) = (parts, &mut *factor)
        else {
            return Ok(());
        };
        let Some(renamed) = followed(catalog, view, (database, old)) else { return Ok(()) };
        let present = database_of(catalog, view, renamed)
            .and_then(|database| column_names(catalog, database, &renamed.new));
        let present = present.unwrap_or_default();
        let mut columns = old_columns(view, renamed, &present);
        let mut dropped = renamed.dropped.clone();
        dropped.retain(|(name, _)| !present.contains(&name) && !columns.contains(name));
        later_columns::number(&mut columns, item);
        if renamed.new == *old && columns.is_empty() && dropped.is_empty() {
            return Ok(());
        }
        *name = ast::ObjectName::from(vec![quoted(database), quoted(&renamed.new)]);
        let alias = alias.get_or_insert_with(|| {
            aliased.push(parts.to_vec());
            ast::TableAlias { explicit: true, name: quoted(old), columns: Vec::new(), at: None }
        });
        let unnamed = columns.iter().skip(alias.columns.len());
        let column =
            |name: &String| ast::TableAliasColumnDef { name: quoted(name), data_type: None };
        alias.columns.extend(unnamed.map(column));
        if !dropped.is_empty() {
            *factor = with_nulls(database, &renamed.new, &dropped, alias.clone())?;
        }
        Ok(())
    })?;
    later_columns::keep_out_of_wildcards(&mut query);
    // An alias has no database.
    crate::visit::change_expressions(&mut query, &mut |expr| {
        if let ast::Expr::CompoundIdentifier(parts) = expr
            && let [.., database, table, _] = parts.as_slice()
            && aliased.contains(&vec![fold(database), fold(table)])
        {
            parts.drain(..parts.len() - 2);
        }
    });
    Ok(Some(marks::marked_like(&view.definition, &written(&query)?)))
}

/// Returns a subquery of a table that has its dropped columns as NULL, after the others.
fn with_nulls(
    database: &str,
    table: &str,
    dropped: &[(String, String)],
    alias: ast::TableAlias,
) -> Result<ast::TableFactor> {
    let mut subquery = Fragment::dotted([database, table]).clause("SELECT * FROM {0}").query()?;
    if let ast::SetExpr::Select(select) = subquery.body.as_mut() {
        for (name, type_name) in dropped {
            let expr = read_expression(&format!("CAST(NULL AS {type_name})"))?;
            select.projection.push(ast::SelectItem::ExprWithAlias { expr, alias: quoted(name) });
        }
    }
    Ok(ast::TableFactor::Derived { lateral: false, subquery, alias: Some(alias), sample: None })
}

fn column_names<'a>(
    catalog: &'a Catalog,
    database: DatabaseId,
    name: &str,
) -> Option<Vec<&'a String>> {
    let Some(table) = catalog.relation(database, name) else {
        return Some(catalog.view(database, name)?.columns.iter().map(|(name, _)| name).collect());
    };
    Some(match table.ordinary() {
        Some(table) => table.columns.iter().map(|column| &column.name).collect(),
        None => table.columns.iter().map(|column| &column.name).collect(),
    })
}

/// Returns the names by which a view knows the columns of a relation, up to the last that differs.
fn old_columns(view: &View, renamed: &Renamed, present: &[&String]) -> Vec<String> {
    let applies = |(old, new): &&(String, String)| {
        present.contains(&new) && !(prefers_names(view) && present.contains(&old))
    };
    let pairs: Vec<_> = renamed.columns.iter().filter(applies).collect();
    let mut names: Vec<String> = Vec::new();
    for own in present {
        let mut name = (*own).clone();
        if let Some((old, _)) = pairs.iter().find(|(_, new)| *new == name) {
            name.clone_from(old);
        } else if pairs.iter().any(|(old, _)| *old == name) {
            // It has taken the old name of another.
            while present.contains(&&name) || names.contains(&name) {
                name.push('_');
            }
        }
        names.push(name);
    }
    let last = names.iter().zip(present).rposition(|(name, own)| name != *own);
    names.truncate(last.map_or(0, |last| last + 1));
    names
}
