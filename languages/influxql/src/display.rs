//! Writes statements as InfluxDB does. The text parses to the same statement, except that passwords are hidden.

use std::fmt::{self, Display, Formatter};

use crate::expression::{Call, DataType, Expr, Variable, Wildcard};
use crate::scanner::{is_word_char, keyword};
use crate::statement::{
    ContinuousQuery, Counted, Field, Fill, KeyFilter, Measurement, Order, PolicyOptions, Privilege,
    Select, Show, Source, Statement, Subscription,
};
use crate::time::{format_duration, format_go_duration, format_wide_time};
use crate::value::Value;

/// Returns a name as an identifier, in double quotes if it needs them.
#[must_use]
pub fn quote_identifier(name: &str) -> String {
    let is_bare = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(is_word_char)
        && keyword(name).is_none();
    if is_bare { name.to_owned() } else { quoted(name, '"') }
}

/// Returns a text as a string literal.
#[must_use]
pub fn quote_string(text: &str) -> String {
    quoted(text, '\'')
}

fn quoted(text: &str, quote: char) -> String {
    let text = text.replace('\\', r"\\").replace('\n', r"\n").replace(quote, &format!("\\{quote}"));
    format!("{quote}{text}{quote}")
}

struct Name<'a>(&'a str);

impl Display for Name<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&quote_identifier(self.0))
    }
}

/// Writes `prefix` and the items with commas between them; nothing if there are none.
fn list<T: Display>(
    f: &mut Formatter<'_>,
    prefix: &str,
    items: impl IntoIterator<Item = T>,
) -> fmt::Result {
    for (index, item) in items.into_iter().enumerate() {
        write!(f, "{}{item}", if index == 0 { prefix } else { ", " })?;
    }
    Ok(())
}

fn name_if_any(f: &mut Formatter<'_>, prefix: &str, name: &str) -> fmt::Result {
    list(f, prefix, (!name.is_empty()).then_some(Name(name)))
}

fn limits(f: &mut Formatter<'_>, counts: [usize; 4]) -> fmt::Result {
    let mut clauses = [" LIMIT ", " OFFSET ", " SLIMIT ", " SOFFSET "].into_iter().zip(counts);
    clauses.try_for_each(|(prefix, count)| list(f, prefix, (count > 0).then_some(count)))
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(variable) => variable.fmt(f),
            Self::Call(call) => call.fmt(f),
            Self::Binary(left, operator, right) => match **right {
                // `a / -b` is `a / (-1 * b)` without a node for the parentheses.
                Self::Binary(_, inner, _) if operator.precedence() == 5 && !inner.is_logical() => {
                    write!(f, "{left} {} ({right})", operator.symbol())
                }
                _ => write!(f, "{left} {} {right}", operator.symbol()),
            },
            Self::Paren(inner) => write!(f, "({inner})"),
            Self::Distinct(name) => write!(f, "DISTINCT {}", Name(name)),
            Self::Wildcard(Wildcard::All) => f.write_str("*"),
            Self::Wildcard(Wildcard::Fields) => f.write_str("*::field"),
            Self::Wildcard(Wildcard::Tags) => f.write_str("*::tag"),
            Self::Regex(pattern) => pattern.fmt(f),
            Self::Float(value) => {
                // InfluxDB rounds to three decimals, which would change stored queries.
                let short = format!("{value:.3}");
                if short.parse() == Ok(*value) { f.write_str(&short) } else { value.fmt(f) }
            }
            Self::Integer(value) => value.fmt(f),
            Self::Unsigned(value) => value.fmt(f),
            Self::Boolean(value) => value.fmt(f),
            Self::String(text) => f.write_str(&quote_string(text)),
            Self::Duration(duration) => f.write_str(&format_duration(*duration)),
            Self::Time(time) => write!(f, "'{}'", format_wide_time(*time, 0)),
        }
    }
}

impl Display for Variable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Name(&self.name).fmt(f)?;
        list(f, "::", (self.data_type != DataType::Unknown).then_some(self.data_type.name()))
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            "distinct" => f.write_str("distinct(")?,
            name => write!(f, "{}(", Name(name))?,
        }
        list(f, "", &self.arguments)?;
        f.write_str(")")
    }
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.expr.fmt(f)?;
        name_if_any(f, " AS ", &self.alias)
    }
}

impl Display for Measurement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.database.is_empty() {
            write!(f, "{}.", Name(&self.database))?;
        }
        name_if_any(f, "", &self.policy)?;
        if !self.database.is_empty() || !self.policy.is_empty() {
            f.write_str(".")?;
        }
        name_if_any(f, "", &self.name)?;
        list(f, "", &self.pattern)
    }
}

impl Display for Source {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Measurement(measurement) => measurement.fmt(f),
            Self::Subquery(select) => write!(f, "({select})"),
        }
    }
}

