//! Tells the analyzer which rows and columns of a relation its reader gets.

use analyzer::{RowFilter, Usage};
use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{Catalog, Privileges, RowPolicy, Securable};
use model::sqlstate::INSUFFICIENT_PRIVILEGE;
use model::{TableId, UserId};
use ordinary_tables::STORED_SCHEMA;
use ordinary_tables::read::Selection;
use runtime::access::row_security::{granted_columns, policies_apply, policies_for};
use runtime::access::{Identity, Need, Object, check};
use sql::access_marks::{AccessMark, RestrictedWrite};
use sql::locking::{locked_relations, with_locked_marks};
use sql::policy_queries::condition_of;
use sql::simple_view;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::view_owners::{lender_of, reader_of, relation_id};
use crate::state::Session;

/// What a reader gets of a relation.
pub(super) struct Restriction {
    pub(super) id: TableId,
    pub(super) filters: Vec<RowFilter>,
    pub(super) columns: Option<Vec<String>>,
}

/// Which condition of a policy counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    /// USING.
    Stored,
    /// WITH CHECK, or USING without that.
    New,
}

/// A condition that a row must meet.
pub(crate) struct PolicyCondition {
    /// The name of a restrictive policy; `None` for all permissive ones together.
    pub(crate) policy: Option<String>,
    pub(crate) condition: Expr,
}

/// Returns `None` if the plain privilege to read decides on a relation.
pub(super) fn restriction_of(
    session: &Session,
    name: &[String],
    usage: Usage,
) -> Result<Option<Restriction>> {
    let (catalog, own) = (session.catalog(), session.identity());
    let Some(id) = id_of(session, &catalog, name)
        .filter(|id| own.target != Some(*id) || usage.reader.is_some())
    else {
        return Ok(None);
    };
    if let Some(AccessMark::Changed { write, is_delete }) = usage.mark {
        let verb = if is_delete { Privileges::DELETE } else { Privileges::UPDATE };
        let filters =
            (write.table == id).then(|| filters_of_change(session, &catalog, write, verb));
        return Ok(filters.transpose()?.map(|filters| Restriction { id, filters, columns: None }));
    }
    // The tables of a view's expired windows have the grants of that view, but other columns.
    let is_kept =
        || catalog.table_by_id(id).is_some_and(|table| catalog.owned_with(table.id).is_some());
    // Files are opened with the privileges of their reader.
    let is_external = || catalog.view_by_id(id).is_some_and(|view| view.external);
    let found = catalog
        .relation_name(id)
        .filter(|_| catalog.has_restrictions(id) && !is_kept() && !is_external());
    let Some((database, _)) = found else { return Ok(None) };
    let reader = usage.reader.or_else(|| lender_of(session, name));
    let who = reader.map_or(own, |user| Identity::of_view(user, own.tenant));
    let columns = granted_columns(&catalog, who, id, Privileges::SELECT);
    let has_policies = policies_apply(&catalog, who, id);
    // What a materialized view stores is the same for all readers, so its owner needs all rows.
    let is_refused = usage.is_materialized
        && policies_apply(&catalog, Identity { is_maintaining: true, ..who }, id);
    if is_refused || (columns.is_none() && !has_policies) {
        return Ok(None);
    }
    check(&catalog, who, Need::Columns(Object::table(database, id), Privileges::SELECT))?;
    let mut filters = Vec::new();
    if has_policies && !usage.is_materialized {
        let locks = (usage.mark == Some(AccessMark::Locked)).then_some(Privileges::UPDATE);
        let commands: Vec<_> = locks.into_iter().chain([Privileges::SELECT]).collect();
        filters.push(policy_filter(session, &catalog, who, id, &commands)?);
    }
    Ok(Some(Restriction { id, filters, columns }))
}

/// Returns a locking query with marks, if policies may apply to the rows that it locks.
pub(super) fn with_marks_of_locks(session: &Session, query: &Statement) -> Option<Statement> {
    let catalog = session.catalog();
    let has_policies = |id: &TableId| catalog.row_security(*id).is_some_and(|rows| rows.is_enabled);
    let mut locked =
        locked_relations(query).into_iter().filter_map(|name| relation_id(session, &name));
    let is_needed = locked.any(|id| match catalog.view_by_id(id) {
        Some(_) => catalog::uses::read_through(&catalog, id).iter().any(has_policies),
        None => has_policies(&id),
    });
    is_needed.then(|| with_locked_marks(query)).flatten()
}

