//! The snapshots `_sent_VIEW`, whose changes subscribers get under the name of a continuous view.
//!
//! Only its name ties such a snapshot to the view, so that dumps restore both.

use std::sync::Arc;

use meta::{Command, View};
use model::time::{MINUTE_NS, Span};
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use sql::fragment::Fragment;
use sql::statement::definition::ViewOptions;
use sql::statement::feeds::{
    FeedStatement, PublicationAction, PublishedObject, SubscriptionAction,
};
use values::error::Result;

use super::{NewSnapshot, find};
use crate::ddl::dependents::{DropMode, drop_objects};
use crate::output::Output;

/// Runs a statement about publications or subscriptions, after it has given their views such snapshots.
pub(crate) async fn define_feed(session: &Arc<Session>, feed: &FeedStatement) -> Result<Output> {
    let (mut undo, notices) = (Vec::new(), session.notices_count());
    let work = async {
        for name in names_in(feed) {
            let created = Box::pin(provide(session, &name)).await?;
            undo.extend(created.map(|view| Command::DropView { view: view.id }));
        }
        feeds::define(session, feed).await
    };
    let outcome = work.await;
    // A subscription cannot be part of a transaction.
    if outcome.is_err() && !undo.is_empty() && !session.is_in_block() {
        Box::pin(drop_objects(session, undo, DropMode::Restrict)).await?;
        session.truncate_notices(notices);
    }
    outcome.map(|()| Output::Done(feed.tag()))
}

/// Creates and returns the snapshot, if a name means a continuous view that lacks it.
pub(crate) async fn provide(session: &Arc<Session>, name: &[String]) -> Result<Option<Arc<View>>> {
    let view = session.view_named(name).filter(|view| {
        view.materialized.is_some()
            && session.catalog().sent_table(view.database, &view.name).is_none()
    });
    let Some(view) = view else { return Ok(None) };
    session.check(Need::own_view(&view))?;
    let database = session.locate(name)?.0;
    let query = Fragment::dotted([&database, &view.name]).clause("SELECT * FROM {0}").query()?;
    let options = &ViewOptions { refresh: Some(Span::Ns(MINUTE_NS)), ..ViewOptions::default() };
    let name = [database, View::sent_name(&view.name)];
    let new = NewSnapshot { name, columns: &[], options, query: &query, with_data: true };
    Box::pin(new.create(session)).await?;
    session.notice(Notice::plain(format!(
        "\"{}\" is sent through the snapshot \"{}\", which is refreshed every minute",
        view.name, new.name[1]
    )));
    find(session, &new.name).map(Some)
}

/// Returns the relations that a statement begins to send.
fn names_in(feed: &FeedStatement) -> Vec<Vec<String>> {
    use PublicationAction::{Add, Replace};
    use SubscriptionAction::{Create, Redefine};
    let name_of = |object: &PublishedObject| match object {
        PublishedObject::Table { name, .. } => Some(name.clone()),
        PublishedObject::AllTables | PublishedObject::Database(_) => None,
    };
    match feed {
        FeedStatement::CreatePublication { objects, .. }
        | FeedStatement::AlterPublication { action: Add(objects) | Replace(objects), .. } => {
            objects.iter().filter_map(name_of).collect()
        }
        FeedStatement::Subscription {
            database,
            action: Create { clauses, .. } | Redefine(clauses),
            ..
        } => clauses.table.iter().map(|table| vec![database.clone(), table.clone()]).collect(),
        _ => Vec::new(),
    }
}