impl Display for Order {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.names_time { "time " } else { "" })?;
        f.write_str(if self.ascending { "ASC" } else { "DESC" })
    }
}

impl Display for Select {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        list(f, "SELECT ", &self.fields)?;
        if let Some(target) = &self.target {
            write!(
                f,
                " INTO {target}{}",
                if target.name.is_empty() { ":MEASUREMENT" } else { "" }
            )?;
        }
        list(f, " FROM ", &self.sources)?;
        list(f, " WHERE ", &self.condition)?;
        list(f, " GROUP BY ", &self.dimensions)?;
        match &self.fill {
            Fill::Null => {}
            Fill::None => f.write_str(" fill(none)")?,
            Fill::Previous => f.write_str(" fill(previous)")?,
            Fill::Linear => f.write_str(" fill(linear)")?,
            Fill::Number(Value::Integer(value)) => write!(f, " fill({value})")?,
            Fill::Number(value) => write!(f, " fill({})", value.as_float().unwrap_or_default())?,
        }
        list(f, " ORDER BY ", self.order)?;
        limits(f, [self.limit, self.offset, self.series_limit, self.series_offset])?;
        list(f, " ", self.zone.as_ref().map(|zone| format!("TZ({})", quote_string(zone.name()))))
    }
}

impl Display for KeyFilter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Equal(key) => write!(f, "= {}", Name(key)),
            Self::NotEqual(key) => write!(f, "!= {}", Name(key)),
            Self::Matches(pattern) => write!(f, "=~ {pattern}"),
            Self::NotMatches(pattern) => write!(f, "!~ {pattern}"),
            Self::In(keys) => {
                list(f, "IN (", keys.iter().map(|key| Name(key)))?;
                f.write_str(")")
            }
        }
    }
}

impl Display for Privilege {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::All => "ALL PRIVILEGES",
        })
    }
}

impl Display for Subscription {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} ON {}.{}", Name(&self.name), Name(&self.database), Name(&self.policy))
    }
}

impl Display for ContinuousQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CREATE CONTINUOUS QUERY {} ON {}", Name(&self.name), Name(&self.database))?;
        if self.resample_every > 0 || self.resample_for > 0 {
            f.write_str(" RESAMPLE")?;
        }
        for (prefix, duration) in [(" EVERY ", self.resample_every), (" FOR ", self.resample_for)] {
            list(f, prefix, (duration > 0).then(|| format_duration(duration)))?;
        }
        write!(f, " BEGIN {} END", self.select)
    }
}

fn show(f: &mut Formatter<'_>, subject: &str, show: &Show) -> fmt::Result {
    write!(f, "SHOW {subject}")?;
    name_if_any(f, " ON ", &show.database)?;
    let prefix = match show.sources.first() {
        _ if subject != "MEASUREMENTS" => " FROM ",
        Some(Measurement { pattern: Some(_), .. }) => " WITH MEASUREMENT =~ ",
        _ => " WITH MEASUREMENT = ",
    };
    list(f, prefix, &show.sources)?;
    list(f, " WITH KEY ", &show.keys)?;
    list(f, " WHERE ", &show.condition)?;
    list(f, " GROUP BY ", &show.dimensions)?;
    list(f, " ORDER BY ", show.order)?;
    limits(f, [show.limit, show.offset, show.series_limit, show.series_offset])
}

fn options(f: &mut Formatter<'_>, policy: &PolicyOptions, text: fn(i64) -> String) -> fmt::Result {
    list(f, " DURATION ", policy.duration.map(text))?;
    list(f, " REPLICATION ", policy.replication)?;
    list(f, " SHARD DURATION ", policy.shard_duration.map(text))?;
    f.write_str(if policy.default { " DEFAULT" } else { "" })
}

