//! `\import`: sends files of this machine to the server's reader, for a new table or an existing one.
//!
//! | module      | holds                                                       |
//! |-------------|-------------------------------------------------------------|
//! | `arguments` | the files, the table and the options as typed               |
//! | `literal`   | the new table that a script gets without the option `tidy`  |
//!
//! Invariant: if the first file fails, no new table is left.

mod arguments;
mod literal;

use intake::tidy::design::{Design, Role};
use intake::tidy::headings::{FILE_TAG, file_label};

use crate::client::{Client, until_interrupted};
use crate::output::{print_error, print_line};
use crate::quoting;
use arguments::Arguments;

struct Import<'a> {
    client: &'a mut Client,
    arguments: Arguments,
    /// The notices that were printed, because each file may repeat them.
    printed: Vec<String>,
}

/// Runs `\import` with what was typed behind it.
pub(crate) async fn run(
    client: &mut Client,
    typed: &str,
    is_interactive: bool,
) -> Result<(), String> {
    let mut import = Import { client, arguments: Arguments::parse(typed)?, printed: Vec::new() };
    let columns = import.column_names().await?;
    let tidies = is_interactive || !import.arguments.may_be_literal();
    // A script that runs twice may rely on 42P07, because its rows would double.
    let may_add = tidies || import.arguments.tidies().is_some();
    if !columns.is_empty() && !may_add {
        import.tell(
            "NOTICE:  to add rows to a table that exists, give tidy=true or tidy=false".to_owned(),
        );
    }
    if tidies {
        import.arguments.set_default("tidy", "true");
    }
    if columns.is_empty() || !may_add {
        import.into_new_table().await
    } else {
        import
            .into_existing_table(is_interactive && !columns.iter().any(|name| name == FILE_TAG))
            .await
    }
}

