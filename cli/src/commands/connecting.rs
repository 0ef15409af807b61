//! `\connect`. If the new connection fails, the old one stays.

use super::Shell;
use crate::client::Client;
use crate::target::parameters::{Parameters, is_connection_string};

impl Shell {
    /// Takes a connection string, or `DATABASE [USER [HOST [PORT]]]` with `-` for what stays.
    pub(super) async fn connect(&mut self, text: &str) -> Result<(), String> {
        let connected = self.open_other(text.trim_start_matches("-reuse-previous=on ")).await;
        self.replace_client(connected)?;
        let (dbname, user) = (&self.client.dbname, self.client.user());
        self.inform(match self.is_like_psql {
            true => format!("You are now connected to database \"{dbname}\" as user \"{user}\"."),
            false => format!("You are now connected to \"{dbname}\"."),
        });
        Ok(())
    }

    async fn open_other(&self, text: &str) -> Result<Client, String> {
        let (words, mut given) = (split_names(text), Parameters::default());
        let whole = if words.len() == 1 { &words[0] } else { text };
        if is_connection_string(whole) {
            given = Parameters::parse(whole)?;
        } else {
            // The name of a database needs no quotes here, whatever it holds.
            let named = self.client.reconnect(text).await;
            if named.is_ok() || (words == [text] && text != "-") {
                return named;
            }
            let pairs = ["dbname", "user", "host", "port"].into_iter().zip(&words);
            pairs.filter(|(_, word)| *word != "-").for_each(|(name, word)| given.set(name, word));
        }
        Client::connect(self.client.target.changed(given)?).await
    }

    pub(super) async fn change_tenant(&mut self, tenant: &str) -> Result<(), String> {
        // SHOW DDL writes odd names as JSON strings.
        let quoted = serde_json::from_str::<String>(tenant).ok();
        let connected = self.client.reconnect(quoted.as_deref().unwrap_or(tenant)).await;
        self.replace_client(connected)
    }

    fn replace_client(&mut self, connected: Result<Client, String>) -> Result<(), String> {
        // The rest of a script was not meant for the old database.
        self.recovery.losses += u64::from(connected.is_err() && !self.is_interactive);
        self.client = connected?;
        self.recovery.forget();
        self.names_changed = true;
        self.note_connection();
        Ok(())
    }

    pub(super) fn note_connection(&mut self) {
        self.variables.note("DBNAME", &self.client.dbname);
        self.variables.note("USER", self.client.user());
        self.variables.note("HOST", &self.client.server().host);
        self.variables.note("PORT", self.client.server().port);
    }
}

/// Splits at the blanks outside of double quotes, and removes the quotes.
fn split_names(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|c: char| {
        is_quoted ^= c == '"';
        c.is_whitespace() && !is_quoted
    });
    let unquoted =
        |word: &str| Some(word.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\""));
    words
        .filter(|word| !word.is_empty())
        .map(|word| unquoted(word).unwrap_or_else(|| word.to_owned()))
        .collect()
}
