//! Which statements may change the table of a snapshot: those that leave it the result of its query.

use meta::Catalog;
use model::sqlstate::WRONG_OBJECT_TYPE;
use sql::statement::ordinary::{ColumnAction, Ddl, ObjectKind, Rule, TableAction};
use values::error::{Error, Result};

use super::Plan;

/// Refuses any other statement whose plan has a snapshot.
pub(super) fn check(catalog: &Catalog, ddl: &Ddl, plan: &Plan) -> Result<()> {
    let found = plan.steps.iter().find_map(|step| catalog.snapshot(step.old.as_ref()?.id));
    let Some(view) = found.filter(|_| !is_allowed(ddl)) else { return Ok(()) };
    let hint = match ddl {
        Ddl::Drop { .. } => "use DROP MATERIALIZED VIEW",
        _ => "a materialized view takes only indexes, a primary key, and new names and types",
    };
    Err(Error::new(WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", view.name)).hint(hint))
}

fn is_allowed(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::CreateIndex(_) | Ddl::Reindex { .. } | Ddl::RenameIndex { .. } => true,
        Ddl::Drop { kind, .. } => *kind == ObjectKind::Index,
        Ddl::AlterTable { action: TableAction::AddConstraint(new), .. } => {
            matches!(new.rule, Rule::PrimaryKey(_))
        }
        Ddl::AlterTable {
            action: TableAction::AlterColumn(_, ColumnAction::Type(new)), ..
        } => new.using.is_none(),
        Ddl::AlterTable { action, .. } => matches!(
            action,
            TableAction::Rename(_)
                | TableAction::RenameColumn(..)
                | TableAction::DropConstraint { .. }
                | TableAction::AlterColumn(_, ColumnAction::NotNull(false))
        ),
        _ => false,
    }
}
