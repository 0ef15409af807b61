//! The prompt: line editing, history, statements over several lines.

use rustyline::completion::{Completer, FilenameCompleter};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use crate::client::Client;
use crate::commands::Shell;
use crate::completion::Names;
use crate::interrupt;
use crate::output::{print_error, print_line};
use crate::script::Script;

/// Lines the history keeps.
const HISTORY_LINES: usize = 5_000;

/// What the editor asks while a line is typed.
struct Statements(Names);

impl Helper for Statements {}
impl Highlighter for Statements {}

impl Hinter for Statements {
    type Hint = String;
}

impl Completer for Statements {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        if names_file(line.get(..cursor).unwrap_or(line)) {
            let (start, files) = FilenameCompleter::new().complete_path(line, cursor)?;
            // Commands take a name with blanks in quotes, not with backslashes.
            let quoted = |name: String| {
                if name.contains('\\') { format!("'{}'", name.replace('\\', "")) } else { name }
            };
            return Ok((start, files.into_iter().map(|file| quoted(file.replacement)).collect()));
        }
        Ok(self.0.offer(line, cursor))
    }
}

impl Validator for Statements {}

/// Reads and runs until the user leaves.
pub(crate) async fn run(shell: &mut Shell) {
    print_line(format_args!(
        "cnosdb-cli, server {}. \\? for help, \\q to quit.",
        shell.client.version
    ));
    let builder = Config::builder().completion_type(CompletionType::List);
    let config = builder.max_history_size(HISTORY_LINES).map(rustyline::config::Builder::build);
    let editor: rustyline::Result<Editor<Statements, DefaultHistory>> =
        config.and_then(Editor::with_config);
    let mut editor = match editor {
        Ok(editor) => editor,
        Err(error) => return print_error(error),
    };
    let names = Names::default();
    editor.set_helper(Some(Statements(names.clone())));
    let history = std::env::home_dir().map(|home| home.join(".cnosdb_history"));
    if let Some(path) = &history
        && let Err(error) = editor.load_history(path)
        && !matches!(error, ReadlineError::Io(_))
    {
        print_error(format_args!("{}: {error}", path.display()));
    }
    shell.is_interactive = true;
    let (mut script, mut place) = (Script::of_text(""), String::new());
    while !shell.quit {
        if std::mem::take(&mut shell.names_changed) {
            names.refresh(&shell.client).await;
            place = place_of(&shell.client).await;
        }
        let prompt =
            format!("{place}{}> ", if script.is_skipping() { '@' } else { script.buffer.sign() });
        // Reading blocks; nothing else has to run meanwhile.
        match tokio::task::block_in_place(|| editor.readline(&prompt)) {
            Ok(text) => {
                let added = editor.add_history_entry(text.as_str());
                if let (Ok(true), Some(path)) = (added, &history)
                    && let Err(error) = editor.append_history(path)
                {
                    print_error(format_args!("{}: {error}", path.display()));
                }
                script.continue_with(if script.buffer.is_empty() {
                    command_of(&text)
                } else {
                    &text
                });
                let losses = shell.recovery.losses;
                while !shell.quit
                    && let Ok(Some(piece)) = script.next(&shell.variables)
                {
                    interrupt::forget();
                    shell.run(piece, &mut script).await;
                    shell.names_changed |= shell.recovery.losses != losses;
                    // What was typed or pasted with it was meant for the lost session.
                    if shell.recovery.losses != losses
                        && (script.has_lines() || !script.buffer.is_empty())
                    {
                        print_error("The rest of the input was not run.");
                        script = Script::of_text("");
                    }
                }
            }
            // What was typed of a statement or a block is forgotten.
            Err(ReadlineError::Interrupted) => script = Script::of_text(""),
            Err(ReadlineError::Eof) => return,
            Err(error) => return print_error(error),
        }
    }
}

/// Returns what the prompt shows: the name that was connected to, and the database after `USE`.
async fn place_of(client: &Client) -> String {
    let rows = client.rows("SELECT current_database(), current_schema()").await.unwrap_or_default();
    let Some([Some(outer), Some(used)]) = rows.first().map(Vec::as_slice) else {
        return client.dbname.clone();
    };
    let is_initial = client.dbname.rsplit('.').next() == Some(used)
        || (client.dbname == *outer && used == "public");
    if is_initial { client.dbname.clone() } else { format!("{outer}.{used}") }
}

/// Returns whether the name of a file follows this start of a line.
fn names_file(start: &str) -> bool {
    match start.trim_start().split_once(' ') {
        Some(("\\import" | "\\i" | "\\o" | "\\e", _)) => true,
        Some(("\\copy", rest)) => rest.matches('\'').count() == 1,
        _ => false,
    }
}

/// Returns the command that a word means where a statement begins.
fn command_of(text: &str) -> &str {
    match text.trim().trim_end_matches(';').to_ascii_lowercase().as_str() {
        "exit" | "quit" => "\\q",
        "help" => "\\?",
        _ => text,
    }
}
