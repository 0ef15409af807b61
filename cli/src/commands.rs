//! Runs scripts, and hands each statement and backslash command to the part that knows it.

mod connecting;
mod copy;
mod describe;
mod display;
mod listings;
pub(crate) mod names;
mod scripting;
mod statements;

use std::path::Path;
use std::time::Duration;

use crate::client::{Answer, Client};
use crate::input::{Buffer, Piece, SCRIPTING, TAKE_LINE, split_command};
use crate::output::{self, Output, print_error, print_line};
use crate::recovery::Recovery;
use crate::render::Style;
use crate::script::Script;
use crate::tokens::{begins_with, is_blank};
use crate::variables::Variables;
use crate::{editor, help, import, interrupt, old_dumps, password, plot, quoting};

/// Seconds between two answers of `\watch`.
const WATCH_SECONDS: f64 = 2.0;
/// How deeply files may include each other.
const NESTED_SCRIPTS_MAX: usize = 32;

/// What a session of the client remembers.
pub(crate) struct Shell {
    pub(crate) client: Client,
    pub(crate) output: Output,
    pub(crate) recovery: Recovery,
    pub(crate) variables: Variables,
    style: Style,
    timing: bool,
    pub(crate) quit: bool,
    /// Whether a person types the commands. Scripts get the output and the tables that they rely on.
    pub(crate) is_interactive: bool,
    /// Whether `-A`, `-t` or `--csv` asks for psql's output.
    is_like_psql: bool,
    /// What the server knows may have other names than before.
    pub(crate) names_changed: bool,
    /// The last statement, for commands that run it again.
    last: String,
    /// The key of `\restrict`, by which a dump bars all other commands.
    restriction: Option<String>,
    nested_scripts: usize,
}

impl Shell {
    pub(crate) fn new(client: Client, style: Style, is_like_psql: bool) -> Self {
        let mut shell = Self {
            client,
            output: Output::default(),
            recovery: Recovery::default(),
            variables: Variables::default(),
            style,
            timing: false,
            quit: false,
            is_interactive: false,
            is_like_psql,
            names_changed: true,
            last: String::new(),
            restriction: None,
            nested_scripts: 0,
        };
        shell.variables.note("AUTOCOMMIT", "on");
        shell.variables.note("ON_ERROR_STOP", "on");
        shell.note_connection();
        shell
    }

    /// Runs the text of `-c`. Returns whether all went well.
    pub(crate) async fn run_text(&mut self, text: &str) -> bool {
        let (mut buffer, mut script) = (Buffer::default(), Script::of_argument(text));
        buffer.push(text);
        let pieces = Vec::from_iter(std::iter::from_fn(|| buffer.next().or_else(|| buffer.rest())));
        let has = |words: &[&str]| {
            pieces
                .iter()
                .any(|piece| matches!(piece, Piece::Statement(text) if begins_with(text, words)))
        };
        if !self.is_like_psql || pieces.iter().any(|piece| matches!(piece, Piece::Command(..))) {
            return self.run_script(script).await;
        }
        // psql sends it as one request, which is one transaction. The driver sends a COPY only alone.
        if !has(&["COPY"]) {
            return self.run(Piece::Statement(text.to_owned()), &mut script).await;
        }
        let has_transaction = self.client.is_in_transaction()
            || !self.variables.is_on("AUTOCOMMIT")
            || has(&["BEGIN", "START"]);
        if pieces.len() == 1 || has_transaction {
            return self.run_script(script).await;
        }
        self.in_transaction(async |shell| shell.run_script(script).await).await
    }

    /// Does some work in a transaction, which commits if that succeeds.
    pub(crate) async fn in_transaction(
        &mut self,
        work: impl AsyncFnOnce(&mut Self) -> bool,
    ) -> bool {
        let has_succeeded =
            self.client.run("BEGIN").await.map_err(print_error).is_ok() && work(self).await;
        let end = if has_succeeded { "COMMIT" } else { "ROLLBACK" };
        self.client.run(end).await.map_err(print_error).is_ok() && has_succeeded
    }

    /// Runs a file, or standard input for `-`. Returns whether it ran to its end.
    pub(crate) async fn run_file(&mut self, path: &str) -> bool {
        match self.open(Path::new(path)).map_err(print_error) {
            Ok(script) => self.run_script(script).await,
            Err(()) => false,
        }
    }

    /// Runs what `dump-ddl` has printed, as [`Self::run_file`] does.
    pub(crate) async fn restore_ddl(&mut self, path: &str) -> bool {
        match self.open_dump(path).await.map_err(print_error) {
            Ok(script) => self.run_script(script).await,
            Err(()) => false,
        }
    }

    async fn open_dump(&mut self, path: &str) -> Result<Script, String> {
        let mut script = self.open(Path::new(path))?;
        let start = script.peek().map_err(|error| format!("{path}: {error}"))?;
        script.is_old_dump = !old_dumps::has_ddl_header(start);
        if script.is_old_dump {
            print_error(format_args!(
                "NOTICE:  {path} names no version, so it is read as a dump of 0.5.0 or earlier"
            ));
        }
        old_dumps::announce(&mut self.client, script.is_old_dump).await?;
        Ok(script)
    }

