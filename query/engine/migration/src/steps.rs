//! Takes the steps of a plan. One that CnosDB refuses is left out with a notice.

use std::sync::Arc;

use model::sqlstate::{
    DUPLICATE_OBJECT, DUPLICATE_TABLE, INSUFFICIENT_PRIVILEGE, OBJECT_NOT_IN_PREREQUISITE_STATE,
};
use values::error::{Error, Result};
use values::quoting::name;

use crate::history::{attach_history, unattached};
use crate::ledger::{Ledger, State};
use crate::plan::{Aggregate, Object, Step};
use crate::target::Target;

/// The classes of SQLSTATE by which CnosDB refuses a definition for good.
const REFUSALS: [&str; 10] = ["0A", "0L", "0P", "22", "23", "2B", "3D", "3F", "42", "54"];
const DUPLICATE_FUNCTION: &str = "42723";

pub(crate) fn is_refusal(error: &Error) -> bool {
    REFUSALS.iter().any(|class| error.sqlstate.starts_with(class))
}

/// Takes a step. Returns a notice if it is refused.
pub(crate) async fn attempt(target: &Arc<dyn Target>, step: &Step) -> Result<Option<String>> {
    let outcome = async {
        if let Some(query) = &step.done_if
            && !target.query(query).await?.is_empty()
        {
            return Ok(());
        }
        // Only outside of a transaction is a large index built in parts.
        if let [statement] = step.statements.as_slice() {
            let secret = step.secret.as_deref().unwrap_or_default();
            return target.define(&format!("{statement}{secret}")).await;
        }
        target.define("BEGIN").await?;
        for statement in &step.statements {
            target.define(statement).await?;
        }
        target.define("COMMIT").await
    };
    let Err(error) = outcome.await else { return Ok(None) };
    let is_left_out = match error.sqlstate {
        INSUFFICIENT_PRIVILEGE | OBJECT_NOT_IN_PREREQUISITE_STATE => step.is_optional,
        _ => is_refusal(&error),
    };
    if !is_left_out {
        return Err(error);
    }
    target.define("ROLLBACK").await?;
    let exists = [DUPLICATE_OBJECT, DUPLICATE_TABLE, DUPLICATE_FUNCTION].contains(&error.sqlstate);
    Ok(Some(match exists && step.is_optional {
        true => format!("{} exists here already, and stays as it is", step.subject),
        false => format!("{} is left out: {error}", step.subject),
    }))
}

/// Takes steps, and tells of those that are refused.
pub(crate) async fn take_all(target: &Arc<dyn Target>, steps: &[Step]) -> Result<()> {
    for step in steps {
        if step.creates.as_ref().and_then(|name| target.relation(name)).is_none()
            && let Some(notice) = attempt(target, step).await?
        {
            target.notice(notice);
        }
    }
    Ok(())
}

/// Creates functions and views in rounds, because they may need each other in any order. Returns
/// the aggregates that are this copy's own, and lack only their policies.
pub(crate) async fn create_objects<'a>(
    target: &Arc<dyn Target>,
    objects: Vec<&'a Object>,
) -> Result<Vec<&'a Aggregate>> {
    let mut waiting: Vec<_> = objects.into_iter().map(|object| (object, String::new())).collect();
    let (mut aggregates, mut count_before) = (Vec::new(), usize::MAX);
    while waiting.len() < count_before {
        count_before = waiting.len();
        for (object, _) in std::mem::take(&mut waiting) {
            let state = match &object.aggregate {
                Some(aggregate) => state_of(target, aggregate).await?,
                None => None,
            };
            match state {
                Some(State::Done) => continue,
                Some(_) => {}
                None => {
                    if let Some(notice) = attempt(target, &object.step).await? {
                        waiting.push((object, notice));
                        continue;
                    }
                }
            }
            if let Some(aggregate) = &object.aggregate {
                keep_windows(target, aggregate).await?;
                aggregates.push(aggregate);
            }
        }
    }
    for (object, notice) in waiting {
        let history = object.aggregate.as_ref().and_then(|one| Some((one, one.history.as_ref()?)));
        target.notice(match history {
            Some((own, _)) if target.view(&own.name).is_some() => {
                format!("{notice}; to get its stored windows, drop it and run the copy again")
            }
            Some((_, table)) => {
                format!("{notice}; table {} has its stored windows", name(&table.name))
            }
            None => notice,
        });
    }
    Ok(aggregates)
}

/// Adds the policies of aggregates, once the views that read them exist.
pub(crate) async fn finish_aggregates(target: &Arc<dyn Target>, all: &[&Aggregate]) -> Result<()> {
    for aggregate in all {
        take_all(target, aggregate.policy.as_slice()).await?;
        if let Some(history) = &aggregate.history {
            Ledger(target.as_ref()).advance(&history.name, State::Done, "").await?;
        }
    }
    Ok(())
}

/// Returns how far an earlier copy has come with an aggregate whose view it has created.
async fn state_of(target: &Arc<dyn Target>, aggregate: &Aggregate) -> Result<Option<State>> {
    let history = aggregate.history.as_ref().filter(|_| target.view(&aggregate.name).is_some());
    let Some(history) = history else { return Ok(None) };
    let entry = Ledger(target.as_ref()).entry(&history.name).await?;
    Ok(entry.map(|entry| entry.state).filter(|state| *state > State::Loading))
}

async fn keep_windows(target: &Arc<dyn Target>, aggregate: &Aggregate) -> Result<()> {
    let Some(history) = unattached(target.as_ref(), &aggregate.name) else { return Ok(()) };
    match attach_history(target, &aggregate.name).await {
        Err(error) if is_refusal(&error) => {
            let (view, table) = (&aggregate.name, &history.name);
            target.warn(format!(
                "\"{view}\" lacks the windows whose chunks were dropped, which stay in table \"{table}\": {error}"
            ));
            Ok(())
        }
        attached => attached,
    }
}
