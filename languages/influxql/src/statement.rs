//! The syntax tree of all statements. Durations are nanoseconds; a name that is left out is empty.

use go_regex::Pattern;

use crate::error::{Result, invalid};
use crate::expression::Expr;
use crate::time::Zone;
use crate::value::Value;

/// A statement of InfluxQL 1.x.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// `SELECT`.
    Select(Box<Select>),
    /// `EXPLAIN [ANALYZE] SELECT`.
    Explain { select: Box<Select>, analyze: bool },
    /// `DELETE [FROM …] [WHERE …]`.
    Delete { sources: Vec<Measurement>, condition: Option<Expr> },
    /// `DROP SERIES [FROM …] [WHERE …]`.
    DropSeries { sources: Vec<Measurement>, condition: Option<Expr> },
    /// `DROP MEASUREMENT`.
    DropMeasurement { name: String },
    /// `DROP SHARD`.
    DropShard { id: u64 },
    /// `CREATE DATABASE`; `policy` is what follows WITH.
    CreateDatabase { name: String, policy: Option<PolicyOptions> },
    /// `DROP DATABASE`.
    DropDatabase { name: String },
    /// `CREATE RETENTION POLICY`; duration and replication are always given.
    CreateRetentionPolicy { database: String, policy: PolicyOptions },
    /// `ALTER RETENTION POLICY`.
    AlterRetentionPolicy { database: String, policy: PolicyOptions },
    /// `DROP RETENTION POLICY`.
    DropRetentionPolicy { database: String, name: String },
    /// `CREATE CONTINUOUS QUERY`.
    CreateContinuousQuery(Box<ContinuousQuery>),
    /// `DROP CONTINUOUS QUERY`.
    DropContinuousQuery { database: String, name: String },
    /// `CREATE SUBSCRIPTION`; `mode` is `ALL` or `ANY`.
    CreateSubscription { subscription: Subscription, mode: &'static str, destinations: Vec<String> },
    /// `DROP SUBSCRIPTION`.
    DropSubscription(Subscription),
    /// `CREATE USER`.
    CreateUser { name: String, password: String, admin: bool },
    /// `DROP USER`.
    DropUser { name: String },
    /// `SET PASSWORD FOR`.
    SetPassword { name: String, password: String },
    /// `GRANT`; without a database it makes the user an administrator.
    Grant { privilege: Privilege, database: Option<String>, user: String },
    /// `REVOKE`; without a database it revokes an administrator's rights.
    Revoke { privilege: Privilege, database: Option<String>, user: String },
    /// `KILL QUERY id [ON host]`.
    KillQuery { id: u64, host: String },
    /// `SHOW CONTINUOUS QUERIES`.
    ShowContinuousQueries,
    /// `SHOW DATABASES`.
    ShowDatabases,
    /// `SHOW DIAGNOSTICS [FOR 'module']`.
    ShowDiagnostics { module: String },
    /// `SHOW STATS [FOR 'module']`.
    ShowStats { module: String },
    /// `SHOW GRANTS FOR`.
    ShowGrants { user: String },
    /// `SHOW QUERIES`.
    ShowQueries,
    /// `SHOW RETENTION POLICIES [ON database]`.
    ShowRetentionPolicies { database: String },
    /// `SHOW SHARD GROUPS`.
    ShowShardGroups,
    /// `SHOW SHARDS`.
    ShowShards,
    /// `SHOW SUBSCRIPTIONS`.
    ShowSubscriptions,
    /// `SHOW USERS`.
    ShowUsers,
    /// `SHOW MEASUREMENTS`; `WITH MEASUREMENT` is its only source.
    ShowMeasurements(Box<Show>),
    /// `SHOW SERIES`.
    ShowSeries(Box<Show>),
    /// `SHOW FIELD KEYS`.
    ShowFieldKeys(Box<Show>),
    /// `SHOW TAG KEYS`.
    ShowTagKeys(Box<Show>),
    /// `SHOW TAG VALUES`; it always has `keys`.
    ShowTagValues(Box<Show>),
    /// `SHOW … [EXACT] CARDINALITY`.
    ShowCardinality { counted: Counted, exact: bool, show: Box<Show> },
}

