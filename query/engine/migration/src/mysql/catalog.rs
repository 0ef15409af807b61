//! Plans the copy of a MySQL database from its `information_schema`.

use std::collections::BTreeMap;

use values::error::Result;
use values::quoting::{name, text};

use crate::mysql::{Client, columns};
use crate::options::Options;
use crate::plan::{Column, Plan, Step, Table, name_list};

const TABLES: &str = "SELECT table_name, table_type, engine, table_comment
    FROM information_schema.tables WHERE table_schema = DATABASE()
    UNION ALL SELECT routine_name, routine_type, '', '' FROM information_schema.routines WHERE routine_schema = DATABASE()
    UNION ALL SELECT event_name, 'EVENT', '', '' FROM information_schema.events WHERE event_schema = DATABASE()";
/// MariaDB quotes the strings of defaults, and MySQL does not.
const COLUMNS: &str = "SELECT table_name, column_name, column_type, is_nullable,
      IF(VERSION() LIKE '%MariaDB%' OR extra LIKE '%DEFAULT_GENERATED%' OR data_type = 'bit'
        OR column_default LIKE 'CURRENT_TIMESTAMP%', column_default,
        CONCAT('''', REPLACE(column_default, '''', ''''''), '''')),
      LOWER(extra), column_comment
    FROM information_schema.columns WHERE table_schema = DATABASE() ORDER BY ordinal_position";
const INDEXES: &str = "SELECT table_name, index_name, column_name, non_unique, index_type, sub_part
    FROM information_schema.statistics WHERE table_schema = DATABASE()
    ORDER BY HEX(table_name), index_name, seq_in_index";
const FOREIGN_KEYS: &str =
    "SELECT table_name, constraint_name, column_name, referenced_column_name,
      IF(referenced_table_schema = DATABASE(), referenced_table_name, '')
    FROM information_schema.key_column_usage
    WHERE table_schema = DATABASE() AND referenced_table_name IS NOT NULL
    ORDER BY HEX(table_name), constraint_name, ordinal_position";
const TRIGGERS: &str = "SELECT event_object_table, trigger_name
    FROM information_schema.triggers WHERE trigger_schema = DATABASE()";

type Tables = BTreeMap<String, Table>;

pub(crate) async fn read(client: &mut Client, database: &str, options: &Options) -> Result<Plan> {
    let (mut plan, mut tables) = (Plan::default(), Tables::new());
    for [own, kind, engine, comment] in client.rows(TABLES).await? {
        if !options.selects(database, &own) {
            continue;
        }
        if !["BASE TABLE", "SYSTEM VERSIONED"].contains(&kind.as_str()) {
            plan.notices.push(format!("{} {} is left out", kind.to_lowercase(), name(&own)));
            continue;
        }
        let mut table = Table {
            schema: database.to_owned(),
            name: own.clone(),
            origin: format!("{database}.{own}"),
            series: options.series_of(&own),
            ..Table::default()
        };
        if engine != "InnoDB" {
            table.notices.push(format!("its engine {engine} may not keep to the snapshot"));
        }
        if kind != "BASE TABLE" {
            table.notices.push("its history is left out".to_owned());
        }
        table.comment(None, &comment);
        tables.insert(own, table);
    }
    // A user who may only read sees checks and the actions of foreign keys nowhere else.
    let mut definitions = BTreeMap::new();
    for (own, table) in &mut tables {
        let [_, definition] = client
            .rows(&format!("SHOW CREATE TABLE {}", name(own)))
            .await?
            .pop()
            .unwrap_or_default();
        let checks = definition.lines().filter_map(|line| line.split_once(" CHECK ("));
        table.notices.extend(
            checks.map(|(_, check)| format!("CHECK ({} is left out", check.trim_end_matches(','))),
        );
        definitions.insert(own.clone(), definition);
    }
    for [own, column @ ..] in client.rows::<7>(COLUMNS).await? {
        let Some(table) = tables.get_mut(&own) else { continue };
        let [column_name, _, _, _, extra, _] = &column;
        if extra.contains("auto_increment") {
            plan.sequences.push(add_sequence(table, column_name, &definitions[&own]));
        }
        add_column(table, column, options);
    }
    add_indexes(&mut tables, &client.rows(INDEXES).await?);
    add_foreign_keys(&mut tables, &client.rows(FOREIGN_KEYS).await?, &definitions);
    for [own, trigger] in client.rows(TRIGGERS).await? {
        if let Some(table) = tables.get_mut(&own) {
            table.notices.push(format!("trigger {} is left out", name(&trigger)));
        }
    }
    for (own, mut table) in tables {
        table.query += &format!(" FROM {}", name(&own));
        plan.tables.push(table);
    }
    Ok(plan)
}

fn add_column(table: &mut Table, column: [String; 6], options: &Options) {
    let [column, declared, is_nullable, default, extra, comment] = column;
    let mut mapping = columns::map(&column, &declared);
    if options.wants_text(&table.name, &column) {
        (mapping.type_sql, mapping.is_changed) = ("text".to_owned(), true);
    }
    if mapping.is_changed {
        table.note_type(&column, &declared, &mapping.type_sql);
    }
    let quoted = name(&column);
    match columns::default(&default, &mapping.type_sql) {
        Some(default) => table.steps.push(table.default_of(&column, &default)),
        None if default.is_empty() || default == "NULL" => {}
        None => table.notices.push(format!("the default of {quoted} is left out: {default}")),
    }
    if extra.contains(" generated") {
        table.notices.push(format!("column {quoted} keeps its values, but is not generated"));
    }
    if extra.contains("on update") {
        table.notices.push(format!("ON UPDATE of {quoted} is left out"));
    }
    table.comment(Some(&column), &comment);
    table
        .query
        .extend([if table.columns.is_empty() { "SELECT " } else { ", " }, &mapping.expression]);
    table.columns.push(Column {
        name: column,
        type_sql: mapping.type_sql,
        is_required: is_nullable == "NO",
        has_default: !default.is_empty(),
        is_generated: false,
        generation: String::new(),
    });
}

fn add_sequence(table: &mut Table, column: &str, definition: &str) -> Step {
    let options = definition.lines().find(|line| line.starts_with(')')).unwrap_or_default();
    let next = options
        .split(' ')
        .find_map(|option| option.strip_prefix("AUTO_INCREMENT=")?.parse::<u64>().ok());
    let sequence = format!("{}_{column}_seq", table.name);
    let quoted = name(&sequence);
    table.final_steps.push(table.default_of(column, &format!("nextval({})", text(&quoted))));
    table.own_sequence(column, &sequence);
    let restart = format!("ALTER SEQUENCE {quoted} RESTART WITH {}", next.unwrap_or(1));
    Step::creating("sequence", &sequence, vec![format!("CREATE SEQUENCE {quoted}"), restart])
}

fn add_indexes(tables: &mut Tables, rows: &[[String; 6]]) {
    for parts in rows.chunk_by(|one, next| one[..2] == next[..2]) {
        let [own, index, _, non_unique, method, _] = &parts[0];
        let Some(table) = tables.get_mut(own) else { continue };
        let columns: Vec<_> = parts.iter().map(|[_, _, column, ..]| column.clone()).collect();
        let exists = |column: &String| table.columns.iter().any(|one| one.name == *column);
        if !["BTREE", "HASH"].contains(&method.as_str()) || !columns.iter().all(exists) {
            table.notices.push(format!("index {} is left out", name(index)));
            continue;
        }
        if parts.iter().any(|[.., prefix]| !prefix.is_empty()) {
            table
                .notices
                .push(format!("index {} covers whole values instead of prefixes", name(index)));
        }
        if index == "PRIMARY" {
            table.key = columns;
            continue;
        }
        // In MySQL the name of an index is unique only within its table.
        let kind = if non_unique == "0" { "UNIQUE INDEX" } else { "INDEX" };
        table.steps.push(table.index(
            kind,
            &format!("{own}_{index}_idx"),
            &format!("({})", name_list(&columns)),
        ));
    }
}

fn add_foreign_keys(
    tables: &mut Tables,
    rows: &[[String; 5]],
    definitions: &BTreeMap<String, String>,
) {
    for parts in rows.chunk_by(|one, next| one[..2] == next[..2]) {
        let [own, constraint, _, _, parent] = &parts[0];
        let Some(table) = tables.get_mut(own) else { continue };
        if !definitions.contains_key(parent) {
            table.notices.push(format!(
                "constraint {} is left out: its parent is not copied",
                name(constraint)
            ));
            continue;
        }
        let (columns, referenced): (Vec<_>, Vec<_>) = parts
            .iter()
            .map(|[_, _, column, referenced, _]| (column.clone(), referenced.clone()))
            .unzip();
        let start = format!("CONSTRAINT {} FOREIGN KEY", name(constraint));
        let line = definitions[own].lines().find(|line| line.trim_start().starts_with(&start));
        let actions =
            line.and_then(|line| line.rsplit(')').next()).unwrap_or_default().trim_end_matches(',');
        let definition = format!(
            "FOREIGN KEY ({}) REFERENCES {} ({}){actions}",
            name_list(&columns),
            name(parent),
            name_list(&referenced)
        );
        table.final_steps.push(table.constraint(constraint, &definition));
    }
}