/// Returns what the policies of a relation ask of a row for one command, the permissive ones first.
///
/// # Errors
/// 42501 with `row_security = off`.
pub(crate) fn conditions(
    session: &Session,
    who: Identity,
    relation: TableId,
    command: Privileges,
    rows: Rows,
) -> Result<Vec<PolicyCondition>> {
    let catalog = session.catalog();
    if !session.settings.lock().applies_policies() {
        let name = catalog.relation_name(relation).map_or("", |(_, name)| name);
        let message =
            format!("query would be affected by row-level security policy for table \"{name}\"");
        return Err(Error::new(INSUFFICIENT_PRIVILEGE, message)
            .hint("SET row_security = on, or use a role with BYPASSRLS"));
    }
    let (mut permissive, mut all) = (None, Vec::new());
    for RowPolicy { name, is_permissive, using, check, .. } in
        policies_for(&catalog, who, relation, command)
    {
        let Some(text) = check.as_ref().filter(|_| rows == Rows::New).or(using.as_ref()) else {
            continue;
        };
        let condition = Expr::Nested(Box::new(condition_of(text)?));
        match (is_permissive, permissive.take()) {
            (true, Some(left)) => {
                let (left, right) = (Box::new(left), Box::new(condition));
                permissive = Some(Expr::BinaryOp { left, op: ast::BinaryOperator::Or, right });
            }
            (true, None) => permissive = Some(condition),
            (false, earlier) => {
                permissive = earlier;
                all.push(PolicyCondition { policy: Some(name.clone()), condition });
            }
        }
    }
    if permissive.is_none() {
        all.clear();
    }
    let condition = permissive.unwrap_or_else(|| Expr::value(ast::Value::Boolean(false)));
    all.insert(0, PolicyCondition { policy: None, condition });
    Ok(all)
}

/// Returns a relation in the words of an error.
pub(super) fn describe(session: &Session, relation: TableId) -> String {
    session.catalog().describe_securable(Securable::Relation(relation))
}

/// Returns the identity whose policies apply to a write.
pub(crate) fn writer_of(session: &Session, user: UserId, view: Option<TableId>) -> Identity {
    let own = session.identity();
    if view.is_some() { Identity::of_view(user, own.tenant) } else { own }
}

fn id_of(session: &Session, catalog: &Catalog, name: &[String]) -> Option<TableId> {
    match name {
        [schema, selection] if schema == STORED_SCHEMA => {
            let (id, _) = Selection::parse(selection)?;
            (catalog.tenant_of(Securable::Relation(id)) == Some(session.identity().tenant))
                .then_some(id)
        }
        _ => relation_id(session, name),
    }
}

/// Returns the policies for the rows of an UPDATE or DELETE, and then the conditions of the views
/// that it goes through, up to the highest barrier.
fn filters_of_change(
    session: &Session,
    catalog: &Catalog,
    write: RestrictedWrite,
    verb: Privileges,
) -> Result<Vec<RowFilter>> {
    let (who, mut filters) = (writer_of(session, write.user, write.view), Vec::new());
    if policies_apply(catalog, who, write.table) {
        let commands: Vec<_> =
            [verb].into_iter().chain(write.reads_rows.then_some(Privileges::SELECT)).collect();
        filters.push(policy_filter(session, catalog, who, write.table, &commands)?);
    }
    let simple = write.view.and_then(|id| catalog::views::simple(catalog, catalog.view_by_id(id)?));
    let layers = simple.as_ref().map_or(&[][..], |simple| simple.layers());
    let highest = layers.iter().rposition(|layer| catalog.view_security(layer.view).is_barrier());
    for layer in &layers[..highest.map_or(0, |at| at + 1)] {
        filters.extend(layer.condition.clone().map(|condition| RowFilter {
            path: vec![simple_view::TABLE.to_owned()],
            conditions: vec![condition],
            reader: reader_of(catalog, session.identity(), layer.view),
            are_policies: false,
        }));
    }
    Ok(filters)
}

fn policy_filter(
    session: &Session,
    catalog: &Catalog,
    who: Identity,
    relation: TableId,
    commands: &[Privileges],
) -> Result<RowFilter> {
    let mut all = Vec::new();
    for command in commands {
        for PolicyCondition { condition, .. } in
            conditions(session, who, relation, *command, Rows::Stored)?
        {
            if !all.contains(&condition) {
                all.push(condition);
            }
        }
    }
    let path = catalog.relation_name(relation).and_then(|(schema, name)| {
        Some(vec![catalog.database_by_id(schema)?.name.clone(), name.to_owned()])
    });
    Ok(RowFilter {
        path: path.unwrap_or_default(),
        conditions: all,
        reader: who.user,
        are_policies: true,
    })
}
