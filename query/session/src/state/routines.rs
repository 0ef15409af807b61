//! Lets a statement run the users' functions that its plans call. The interpreter is in a higher crate.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::routines::{Answer, Calls, Invocation};
use futures::StreamExt;
use futures::future::BoxFuture;
use values::error::{Error, Result};

use crate::state::Session;

/// Runs a function or a trigger.
pub type Interpreter =
    for<'a> fn(&'a Arc<Session>, Invocation<'a>) -> BoxFuture<'a, Result<Answer>>;

/// What a session needs for users' functions.
#[derive(Default)]
pub struct Routines {
    pub interpreter: OnceLock<Interpreter>,
    pub calls: Calls,
    /// Whether the client's statement is a query, which commits the transaction that a function begins.
    pub may_begin: AtomicBool,
}

impl Session {
    /// Does the work of a statement, and meanwhile answers the calls of its plans.
    pub async fn serving_calls<T>(
        self: &Arc<Self>,
        mut work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let mut level = self.routines.calls.enter()?;
        loop {
            let request = tokio::select! {
                biased;
                done = &mut work => return done,
                Some(request) = level.requests.next() => request,
            };
            let answer = self.invoke(Invocation::Calls(&request.callee, &request.arguments)).await;
            // A plan with LIMIT may have stopped waiting, but half a function must not be committed.
            if let Err(Err(error)) = request.answer.send(answer) {
                return Err(error);
            }
        }
    }

    pub(crate) async fn invoke(self: &Arc<Self>, invocation: Invocation<'_>) -> Result<Answer> {
        let interpreter = self.routines.interpreter.get();
        interpreter.ok_or_else(|| Error::unsupported("a trigger outside of SQL"))?(self, invocation)
            .await
    }

    /// Opens a transaction for what a function writes, if its statement allows it.
    pub fn begin_for_routine(&self) {
        if self.routines.may_begin.load(Ordering::Relaxed) {
            self.begin_implicit();
        }
    }
}
