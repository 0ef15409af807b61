//! The prompt: line editing, history, statements over several lines.

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use crate::commands::Shell;
use crate::completion::Names;
use crate::input::Buffer;
use crate::output::{print_error, print_line};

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
    shell.output.has_pager = true;
    let mut buffer = Buffer::default();
    while !shell.quit {
        if std::mem::take(&mut shell.names_changed) {
            names.refresh(&shell.client).await;
        }
        let prompt = format!("{}{}> ", shell.client.dbname, buffer.sign());
        // Reading blocks; nothing else has to run meanwhile.
        match tokio::task::block_in_place(|| editor.readline(&prompt)) {
            Ok(text) => {
                let added = editor.add_history_entry(text.as_str());
                if let (Ok(true), Some(path)) = (added, &history)
                    && let Err(error) = editor.append_history(path)
                {
                    print_error(format_args!("{}: {error}", path.display()));
                }
                let text = if buffer.is_empty() { command_of(&text) } else { &text };
                buffer.push(text);
                let losses = shell.recovery.losses;
                while let Some(piece) = buffer.next() {
                    shell.run(piece).await;
                    // What was typed or pasted with it was meant for the lost session.
                    if shell.recovery.losses != losses && !buffer.is_empty() {
                        print_error("The rest of the input was not run.");
                        buffer.clear();
                    }
                }
            }
            // What was typed of a statement is forgotten.
            Err(ReadlineError::Interrupted) => buffer.clear(),
            Err(ReadlineError::Eof) => return,
            Err(error) => return print_error(error),
        }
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
