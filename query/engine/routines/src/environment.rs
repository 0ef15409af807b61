//! The privileges and the settings that the body of a function runs with.

use catalog::settings::role::Loan;
use catalog::settings::stored::OuterSettings;
use meta::Securable;
use model::DatabaseId;
use model::routine::Routine;
use session::Session;
use session::state::loans::Borrowing;
use session::state::routines::{Caller, NestingGuard};
use values::error::{Error, Result};

/// While it lives, a session runs one function.
pub(crate) struct Environment<'a> {
    session: &'a Session,
    outer: Option<OuterSettings>,
    _privileges: Borrowing<'a>,
    _nesting: NestingGuard<'a>,
}

impl<'a> Environment<'a> {
    pub(crate) fn enter(
        session: &'a Session,
        database: DatabaseId,
        routine: &Routine,
    ) -> Result<Self> {
        let caller = session.routines.nesting().caller;
        if routine.is_procedure && caller != Caller::Call {
            return Err(Error::new(
                model::sqlstate::WRONG_OBJECT_TYPE,
                format!("{} is a procedure", routine.name),
            )
            .hint("use CALL"));
        }
        let is_lent = routine.is_security_definer || is_upkeep(session);
        let definer = is_lent.then(|| owner(session, database, routine)).transpose()?;
        let in_use = (caller == Caller::Other).then(|| session.catalog());
        let mut environment = Self {
            session,
            outer: None,
            _privileges: session.borrow_privileges(Loan {
                definer: definer.or(session.system.loan().user()),
                is_in_routine: true,
                ..Loan::default()
            }),
            _nesting: session.routines.nest(|own| {
                own.may_commit &=
                    routine.is_procedure && definer.is_none() && routine.settings.is_empty();
                own.in_use = in_use.or(own.in_use.take());
            }),
        };
        if !routine.settings.is_empty() {
            // A transaction that began later would bring these settings back with its rollback.
            session.begin_for_routine();
            environment.outer = Some(session.settings.lock().enter_function(&routine.settings)?);
        }
        Ok(environment)
    }
}

impl Drop for Environment<'_> {
    fn drop(&mut self) {
        if let Some(outer) = self.outer.take() {
            self.session.settings.lock().leave_function(outer);
        }
    }
}

/// Returns whether the server works by itself as a superuser, which no user's function may become.
fn is_upkeep(session: &Session) -> bool {
    !session.system.identity.is_client
        && !session.routines.nesting().is_job
        && runtime::access::acts_as_superuser(&session.catalog(), session.identity())
}

/// Returns the owner of a function. If that was dropped since the call was planned, another may have its number.
fn owner(session: &Session, database: DatabaseId, routine: &Routine) -> Result<model::UserId> {
    if database == DatabaseId::TEMPORARY {
        return Err(crate::define::no_owner());
    }
    let catalog = session.catalog();
    let is_same = |now: &Routine| {
        now.is_security_definer == routine.is_security_definer
            && (&now.name, &now.body, &now.settings)
                == (&routine.name, &routine.body, &routine.settings)
    };
    if !catalog.function(database, routine.number).is_some_and(is_same) {
        return Err(catalog::deferred::catalog_conflict(format!(
            "function \"{}\" was replaced",
            routine.name
        )));
    }
    Ok(catalog.acl(Securable::Function(database, routine.number)).owner)
}
