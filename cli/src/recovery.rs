//! What happens when the connection is lost: the statement fails, and the client connects again.
//!
//! Invariants: no statement is sent twice, and none runs outside of the transaction that it was written for.

use crate::client::Client;
use crate::output::print_error;

const LOST: &str = "The connection to the server was lost.";
const ROLL_BACK: &str = "statements are refused until ROLLBACK";

/// What remains of a lost connection.
#[derive(Default)]
pub(crate) struct Recovery {
    /// How many connections were lost.
    pub(crate) losses: u64,
    /// Whether the loss was reported, and no attempt to connect has succeeded since.
    is_disconnected: bool,
    /// Whether a transaction was lost that the user has not ended yet.
    has_lost_transaction: bool,
}

impl Recovery {
    /// Makes sure that there is a connection.
    ///
    /// # Errors
    /// A loss that is only now noticed: the next statement may rely on the settings of that session.
    pub(crate) async fn connect(&mut self, client: &mut Client) -> Result<(), String> {
        if self.is_disconnected {
            return self.reconnect(client).await;
        }
        if !client.is_closed() {
            return Ok(());
        }
        print_error(format_args!("{LOST} The statement was not sent."));
        self.lose(client);
        self.reconnect(client).await?;
        Err("Run the statement again if it still applies.".to_owned())
    }

    /// Refuses what belongs to a lost transaction. `statement` is empty for a backslash command.
    pub(crate) fn admit(&mut self, statement: &str) -> Result<(), String> {
        if !self.has_lost_transaction {
            return Ok(());
        }
        let upper = statement.to_ascii_uppercase();
        let words = upper.trim_end_matches(';').split_whitespace();
        let words: Vec<_> = words.filter(|word| !["WORK", "TRANSACTION"].contains(word)).collect();
        self.has_lost_transaction = !matches!(words[..], ["ROLLBACK" | "ABORT" | "COMMIT" | "END"]);
        match words[..] {
            ["ROLLBACK" | "ABORT"] => Ok(()),
            ["COMMIT" | "END"] => {
                Err("ERROR:  08006: the transaction was lost with its connection".to_owned())
            }
            _ => Err(format!("ERROR:  25P02: the transaction was lost; {ROLL_BACK}")),
        }
    }

    /// Finds out whether a failure was the loss of the connection, and if so connects again.
    pub(crate) async fn check_after_failure(&mut self, client: &mut Client) {
        if self.is_disconnected || client.answers().await {
            return;
        }
        print_error(format_args!(
            "{LOST} The statement may or may not have taken effect, and is not repeated."
        ));
        self.lose(client);
        if let Err(message) = self.reconnect(client).await {
            print_error(message);
        }
    }

    /// Forgets a loss, because the user has made another connection.
    pub(crate) fn forget(&mut self) {
        *self = Self { losses: self.losses, ..Self::default() };
    }

    fn lose(&mut self, client: &Client) {
        self.losses += 1;
        self.is_disconnected = true;
        print_error("The settings and temporary tables of the session are gone.");
        if client.is_in_transaction() {
            self.has_lost_transaction = true;
            print_error(format_args!("The open transaction is lost: {ROLL_BACK}."));
        }
    }

    async fn reconnect(&mut self, client: &mut Client) -> Result<(), String> {
        let connected = client.fail_over().await;
        *client = connected.map_err(|message| {
            format!("{message}\nNot connected: the next statement tries again.")
        })?;
        self.is_disconnected = false;
        let on = if client.target.servers.len() > 1 {
            format!(" on {}", client.server())
        } else {
            String::new()
        };
        print_error(format_args!("Connected again to \"{}\"{on}.", client.dbname));
        Ok(())
    }
}
