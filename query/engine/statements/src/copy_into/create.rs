//! The option `create` of COPY INTO: makes the table that is designed for the first file.

use std::sync::Arc;

use intake::tidy::design::{Design, Role};
use session::Session;
use session::state::notice::Notice;
use sql::fragment::Fragment;
use values::error::Result;

use crate::execute::run_refreshed;

/// Creates a table, and tells the client what was chosen.
pub(super) async fn create(session: &Arc<Session>, name: &[String], design: &Design) -> Result<()> {
    for sql in statements(&Fragment::dotted(name), design) {
        let statement = sql.statement()?;
        let output = Box::pin(run_refreshed(session, &statement, &[])).await;
        crate::audit::audit(session, &statement, &output);
        output?;
    }
    session.notice(Notice::plain(format!(
        "\"{}\" is created with {}",
        name.join("."),
        design.reason
    )));
    for warning in design.missing_time().into_iter().chain(&design.doubts) {
        session.notice(Notice::warning("01000", warning));
    }
    Ok(())
}

fn statements(table: &Fragment, design: &Design) -> Vec<Fragment> {
    let columns = design.stored().map(|column| {
        Fragment::fill("{0} {1}", &[&Fragment::name(&column.name), &Fragment::sql(column.sql_type)])
    });
    let key = design.with_role(Role::Tag).map(|tag| tag.name.as_str()).chain(["time"]);
    let parts = [
        table,
        &Fragment::join(", ", columns),
        &Fragment::names(key.filter(|_| design.has_key)).clause(", PRIMARY KEY ({0})"),
        &Fragment::sql(design.storage()),
    ];
    let comments = design.stored().filter_map(|column| {
        let parts =
            [table, &Fragment::name(&column.name), &Fragment::text(column.comment.as_ref()?)];
        Some(Fragment::fill("COMMENT ON COLUMN {0}.{1} IS {2}", &parts))
    });
    [Fragment::fill("CREATE TABLE {0} ({1}{2}) USING {3}", &parts)]
        .into_iter()
        .chain(comments)
        .collect()
}
