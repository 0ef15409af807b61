//! Parses the SHOW statements.

use super::Parser;
use crate::error::Result;
use crate::scanner::Kind;
use crate::statement::{Counted, KeyFilter, Show, Statement};

const SUBJECTS: [&str; 16] = [
    "CONTINUOUS",
    "DATABASES",
    "DIAGNOSTICS",
    "FIELD",
    "GRANTS",
    "MEASUREMENT",
    "MEASUREMENTS",
    "QUERIES",
    "RETENTION",
    "SERIES",
    "SHARD",
    "SHARDS",
    "STATS",
    "SUBSCRIPTIONS",
    "TAG",
    "USERS",
];

impl Parser<'_> {
    pub(super) fn show(&mut self) -> Result<Statement> {
        Ok(match self.one_of(&SUBJECTS)? {
            "CONTINUOUS" => self.expect(&["QUERIES"]).map(|()| Statement::ShowContinuousQueries)?,
            "DATABASES" => Statement::ShowDatabases,
            "DIAGNOSTICS" => Statement::ShowDiagnostics { module: self.module()? },
            "FIELD" if self.one_of(&["KEY", "KEYS"])? == "KEY" => {
                self.cardinality(Counted::FieldKeys)?
            }
            "FIELD" => Statement::ShowFieldKeys(self.clauses(&["FROM", "ORDER"])?),
            "GRANTS" => {
                self.expect(&["FOR"])?;
                Statement::ShowGrants { user: self.identifier()? }
            }
            "MEASUREMENT" => self.cardinality(Counted::Measurements)?,
            "MEASUREMENTS" => {
                Statement::ShowMeasurements(self.clauses(&["MEASUREMENT", "WHERE", "ORDER"])?)
            }
            "QUERIES" => Statement::ShowQueries,
            "RETENTION" => {
                self.expect(&["POLICIES"])?;
                Statement::ShowRetentionPolicies { database: self.name_after("ON")? }
            }
            "SERIES" if self.cardinality_follows() => self.cardinality(Counted::Series)?,
            "SERIES" => Statement::ShowSeries(self.clauses(&["FROM", "WHERE", "ORDER"])?),
            "SHARD" => self.expect(&["GROUPS"]).map(|()| Statement::ShowShardGroups)?,
            "SHARDS" => Statement::ShowShards,
            "STATS" => Statement::ShowStats { module: self.module()? },
            "SUBSCRIPTIONS" => Statement::ShowSubscriptions,
            "TAG" => match self.one_of(&["KEY", "KEYS", "VALUES"])? {
                "KEY" => self.cardinality(Counted::TagKeys)?,
                "KEYS" => {
                    Statement::ShowTagKeys(self.clauses(&["FROM", "WHERE", "ORDER", "SLIMIT"])?)
                }
                _ if self.cardinality_follows() => self.cardinality(Counted::TagValues)?,
                _ => Statement::ShowTagValues(self.clauses(&["FROM", "KEY", "WHERE", "ORDER"])?),
            },
            _ => Statement::ShowUsers,
        })
    }

    fn module(&mut self) -> Result<String> {
        Ok(self.after("FOR", Self::string)?.unwrap_or_default())
    }

    fn cardinality_follows(&mut self) -> bool {
        matches!(self.peek().kind, Kind::Word("EXACT" | "CARDINALITY"))
    }

    fn cardinality(&mut self, counted: Counted) -> Result<Statement> {
        let exact = self.one_of(&["EXACT", "CARDINALITY"])? == "EXACT";
        if exact {
            self.expect(&["CARDINALITY"])?;
        }
        let show = match counted {
            Counted::TagValues => self.clauses(&["FROM", "KEY", "WHERE", "GROUP"])?,
            _ => self.clauses(&["FROM", "WHERE", "GROUP"])?,
        };
        Ok(Statement::ShowCardinality { counted, exact, show })
    }

    /// Parses ON, LIMIT, OFFSET and the other clauses that the statement has.
    fn clauses(&mut self, allowed: &[&str]) -> Result<Box<Show>> {
        let has = |clause| allowed.contains(&clause);
        let mut show = Show { database: self.name_after("ON")?, ..Show::default() };
        if has("FROM") && self.accept("FROM") {
            show.sources = self.separated(Self::measurement)?;
        }
        if has("MEASUREMENT") && self.accept("WITH") {
            self.expect(&["MEASUREMENT"])?;
            self.one_of(&["=", "=~"])?;
            show.sources = vec![self.measurement()?];
        }
        if has("KEY") {
            show.keys = Some(self.key_filter()?);
        }
        if has("WHERE") {
            show.condition = self.condition()?;
        }
        if has("GROUP") {
            show.dimensions = self.dimensions()?;
        }
        if has("ORDER") {
            show.order = self.order()?;
        }
        show.limit = self.count_after("LIMIT")?;
        show.offset = self.count_after("OFFSET")?;
        if has("SLIMIT") {
            show.series_limit = self.count_after("SLIMIT")?;
            show.series_offset = self.count_after("SOFFSET")?;
        }
        Ok(Box::new(show))
    }

    fn key_filter(&mut self) -> Result<KeyFilter> {
        self.expect(&["WITH", "KEY"])?;
        let token = self.next();
        match token.kind {
            Kind::Word("IN") => {
                self.expect(&["("])?;
                let keys = self.separated(Self::identifier)?;
                self.expect(&[")"]).map(|()| KeyFilter::In(keys))
            }
            Kind::Word("=") => self.identifier().map(KeyFilter::Equal),
            Kind::Word("!=") => self.identifier().map(KeyFilter::NotEqual),
            Kind::Word("=~") => self.required_pattern().map(KeyFilter::Matches),
            Kind::Word("!~") => self.required_pattern().map(KeyFilter::NotMatches),
            _ => self.unexpected(&token, "IN, =, =~"),
        }
    }
}
