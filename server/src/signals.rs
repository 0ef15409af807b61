//! The signals of the process: SIGTERM and SIGINT stop the node, SIGHUP reloads its files.

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// Listens for signals. One that arrives while nobody waits is kept.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    hangups: watch::Sender<()>,
}

impl Signals {
    /// Starts to listen. From now on none of these signals ends the process by itself.
    pub(crate) fn listen() -> Result<Self, String> {
        let listen = |kind| signal(kind).map_err(|error| format!("listen to signals: {error}"));
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
            hangups: watch::Sender::new(()),
        })
    }

    /// Returns a channel that changes with each SIGHUP.
    pub(crate) fn hangups(&self) -> watch::Receiver<()> {
        self.hangups.subscribe()
    }

    /// Waits for the next signal to stop, and passes SIGHUP on meanwhile.
    pub(crate) async fn next_stop(&mut self) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return,
                _ = self.interrupt.recv() => return,
                Some(()) = self.hangup.recv() => {
                    tracing::info!("SIGHUP: certificates and keys are read again, settings are not");
                    self.hangups.send_replace(());
                }
            }
        }
    }
}
