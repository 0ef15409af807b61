//! Remembers Ctrl-C, so that it ends a script even where there is no statement to cancel.

use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

enum State {
    Deaf,
    Listening(Signal),
    Pressed,
}

static STATE: Mutex<State> = Mutex::new(State::Deaf);

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Begins to listen. From then on, Ctrl-C does not end the program by itself.
pub(crate) fn listen() {
    let mut state = state();
    if matches!(*state, State::Deaf)
        && let Ok(presses) = signal(SignalKind::interrupt())
    {
        *state = State::Listening(presses);
    }
}

/// Returns whether Ctrl-C was pressed since `listen`.
pub(crate) fn was_pressed() -> bool {
    let mut state = state();
    let is_pressed = match &mut *state {
        State::Deaf => false,
        State::Listening(presses) => presses.recv().now_or_never().is_some(),
        State::Pressed => true,
    };
    if is_pressed {
        *state = State::Pressed;
    }
    is_pressed
}

/// Forgets the presses up to the next `listen`.
pub(crate) fn forget() {
    *state() = State::Deaf;
}