/// A SELECT statement or a subquery. Limits and offsets of 0 mean none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Select {
    /// What follows SELECT.
    pub fields: Vec<Field>,
    /// `INTO`; an empty name stands for `:MEASUREMENT`.
    pub target: Option<Measurement>,
    /// `FROM`.
    pub sources: Vec<Source>,
    /// `WHERE`.
    pub condition: Option<Expr>,
    /// `GROUP BY`.
    pub dimensions: Vec<Expr>,
    /// `fill()`.
    pub fill: Fill,
    /// `ORDER BY`.
    pub order: Option<Order>,
    /// `LIMIT`.
    pub limit: usize,
    /// `OFFSET`.
    pub offset: usize,
    /// `SLIMIT`.
    pub series_limit: usize,
    /// `SOFFSET`.
    pub series_offset: usize,
    /// `tz()`.
    pub zone: Option<Zone>,
}

/// One item of a SELECT list.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The expression.
    pub expr: Expr,
    /// The name after AS.
    pub alias: String,
}

/// One item of FROM.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// Measurements by name or pattern.
    Measurement(Measurement),
    /// A subquery.
    Subquery(Box<Select>),
}

/// `database.policy.name`, or `database.policy./pattern/`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Measurement {
    /// The database.
    pub database: String,
    /// The retention policy.
    pub policy: String,
    /// The name; empty if there is a pattern.
    pub name: String,
    /// The pattern that names match.
    pub pattern: Option<Pattern>,
}

/// What windows without points get.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Fill {
    /// Null.
    #[default]
    Null,
    /// They are left out.
    None,
    /// An integer or a float.
    Number(Value),
    /// The value of the window before.
    Previous,
    /// A value on the line between the neighbours.
    Linear,
}

/// `ORDER BY [time] ASC|DESC`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Order {
    /// Whether `time` was written.
    pub names_time: bool,
    /// Whether the oldest row comes first.
    pub ascending: bool,
}

/// The clauses of the SHOW statements that read the schema or the index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Show {
    /// `ON`.
    pub database: String,
    /// `FROM`.
    pub sources: Vec<Measurement>,
    /// `WITH KEY`.
    pub keys: Option<KeyFilter>,
    /// `WHERE`.
    pub condition: Option<Expr>,
    /// `GROUP BY`, of cardinalities.
    pub dimensions: Vec<Expr>,
    /// `ORDER BY`.
    pub order: Option<Order>,
    /// `LIMIT`; 0 means none.
    pub limit: usize,
    /// `OFFSET`.
    pub offset: usize,
    /// `SLIMIT`, of tag keys.
    pub series_limit: usize,
    /// `SOFFSET`, of tag keys.
    pub series_offset: usize,
}

/// What follows `WITH KEY`.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyFilter {
    /// `= key`.
    Equal(String),
    /// `!= key`.
    NotEqual(String),
    /// `IN (…)`.
    In(Vec<String>),
    /// `=~ /…/`.
    Matches(Pattern),
    /// `!~ /…/`.
    NotMatches(Pattern),
}

/// What a cardinality counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// `SERIES`.
    Series,
    /// `MEASUREMENT`.
    Measurements,
    /// `TAG KEY`.
    TagKeys,
    /// `TAG VALUES`.
    TagValues,
    /// `FIELD KEY`.
    FieldKeys,
}

/// A retention policy as far as a statement describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyOptions {
    /// The name.
    pub name: String,
    /// `DURATION`; 0 is INF.
    pub duration: Option<i64>,
    /// `REPLICATION`.
    pub replication: Option<u32>,
    /// `SHARD DURATION`.
    pub shard_duration: Option<i64>,
    /// `DEFAULT`.
    pub default: bool,
}