impl Import<'_> {
    async fn into_new_table(mut self) -> Result<(), String> {
        let mut refusal = None;
        if self.arguments.tidies() != Some(true) && self.arguments.may_be_literal() {
            let plan = tokio::select! {
                plan = literal::Plan::of(&self.arguments) => plan,
                _ = tokio::signal::ctrl_c() => return Err("canceled".to_owned()),
            };
            match plan {
                Ok(plan) => return self.load_literally(&plan).await,
                Err(message) => refusal = Some(message),
            }
        }
        if self.arguments.tidies() == Some(false) {
            return Err(refusal.unwrap_or_else(|| {
                "with tidy=false, a new table needs one CSV or JSON file".to_owned()
            }));
        }
        self.arguments.set_default("tidy", "true");
        let paths = self.arguments.paths.clone();
        if paths.iter().any(|path| file_label(path) != file_label(&paths[0]))
            && self.arguments.set_default("file_tag", FILE_TAG)
        {
            self.tell(format!("NOTICE:  the tag \"{FILE_TAG}\" tells the files apart; for exports of one device, add file_tag=''"));
        }
        let design = self.propose(&paths[0]).await?;
        // A script must not get a table without a time where it used to get an error about the time.
        if let Some(refusal) = refusal
            .filter(|refusal| design.storage() == "heap" && refusal.starts_with("ERROR:  22007"))
        {
            return Err(refusal);
        }
        if self.create(&design).await? {
            let first = self.send(&paths[0], "").await;
            self.settle(first).await?;
            self.add(&paths[1..], design.has_key).await?;
        }
        Ok(())
    }

    /// If `may_ask`, the user decides whether rows may replace others, which may be of another device.
    async fn into_existing_table(mut self, may_ask: bool) -> Result<(), String> {
        let Arguments { table, paths, is_preview, .. } = &self.arguments;
        print_line(format_args!("-- the table {table} exists, and gets the rows"));
        if *is_preview {
            return Ok(());
        }
        let (paths, has_key) = (paths.clone(), self.has_key().await?);
        if !has_key {
            self.tell("WARNING:  the table has no key, or only a serial one, so rows that it has already are stored a second time; \
                 the option tidy=true gives a new table a key".to_owned());
        }
        if !may_ask || !has_key || self.client.is_in_transaction() {
            return self.add(&paths, has_key).await.map(drop);
        }
        self.client.run("BEGIN").await?;
        let replaces = self.add(&paths, has_key).await;
        if replaces.as_ref().is_ok_and(|replaces| !replaces || confirm("Replace them? [y/N] ")) {
            return self.client.run("COMMIT").await.map(drop);
        }
        let undone = self.client.run("ROLLBACK").await;
        replaces
            .and(undone)
            .and(Err("canceled".to_owned()))
            .map_err(|message| format!("{message}\nNothing was stored."))
    }

    async fn load_literally(&mut self, plan: &literal::Plan) -> Result<(), String> {
        plan.remarks(&self.arguments).into_iter().for_each(|remark| self.tell(remark));
        if !self.create(&plan.design()).await? {
            return Ok(());
        }
        let loaded =
            until_interrupted(self.client.canceller(), plan.load(self.client, &self.arguments))
                .await;
        self.settle(loaded).await
    }

    /// Returns whether a key recognizes a row that comes again. One with a serial column does not.
    async fn has_key(&self) -> Result<bool, String> {
        let query = format!(
            "SELECT 1 FROM pg_catalog.pg_index WHERE indrelid = {0}::regclass AND indisunique AND NOT EXISTS (
               SELECT 1 FROM pg_catalog.pg_attribute WHERE attrelid = indrelid AND attnum = ANY (indkey)
                 AND pg_get_serial_sequence({0}, attname) IS NOT NULL)",
            quoting::text(&self.arguments.table)
        );
        Ok(!self.client.rows(&query).await?.is_empty())
    }

    /// Returns the names of the table's columns; none if it does not exist.
    async fn column_names(&self) -> Result<Vec<String>, String> {
        let mut parts = self.arguments.table_parts.iter().rev().map(|part| quoting::text(part));
        let name = parts.next().ok_or("the table needs a name")?;
        let schema = parts.next().unwrap_or_else(|| "current_schema()".to_owned());
        let query = format!(
            "SELECT column_name FROM information_schema.columns WHERE table_schema = {schema} AND table_name = {name}"
        );
        Ok(self.client.rows(&query).await?.into_iter().flatten().flatten().collect())
    }

    async fn send(&self, path: &str, more_options: &str) -> Result<u64, String> {
        let option = |(name, value): &(String, String)| {
            format!(", {} {}", quoting::name(name), quoting::text(value))
        };
        let options: String = self.arguments.options.iter().map(option).collect();
        let (table, name) = (&self.arguments.table, quoting::text(path));
        let copy = format!("COPY {table} FROM STDIN WITH (file {name}{options}{more_options})");
        let sent =
            until_interrupted(self.client.canceller(), self.client.copy_in(&copy, path)).await;
        sent.map_err(|message| match message.contains("option \"file\" not recognized") {
            true => "this server is too old to read files; tidy=false makes a new table without it"
                .to_owned(),
            false => message,
        })
    }

    async fn propose(&mut self, path: &str) -> Result<Design, String> {
        self.send(path, ", propose").await?;
        let read = |notice: &String| {
            Design::from_json(&serde_json::from_str(notice.strip_prefix("NOTICE:")?).ok()?)
        };
        let design = self.client.notices().iter().find_map(read);
        design.ok_or_else(|| {
            "the server proposed no table; client_min_messages must let notices pass".to_owned()
        })
    }

    /// Prints the statements of a table, and runs them unless this is a preview. Returns whether they ran.
    async fn create(&mut self, design: &Design) -> Result<bool, String> {
        design.doubts.iter().for_each(|doubt| self.tell(format!("WARNING:  {doubt}")));
        let statements = create_statements(design, &self.arguments.table);
        print_line(format_args!("-- {}\n{statements}", design.reason));
        if !self.arguments.is_preview {
            self.client.run(&statements).await?;
        }
        Ok(!self.arguments.is_preview)
    }

    /// Reports the first load of a new table, and drops the table if that failed.
    async fn settle(&mut self, loaded: Result<u64, String>) -> Result<(), String> {
        self.tell_notices();
        let table = &self.arguments.table;
        match loaded {
            Ok(rows) => {
                self.print_count(rows, &self.arguments.paths[0]);
                Ok(())
            }
            // In a transaction, ROLLBACK decides what becomes of the table.
            Err(message) if self.client.is_in_transaction() => Err(message),
            Err(message) => Err(match self.client.run(&format!("DROP TABLE {table}")).await {
                Ok(_) => format!("{message}\nThe table {table} was dropped again."),
                Err(error) => format!("{message}\nThe table {table} could not be dropped: {error}"),
            }),
        }
    }

    /// Loads files into a table that may have their rows already. Returns whether they replaced any.
    async fn add(&mut self, paths: &[String], has_key: bool) -> Result<bool, String> {
        let replaces = has_key && !paths.is_empty();
        let (before, mut total) = (if replaces { self.count().await } else { None }, 0);
        for path in paths {
            let loaded = self.send(path, "").await;
            self.tell_notices();
            let rows = loaded?;
            self.print_count(rows, path);
            total += rows;
        }
        let added = match before {
            Some(before) => self.count().await.map(|after| after.saturating_sub(before)),
            None => None,
        };
        let subject = match added {
            Some(added) if added < total => format!("{} of the rows", total - added),
            None if replaces => "rows may have".to_owned(),
            _ => return Ok(false),
        };
        self.tell(format!(
            "WARNING:  {subject} replaced one with the same time and tags; if they are of another device, use the option file_tag"
        ));
        Ok(true)
    }

    async fn count(&mut self) -> Option<u64> {
        let query = format!("SELECT count(*) FROM {}", self.arguments.table);
        // Without the privilege, the query would end a transaction.
        let check = format!(
            "SELECT 1 WHERE has_table_privilege({}, 'SELECT')",
            quoting::text(&self.arguments.table)
        );
        self.client.rows(&check).await.ok()?.first()?;
        self.tell_notices();
        let rows = until_interrupted(self.client.canceller(), self.client.rows(&query)).await;
        // They are about a query that the user has not asked.
        self.client.notices();
        rows.ok()?.first()?.first()?.as_ref()?.parse().ok()
    }

    fn print_count(&self, rows: u64, path: &str) {
        match self.arguments.paths.len() {
            1 => print_line(format_args!("COPY {rows}")),
            _ => print_line(format_args!("COPY {rows} from {path}")),
        }
    }

    fn tell_notices(&mut self) {
        self.client.notices().into_iter().for_each(|notice| self.tell(notice));
    }

    fn tell(&mut self, notice: String) {
        if !self.printed.contains(&notice) {
            print_error(&notice);
            self.printed.push(notice);
        }
    }
}

fn confirm(question: &str) -> bool {
    let answer =
        tokio::task::block_in_place(|| rustyline::DefaultEditor::new()?.readline(question));
    answer.is_ok_and(|answer| answer.trim_start().starts_with(['y', 'Y']))
}

fn create_statements(design: &Design, table: &str) -> String {
    let mut lines: Vec<String> = design
        .stored()
        .map(|column| format!("{} {}", quoting::name(&column.name), column.sql_type))
        .collect();
    if design.has_key {
        let key = design.with_role(Role::Tag).map(|tag| tag.name.as_str()).chain(["time"]);
        lines.push(format!(
            "PRIMARY KEY ({})",
            key.map(quoting::name).collect::<Vec<_>>().join(", ")
        ));
    }
    let mut text =
        format!("CREATE TABLE {table} (\n  {}\n) USING {};", lines.join(",\n  "), design.storage());
    text.extend(design.stored().filter_map(|column| {
        let (name, comment) =
            (quoting::name(&column.name), quoting::text(column.comment.as_ref()?));
        Some(format!("\nCOMMENT ON COLUMN {table}.{name} IS {comment};"))
    }));
    text
}