    fn open(&self, path: &Path) -> Result<Script, String> {
        Script::open(path, self.is_like_psql)
            .map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Returns whether a failure ends the scripts. A lost connection and Ctrl-C always do.
    pub(crate) fn stops_at_failure(&self, losses_before: u64) -> bool {
        self.variables.is_on("ON_ERROR_STOP")
            || self.recovery.losses != losses_before
            || interrupt::was_pressed()
    }

    async fn run_script(&mut self, mut script: Script) -> bool {
        let losses = self.recovery.losses;
        while !self.quit {
            let Ok(next) = script.next(&self.variables).map_err(print_error) else { return false };
            let Some(piece) =
                next.or_else(|| script.buffer.rest().filter(|_| !script.is_skipping()))
            else {
                if !script.blocks.is_empty() {
                    print_error("reached the end of the script without \\endif");
                }
                return script.blocks.is_empty();
            };
            if !self.run(piece, &mut script).await
                && (script.folder.is_none() || self.stops_at_failure(losses))
            {
                return false;
            }
        }
        true
    }

    /// Runs one statement or backslash command of a script.
    pub(crate) async fn run(&mut self, piece: Piece, script: &mut Script) -> bool {
        if interrupt::was_pressed() {
            print_error("stopped by Ctrl-C");
            return false;
        }
        let needs_server = names::needs_server(&piece);
        let outcome = Box::pin(self.run_piece(piece, script)).await;
        for notice in self.client.notices() {
            print_error(notice);
        }
        let Err(message) = outcome else { return true };
        print_error(message);
        if needs_server {
            self.recovery.check_after_failure(&mut self.client).await;
            self.note_connection();
        }
        false
    }

    async fn run_piece(&mut self, piece: Piece, script: &mut Script) -> Result<(), String> {
        if names::needs_server(&piece) {
            self.recovery.connect(&mut self.client).await?;
            self.recovery.admit(match &piece {
                Piece::Statement(text) => text,
                Piece::Command(..) => "",
            })?;
        }
        match piece {
            Piece::Statement(text) if text.trim_end_matches(';').trim().is_empty() => Ok(()),
            Piece::Statement(text)
                if script.is_old_dump
                    && let Some(replacement) = old_dumps::replacement(&text) =>
            {
                self.client.run(replacement).await.map(drop)
            }
            Piece::Statement(text) => {
                self.last.clone_from(&text);
                match copy::is_from_stdin(&text) {
                    true => self.copy_inline(&text, script.inline_rows()).await,
                    false => self.statement(&text).await,
                }
            }
            Piece::Command(command, query) => {
                if !is_blank(&query) {
                    self.last = query;
                }
                let (name, rest) = split_command(&command);
                if self.restriction.is_some() && name != "unrestrict" {
                    return Err("backslash commands are restricted; only \\unrestrict is allowed"
                        .to_owned());
                }
                if SCRIPTING.contains(&name) {
                    return self.scripting(name, rest, script).await;
                }
                let literal = rest.trim().trim_end_matches(';');
                let arguments = match name {
                    _ if TAKE_LINE.contains(&name) => vec![literal.to_owned()],
                    "echo" => self.variables.arguments(rest)?,
                    _ => self.variables.arguments(literal)?,
                };
                self.command(name, &arguments.join(" "), script).await
            }
        }
    }

    async fn command(&mut self, name: &str, rest: &str, script: &mut Script) -> Result<(), String> {
        match name {
            "q" | "quit" => self.quit = true,
            "?" => self.output.write(names::HELP)?,
            "h" | "help" => self.output.write(&format!("{}\n", help::of(rest)))?,
            "g" | "gx" => self.again(name == "gx", rest).await?,
            "watch" => self.watch(rest).await?,
            "plot" => self.plot().await?,
            "format" | "x" | "timing" | "pager" => self.switch(name, rest)?,
            "o" | "out" if rest.starts_with('|') => {
                return Err("usage: \\o [FILE]".to_owned());
            }
            "o" | "out" => self.output.redirect(rest)?,
            "echo" => match rest.strip_prefix("-n ") {
                Some(text) => Output::default().write(text)?,
                None => print_line(rest),
            },
            "!" => {
                let run = std::process::Command::new("sh").args(["-c", rest]).status();
                run.map_err(|error| error.to_string())?;
            }
            "i" | "include" => self.include(Path::new(rest)).await?,
            "ir" | "include_relative" => {
                self.include(&script.folder.clone().unwrap_or_default().join(rest)).await?
            }
            "e" | "edit" => {
                let edited = editor::edit(rest, &self.last).map_err(|error| error.to_string())?;
                if let Some(text) = edited
                    && !self.run_script(Script::of_text(&text)).await
                {
                    return Err("\\e: stopped".to_owned());
                }
            }
            "import" => {
                self.names_changed = true;
                import::run(&mut self.client, rest, self.is_interactive).await?;
            }
            "copy" => self.copy(rest, script).await?,
            "c" | "connect" | "conninfo" if rest.is_empty() => print_line(self.client.told()),
            "c" | "connect" => self.connect(rest).await?,
            "change_tenant" => self.change_tenant(rest).await?,
            "password" => self.change_password(rest).await?,
            _ => self.list(name, rest).await?,
        }
        Ok(())
    }

    async fn include(&mut self, path: &Path) -> Result<(), String> {
        if self.nested_scripts >= NESTED_SCRIPTS_MAX {
            return Err(format!(
                "{}: more than {NESTED_SCRIPTS_MAX} files include each other",
                path.display()
            ));
        }
        let script = self.open(path)?;
        let was_interactive = std::mem::take(&mut self.is_interactive);
        self.nested_scripts += 1;
        let has_run = self.run_script(script).await;
        self.nested_scripts -= 1;
        self.is_interactive = was_interactive;
        // A dump that has stopped must not leave the prompt without its commands.
        self.restriction.take_if(|_| was_interactive);
        if has_run { Ok(()) } else { Err(format!("{}: stopped", path.display())) }
    }

    /// Runs the last statement again, perhaps into a file.
    async fn again(&mut self, is_expanded: bool, path: &str) -> Result<(), String> {
        let (last, was_expanded, mut earlier) = (self.last()?, self.style.is_expanded, None);
        if !path.is_empty() {
            if path.starts_with(['(', '|']) {
                return Err("usage: \\g [FILE]".to_owned());
            }
            let mut file = Output::default();
            file.redirect(path)?;
            earlier = Some(std::mem::replace(&mut self.output, file));
        }
        self.style.is_expanded |= is_expanded;
        let outcome = self.statement(&last).await;
        self.style.is_expanded = was_expanded;
        if let Some(earlier) = earlier {
            self.output = earlier;
        }
        outcome
    }

    fn last(&self) -> Result<String, String> {
        let last = (!self.last.is_empty()).then(|| self.last.clone());
        last.ok_or_else(|| "there is no statement yet".to_owned())
    }

    /// Runs the last statement again and again, until Ctrl-C.
    async fn watch(&mut self, seconds: &str) -> Result<(), String> {
        let last = self.last()?;
        let seconds = if seconds.is_empty() { Some(WATCH_SECONDS) } else { seconds.parse().ok() };
        let pause = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let pause = pause.ok_or("usage: \\watch [SECONDS]")?;
        let had_pager = std::mem::take(&mut self.output.has_pager);
        let stopped = loop {
            let now = chrono::Utc::now().format("%F %T UTC");
            print_line(format_args!("{now} (every {} s)", pause.as_secs_f64()));
            if let Err(message) = self.statement(&last).await {
                break Err(message);
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                pressed = tokio::signal::ctrl_c() => {
                    // This is how a watch ends, so a script goes on.
                    interrupt::forget();
                    break pressed.map_err(|error| error.to_string());
                }
            }
        };
        self.output.has_pager = had_pager;
        stopped
    }

    async fn plot(&mut self) -> Result<(), String> {
        let last = self.last()?;
        let (columns, rows) = self.fetch(&last).await?.ok_or("\\plot draws rows")?;
        let width = output::terminal().map_or(80, |(columns, _)| columns);
        self.output.write(&plot::draw(&columns, &rows, width)?)
    }

    async fn change_password(&mut self, user: &str) -> Result<(), String> {
        let user = if user.is_empty() { self.client.user().to_owned() } else { user.to_owned() };
        let typed = (password::ask(&user), password::ask(&user));
        let (Some(new), Some(again)) = typed else { return Err("needs a terminal".to_owned()) };
        if new != again {
            return Err("the two are not the same".to_owned());
        }
        let (name, new) = (quoting::name(&user), quoting::text(&new));
        // The position of an error would show the password.
        let changed = self.client.run(&format!("ALTER USER {name} PASSWORD {new}")).await;
        changed.map(|_| ()).map_err(|message| message.lines().next().unwrap_or_default().to_owned())
    }

    /// Prints the statements that make some tenants, or all.
    pub(crate) async fn dump_ddl(&mut self, tenants: &[String]) -> Result<(), String> {
        let names: Vec<String> = tenants.iter().map(|name| quoting::name(name)).collect();
        let of = if names.is_empty() {
            String::new()
        } else {
            format!(" FOR TENANT {}", names.join(", "))
        };
        if let Answer::Rows(_, rows) = self.client.run(&format!("SHOW DDL{of}")).await? {
            for line in rows.into_iter().flatten().flatten() {
                // What switches tenants is a command of this client's.
                print_line(format_args!("{line}{}", if line.starts_with('\\') { "" } else { ";" }));
            }
        }
        Ok(())
    }
}