/// The definition of a continuous query.
#[derive(Clone, Debug, PartialEq)]
pub struct ContinuousQuery {
    /// The name.
    pub name: String,
    /// The database after ON.
    pub database: String,
    /// `RESAMPLE EVERY`, or 0.
    pub resample_every: i64,
    /// `RESAMPLE FOR`, or 0.
    pub resample_for: i64,
    /// The query, which has a target.
    pub select: Select,
}

/// `name ON database.policy`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// The name.
    pub name: String,
    /// The database.
    pub database: String,
    /// The retention policy.
    pub policy: String,
}

/// A right on a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privilege {
    /// `READ`.
    Read,
    /// `WRITE`.
    Write,
    /// `ALL [PRIVILEGES]`.
    All,
}

impl Select {
    /// Returns the measurements of FROM, those of subqueries too.
    #[must_use]
    pub fn measurements(&self) -> Vec<&Measurement> {
        let sources = self.sources.iter();
        sources
            .flat_map(|source| match source {
                Source::Measurement(measurement) => vec![measurement],
                Source::Subquery(select) => select.measurements(),
            })
            .collect()
    }

    /// Like [`Select::measurements`], to fill in databases and policies.
    pub fn measurements_mut(&mut self) -> Vec<&mut Measurement> {
        let sources = self.sources.iter_mut();
        sources
            .flat_map(|source| match source {
                Source::Measurement(measurement) => vec![measurement],
                Source::Subquery(select) => select.measurements_mut(),
            })
            .collect()
    }

    /// Returns whether no field calls a function.
    #[must_use]
    pub fn is_raw(&self) -> bool {
        !self.fields.iter().any(|field| field.expr.contains(|expr| matches!(expr, Expr::Call(_))))
    }

    /// Returns the interval of `GROUP BY time()`, or 0.
    pub fn interval(&self) -> Result<i64> {
        match self.time_arguments() {
            None => Ok(0),
            Some([Expr::Duration(interval)] | [Expr::Duration(interval), _]) => Ok(*interval),
            Some([_] | [_, _]) => invalid("time dimension must have duration argument"),
            Some(_) => invalid("time dimension expected 1 or 2 arguments"),
        }
    }

    /// Returns the arguments of `GROUP BY time()`.
    #[must_use]
    pub fn time_arguments(&self) -> Option<&[Expr]> {
        self.dimensions.iter().find_map(|dimension| match dimension {
            Expr::Call(call) if call.name == "time" => Some(call.arguments.as_slice()),
            _ => None,
        })
    }
}

impl Field {
    /// Returns the name of the field's column, before duplicates are numbered.
    #[must_use]
    pub fn name(&self) -> String {
        fn names<'a>(expr: &'a Expr, found: &mut Vec<&'a str>) {
            match expr {
                Expr::Variable(variable) => found.push(&variable.name),
                Expr::Call(call) => found.push(&call.name),
                Expr::Paren(inner) => names(inner, found),
                Expr::Binary(left, _, right) => {
                    names(left, found);
                    names(right, found);
                }
                _ => {}
            }
        }
        if !self.alias.is_empty() {
            return self.alias.clone();
        }
        let mut found = Vec::new();
        names(&self.expr, &mut found);
        found.join("_")
    }
}

impl Measurement {
    /// Returns whether this names the measurement, or its pattern matches it.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.pattern.as_ref().map_or(self.name == name, |pattern| pattern.is_match(name))
    }
}

impl KeyFilter {
    /// Returns whether a tag key passes.
    #[must_use]
    pub fn matches(&self, key: &str) -> bool {
        match self {
            Self::Equal(name) => name == key,
            Self::NotEqual(name) => name != key,
            Self::In(names) => names.iter().any(|name| name == key),
            Self::Matches(pattern) => pattern.is_match(key),
            Self::NotMatches(pattern) => !pattern.is_match(key),
        }
    }
}
