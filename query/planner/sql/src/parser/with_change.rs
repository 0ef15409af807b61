//! WITH before INSERT, UPDATE and DELETE. Its common table expressions move to the places that read them.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::ast::{quoted, table_as, template};
use crate::compound::{has_changes, is_change};
use crate::parser::fold;
use crate::relations::each_table;
use crate::statement::Statement;
use crate::visit::SyntaxNode;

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

/// Returns the statement of a query that changes rows, after its WITH or within it.
pub(super) fn change(query: &ast::Query) -> Result<Option<Statement>> {
    let Some(with) = &query.with else { return Ok(None) };
    if matches!(*query.body, ast::SetExpr::Merge(_)) || has_changes(query) {
        return Ok(Some(Statement::Compound(Box::new(query.clone()))));
    }
    bare_change(query).map(|statement| within(with, statement)).transpose()
}

/// Returns the INSERT, UPDATE or DELETE that a query is, without its WITH.
pub(crate) fn bare_change(query: &ast::Query) -> Option<Statement> {
    use ast::{SetExpr, Statement as Sql};
    Some(match query.body.as_ref() {
        SetExpr::Insert(Sql::Insert(insert)) => Statement::Insert(insert.clone().into()),
        SetExpr::Update(Sql::Update(update)) => Statement::Update(update.clone().into()),
        SetExpr::Delete(Sql::Delete(delete)) => Statement::Delete(delete.clone().into()),
        _ => return None,
    })
}

/// Lets a change read the queries of a WITH. The name of the changed table never means one of them.
pub(crate) fn within(with: &ast::With, statement: Statement) -> Result<Statement> {
    Ok(match statement {
        Statement::Insert(insert) => {
            let mut insert = super::inserted_parts::with_whole_columns(insert.into_inner())?;
            insert.on = inlined(insert.on.take(), with)?;
            insert.returning = inlined(insert.returning.take(), with)?;
            insert.source = insert.source.take().map(|source| under(with, source));
            Statement::Insert(insert)
        }
        Statement::Update(update) => {
            let table = update.table.clone();
            Statement::Update(ast::Update { table, ..inlined(update.into_inner(), with)? }.into())
        }
        Statement::Delete(delete) => {
            let from = delete.from.clone();
            Statement::Delete(ast::Delete { from, ..inlined(delete.into_inner(), with)? }.into())
        }
        other => other,
    })
}

/// Lets a query read the queries of a WITH.
pub(crate) fn under(with: &ast::With, mut query: Box<ast::Query>) -> Box<ast::Query> {
    if query.with.is_some() {
        query = Box::new(ast::Query { body: Box::new(ast::SetExpr::Query(query)), ..template() });
    }
    query.with = Some(with.clone());
    query
}

/// Replaces each reference to a common table expression by `(WITH … SELECT * FROM name)`.
pub(crate) fn inlined<T: SyntaxNode>(mut statement: T, with: &ast::With) -> Result<T> {
    if with.cte_tables.iter().any(|cte| is_change(&cte.query)) {
        return Err(Error::unsupported("a change within a WITH that is not at the top level"));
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
