//! WITH before INSERT, UPDATE and DELETE. Its common table expressions move to the places that read them.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::ast::{quoted, table_as, template};
use crate::parser::fold;
use crate::relations::each_table;
use crate::statement::Statement;

/// How often an UPDATE or DELETE may refer to common table expressions. Each reference gets a copy of them.
const REFERENCES_MAX: usize = 32;

/// Stands in the place of the keyword of a WITH clause that is one of several copies.
const COPY: Token = Token::Eq;

fn copy_of(with: &ast::With) -> ast::With {
    ast::With { with_token: AttachedToken(TokenWithSpan::wrap(COPY)), ..with.clone() }
}

/// Returns whether a WITH clause is one of the copies of that of a write. A volatile query runs once for all copies.
pub fn is_copied(with: &ast::With) -> bool {
    with.with_token.0.token == COPY
}

/// Returns the INSERT, UPDATE or DELETE that follows WITH, if one does.
pub(super) fn change(query: &ast::Query) -> Result<Option<Statement>> {
    let Some(with) = &query.with else { return Ok(None) };
    Ok(Some(match query.body.as_ref() {
        ast::SetExpr::Insert(ast::Statement::Insert(insert)) => {
            let mut insert = insert.clone();
            insert.on = inlined(insert.on.take(), with)?;
            insert.returning = inlined(insert.returning.take(), with)?;
            let Some(source) = &mut insert.source else { return Ok(None) };
            match &mut source.with {
                Some(own) => drop(own.cte_tables.splice(0..0, with.cte_tables.clone())),
                none => *none = Some(with.clone()),
            }
            Statement::Insert(Box::new(insert))
        }
        // The name of the changed table never means a common table expression.
        ast::SetExpr::Update(ast::Statement::Update(update)) => {
            let table = update.table.clone();
            Statement::Update(Box::new(ast::Update { table, ..inlined(update.clone(), with)? }))
        }
        ast::SetExpr::Delete(ast::Statement::Delete(delete)) => {
            let from = delete.from.clone();
            Statement::Delete(Box::new(ast::Delete { from, ..inlined(delete.clone(), with)? }))
        }
        _ => return Ok(None),
    }))
}

/// Replaces each reference to a common table expression by `(WITH … SELECT * FROM name)`.
fn inlined<T: ast::VisitMut>(mut statement: T, with: &ast::With) -> Result<T> {
    use ast::SetExpr::{Delete, Insert, Merge, Update};
    let writes =
        |cte: &ast::Cte| matches!(*cte.query.body, Insert(_) | Update(_) | Delete(_) | Merge(_));
    if with.cte_tables.iter().any(writes) {
        return Err(Error::unsupported("INSERT, UPDATE or DELETE within WITH"));
    }
    let mut references = 0;
    each_table(&mut statement, |parts, factor| {
        let ([cte], ast::TableFactor::Table { name, alias, .. }) = (parts, &*factor) else {
            return Ok(());
        };
        if !with.cte_tables.iter().any(|known| fold(&known.alias.name) == *cte) {
            return Ok(());
        }
        references += 1;
        if references > REFERENCES_MAX {
            let message =
                format!("the statement refers to WITH queries more than {REFERENCES_MAX} times");
            return Err(Error::new("54001", message));
        }
        let mut subquery = Box::new(ast::Query { with: Some(copy_of(with)), ..template() });
        if let ast::SetExpr::Select(select) = subquery.body.as_mut() {
            let relation = table_as(name.clone(), quoted(cte));
            select.from = vec![ast::TableWithJoins { relation, joins: Vec::new() }];
            select.projection = vec![ast::SelectItem::Wildcard(Default::default())];
        }
        let own =
            ast::TableAlias { explicit: true, name: quoted(cte), columns: Vec::new(), at: None };
        let alias = alias.clone().or(Some(own));
        *factor = ast::TableFactor::Derived { lateral: false, subquery, alias, sample: None };
        Ok(())
    })?;
    Ok(statement)
}