impl Statement {
    fn fmt_show(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let module = |name: &str| (!name.is_empty()).then(|| quote_string(name));
        match self {
            Self::ShowContinuousQueries => f.write_str("SHOW CONTINUOUS QUERIES"),
            Self::ShowDatabases => f.write_str("SHOW DATABASES"),
            Self::ShowQueries => f.write_str("SHOW QUERIES"),
            Self::ShowShardGroups => f.write_str("SHOW SHARD GROUPS"),
            Self::ShowShards => f.write_str("SHOW SHARDS"),
            Self::ShowSubscriptions => f.write_str("SHOW SUBSCRIPTIONS"),
            Self::ShowUsers => f.write_str("SHOW USERS"),
            Self::ShowGrants { user } => write!(f, "SHOW GRANTS FOR {}", Name(user)),
            Self::ShowDiagnostics { module: name } => {
                f.write_str("SHOW DIAGNOSTICS")?;
                list(f, " FOR ", module(name))
            }
            Self::ShowStats { module: name } => {
                f.write_str("SHOW STATS")?;
                list(f, " FOR ", module(name))
            }
            Self::ShowRetentionPolicies { database } => {
                f.write_str("SHOW RETENTION POLICIES")?;
                name_if_any(f, " ON ", database)
            }
            Self::ShowMeasurements(clauses) => show(f, "MEASUREMENTS", clauses),
            Self::ShowSeries(clauses) => show(f, "SERIES", clauses),
            Self::ShowFieldKeys(clauses) => show(f, "FIELD KEYS", clauses),
            Self::ShowTagKeys(clauses) => show(f, "TAG KEYS", clauses),
            Self::ShowTagValues(clauses) => show(f, "TAG VALUES", clauses),
            Self::ShowCardinality { counted, exact, show: clauses } => {
                let counted = match counted {
                    Counted::Series => "SERIES",
                    Counted::Measurements => "MEASUREMENT",
                    Counted::TagKeys => "TAG KEY",
                    Counted::TagValues => "TAG VALUES",
                    Counted::FieldKeys => "FIELD KEY",
                };
                let exact = if *exact { " EXACT" } else { "" };
                show(f, &format!("{counted}{exact} CARDINALITY"), clauses)
            }
            _ => Ok(()),
        }
    }

    fn fmt_access(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateUser { name, admin, .. } => {
                let admin = if *admin { " WITH ALL PRIVILEGES" } else { "" };
                write!(f, "CREATE USER {} WITH PASSWORD [REDACTED]{admin}", Name(name))
            }
            Self::DropUser { name } => write!(f, "DROP USER {}", Name(name)),
            Self::SetPassword { name, .. } => {
                write!(f, "SET PASSWORD FOR {} = [REDACTED]", Name(name))
            }
            Self::Grant { privilege, database, user } => {
                write!(f, "GRANT {privilege}")?;
                list(f, " ON ", database.as_deref().map(Name))?;
                write!(f, " TO {}", Name(user))
            }
            Self::Revoke { privilege, database, user } => {
                write!(f, "REVOKE {privilege}")?;
                list(f, " ON ", database.as_deref().map(Name))?;
                write!(f, " FROM {}", Name(user))
            }
            _ => self.fmt_show(f),
        }
    }
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Select(select) => select.fmt(f),
            Self::Explain { select, analyze: false } => write!(f, "EXPLAIN {select}"),
            Self::Explain { select, analyze: true } => write!(f, "EXPLAIN ANALYZE {select}"),
            Self::Delete { sources, condition } | Self::DropSeries { sources, condition } => {
                let is_delete = matches!(self, Self::Delete { .. });
                f.write_str(if is_delete { "DELETE" } else { "DROP SERIES" })?;
                list(f, " FROM ", sources)?;
                list(f, " WHERE ", condition)
            }
            Self::DropMeasurement { name } => write!(f, "DROP MEASUREMENT {}", Name(name)),
            Self::DropShard { id } => write!(f, "DROP SHARD {id}"),
            Self::CreateDatabase { name, policy: None } => {
                write!(f, "CREATE DATABASE {}", Name(name))
            }
            Self::CreateDatabase { name, policy: Some(policy) } => {
                write!(f, "CREATE DATABASE {} WITH", Name(name))?;
                options(f, policy, format_go_duration)?;
                name_if_any(f, " NAME ", &policy.name)
            }
            Self::DropDatabase { name } => write!(f, "DROP DATABASE {}", Name(name)),
            Self::CreateRetentionPolicy { database, policy } => {
                write!(f, "CREATE RETENTION POLICY {} ON {}", Name(&policy.name), Name(database))?;
                options(f, policy, format_duration)
            }
            Self::AlterRetentionPolicy { database, policy } => {
                write!(f, "ALTER RETENTION POLICY {} ON {}", Name(&policy.name), Name(database))?;
                options(f, policy, format_duration)
            }
            Self::DropRetentionPolicy { database, name } => {
                write!(f, "DROP RETENTION POLICY {} ON {}", Name(name), Name(database))
            }
            Self::CreateContinuousQuery(query) => query.fmt(f),
            Self::DropContinuousQuery { database, name } => {
                write!(f, "DROP CONTINUOUS QUERY {} ON {}", Name(name), Name(database))
            }
            Self::CreateSubscription { subscription, mode, destinations } => {
                write!(f, "CREATE SUBSCRIPTION {subscription} DESTINATIONS {mode}")?;
                list(f, " ", destinations.iter().map(|address| quote_string(address)))
            }
            Self::DropSubscription(subscription) => write!(f, "DROP SUBSCRIPTION {subscription}"),
            Self::KillQuery { id, host } => {
                write!(f, "KILL QUERY {id}")?;
                name_if_any(f, " ON ", host)
            }
            _ => self.fmt_access(f),
        }
    }
}
