//! Refuses the options of a continuous aggregate that TimescaleDB refuses and CnosDB would ignore.

use catalog::settings::texts::switch;
use datafusion::sql::sqlparser::ast;
use meta::View;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, INVALID_PARAMETER_VALUE};
use session::Session;
use session::planning::views::query_of;
use session::timescale::buckets::suits_timescale;
use sql::statement::definition::ViewOptions;
use table_definitions::listed_options::{COMPRESS, check_view_order};
use values::error::{Error, Result};

/// The Boolean options beside those of [`COMPRESS`].
const SWITCHES: [&str; 4] =
    ["continuous", "create_group_indexes", "finalized", "materialized_only"];

/// Returns whether a new view is refused unless it stores results. One that TimescaleDB may take
/// never is, so that moves keep it. Neither is one that asks to outlive its rows.
pub(crate) async fn must_store(
    session: &Session,
    options: &ViewOptions,
    query: &ast::Query,
) -> Result<bool> {
    Ok(options.is_continuous
        && options.ttl.is_none()
        && options.late_rows.is_none()
        && !Box::pin(suits_timescale(session, query)).await?)
}

/// Refuses a view that would run its whole query each time.
pub(crate) async fn check_stored(session: &Session, view: &View) -> Result<()> {
    let Some(reason) = session.why_unstored(view).await? else { return Ok(()) };
    let message = format!("continuous aggregate \"{}\" would store nothing: {reason}", view.name);
    Err(Error::new(FEATURE_NOT_SUPPORTED, message).hint(
        "use CREATE VIEW, or leave timescaledb.continuous out for a snapshot; with ttl = 'INF', totals outlive their rows",
    ))
}

/// Checks the options of CREATE.
pub(crate) fn check_new(options: &ViewOptions) -> Result<()> {
    check_switches(options)?;
    let compresses = |(name, value): &(String, String)| {
        COMPRESS.contains(&name.as_str()) && switch(value) == Some("on")
    };
    if options.ignored.iter().any(compresses) {
        return Err(Error::unsupported(
            "enabling compression while creating a continuous aggregate",
        )
        .hint("leave the option out: CnosDB compresses all rows"));
    }
    Ok(())
}

/// Checks the options of ALTER.
pub(crate) fn check_change(session: &Session, view: &View, options: &ViewOptions) -> Result<()> {
    for (name, _) in &options.ignored {
        if ["continuous", "create_group_indexes"].contains(&name.as_str()) {
            return Err(Error::unsupported(format!(
                "changing the option {name} of \"{}\"",
                view.name
            ))
            .hint("create another view"));
        }
    }
    check_switches(options)?;
    let query = query_of(&session.catalog(), view)?;
    let place =
        query.body.as_select().and_then(|select| select.projection.iter().position(is_bucket));
    let window = place.and_then(|at| view.columns.get(at)).map(|(name, _)| name.as_str());
    check_view_order(view, window, &options.ignored)
}

fn check_switches(options: &ViewOptions) -> Result<()> {
    for (name, value) in &options.ignored {
        let hint = match switch(value) {
            None if SWITCHES.iter().chain(&COMPRESS).any(|one| one == name) => {
                "write true or false"
            }
            Some("off") if name == "continuous" => "leave the option out for a snapshot",
            _ => continue,
        };
        let message = format!("invalid value \"{value}\" for timescaledb.{name}");
        return Err(Error::new(INVALID_PARAMETER_VALUE, message).hint(hint));
    }
    Ok(())
}

fn is_bucket(item: &ast::SelectItem) -> bool {
    let (ast::SelectItem::UnnamedExpr(ast::Expr::Function(call))
    | ast::SelectItem::ExprWithAlias { expr: ast::Expr::Function(call), .. }) = item
    else {
        return false;
    };
    sql::ast::parts(&call.name)
        .is_ok_and(|name| name.last().is_some_and(|own| own == "time_bucket"))
}
