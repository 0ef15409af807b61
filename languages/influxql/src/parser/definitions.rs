//! Parses CREATE, ALTER, DROP, DELETE, GRANT and REVOKE.

use super::Parser;
use crate::error::{Result, invalid};
use crate::expression::Expr;
use crate::scanner::{Kind, Token};
use crate::statement::{
    ContinuousQuery, Measurement, PolicyOptions, Privilege, Statement, Subscription,
};
use crate::time::format_duration;

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Result<Statement> {
        match self.one_of(&["CONTINUOUS", "DATABASE", "USER", "RETENTION", "SUBSCRIPTION"])? {
            "CONTINUOUS" => self.continuous_query(),
            "DATABASE" => {
                let name = self.identifier()?;
                Ok(Statement::CreateDatabase {
                    name,
                    policy: self.after("WITH", Self::first_policy)?,
                })
            }
            "USER" => {
                let name = self.identifier()?;
                self.expect(&["WITH", "PASSWORD"])?;
                let password = self.string()?;
                let admin = self.after("WITH", |parser| parser.expect(&["ALL", "PRIVILEGES"]))?;
                Ok(Statement::CreateUser { name, password, admin: admin.is_some() })
            }
            "RETENTION" => {
                let (name, database) = self.name_on_database("POLICY")?;
                self.expect(&["DURATION"])?;
                let duration = Some(self.policy_duration()?);
                self.expect(&["REPLICATION"])?;
                let replication = Some(self.replication()?);
                let shard_duration = self.after("SHARD", Self::shard_duration)?;
                let default = self.accept("DEFAULT");
                let policy = PolicyOptions { name, duration, replication, shard_duration, default };
                Ok(Statement::CreateRetentionPolicy { database, policy })
            }
            _ => {
                let subscription = self.subscription()?;
                self.expect(&["DESTINATIONS"])?;
                let mode = self.one_of(&["ALL", "ANY"])?;
                let destinations = self.separated(Self::string)?;
                Ok(Statement::CreateSubscription { subscription, mode, destinations })
            }
        }
    }

    pub(super) fn drop(&mut self) -> Result<Statement> {
        let objects = [
            "CONTINUOUS",
            "DATABASE",
            "MEASUREMENT",
            "RETENTION",
            "SERIES",
            "SHARD",
            "SUBSCRIPTION",
            "USER",
        ];
        Ok(match self.one_of(&objects)? {
            "CONTINUOUS" => {
                let (name, database) = self.name_on_database("QUERY")?;
                Statement::DropContinuousQuery { database, name }
            }
            "DATABASE" => Statement::DropDatabase { name: self.identifier()? },
            "MEASUREMENT" => Statement::DropMeasurement { name: self.identifier()? },
            "RETENTION" => {
                let (name, database) = self.name_on_database("POLICY")?;
                Statement::DropRetentionPolicy { database, name }
            }
            "SERIES" => {
                let (sources, condition) = self.deleted()?;
                Statement::DropSeries { sources, condition }
            }
            "SHARD" => Statement::DropShard { id: self.id()? },
            "SUBSCRIPTION" => Statement::DropSubscription(self.subscription()?),
            _ => Statement::DropUser { name: self.identifier()? },
        })
    }

    /// Parses the clauses of DELETE and DROP SERIES, of which one at least must be there.
    pub(super) fn deleted(&mut self) -> Result<(Vec<Measurement>, Option<Expr>)> {
        let token = self.peek();
        if !matches!(token.kind, Kind::Word("FROM" | "WHERE")) {
            return self.unexpected(&token, "FROM, WHERE");
        }
        let sources = self.after("FROM", |parser| parser.separated(Self::measurement))?;
        let sources = sources.unwrap_or_default();
        if sources.iter().any(|source| !source.policy.is_empty()) {
            return self.fail_at(0, "retention policy not supported");
        }
        if sources.iter().any(|source| !source.database.is_empty()) {
            return self.fail_at(0, "database not supported");
        }
        Ok((sources, self.condition()?))
    }

    pub(super) fn alter_policy(&mut self) -> Result<Statement> {
        self.expect(&["RETENTION", "POLICY"])?;
        let name = if self.accept("DEFAULT") { "default".to_owned() } else { self.identifier()? };
        self.expect(&["ON"])?;
        let database = self.identifier()?;
        let mut policy = PolicyOptions { name, ..PolicyOptions::default() };
        let options = ["DURATION", "REPLICATION", "SHARD", "DEFAULT"];
        loop {
            let at = self.peek().at;
            let option = self.one_of(&options)?;
            let is_repeated = match option {
                "DURATION" => policy.duration.replace(self.policy_duration()?).is_some(),
                "REPLICATION" => policy.replication.replace(self.replication()?).is_some(),
                "SHARD" => policy.shard_duration.replace(self.shard_duration()?).is_some(),
                _ => std::mem::replace(&mut policy.default, true),
            };
            if is_repeated {
                return self.fail_at(at, format_args!("found duplicate {option} option"));
            }
            if !matches!(self.peek().kind, Kind::Word(word) if options.contains(&word)) {
                return Ok(Statement::AlterRetentionPolicy { database, policy });
            }
        }
    }

    /// Parses a privilege, its database if it has one, and `preposition`.
    pub(super) fn privilege(
        &mut self,
        preposition: &'static str,
    ) -> Result<(Privilege, Option<String>)> {
        let token = self.next();
        let privilege = match token.kind {
            Kind::Word("READ") => Privilege::Read,
            Kind::Word("WRITE") => Privilege::Write,
            Kind::Word("ALL") => Privilege::All,
            _ => return self.unexpected(&token, "READ, WRITE, ALL [PRIVILEGES]"),
        };
        if privilege != Privilege::All {
            self.expect(&["ON"])?;
        } else {
            self.accept("PRIVILEGES");
            if self.one_of(&["ON", preposition])? == preposition {
                return Ok((privilege, None));
            }
        }
        let database = self.identifier()?;
        self.expect(&[preposition]).map(|()| (privilege, Some(database)))
    }

    fn name_on_database(&mut self, word: &'static str) -> Result<(String, String)> {
        self.expect(&[word])?;
        let name = self.identifier()?;
        self.expect(&["ON"])?;
        Ok((name, self.identifier()?))
    }

    fn subscription(&mut self) -> Result<Subscription> {
        let name = self.identifier()?;
        self.expect(&["ON"])?;
        let database = self.identifier()?;
        self.expect(&["."])?;
        Ok(Subscription { name, database, policy: self.identifier()? })
    }

    /// Parses what follows `CREATE DATABASE name WITH`.
    fn first_policy(&mut self) -> Result<PolicyOptions> {
        let token = self.peek();
        if !matches!(token.kind, Kind::Word("DURATION" | "NAME" | "REPLICATION" | "SHARD")) {
            return self.unexpected(&token, "DURATION, NAME, REPLICATION, SHARD");
        }
        Ok(PolicyOptions {
            duration: self.after("DURATION", Self::policy_duration)?,
            replication: self.after("REPLICATION", Self::replication)?,
            shard_duration: self.after("SHARD", |parser| {
                parser.expect(&["DURATION"])?;
                parser.policy_duration()
            })?,
            name: self.name_after("NAME")?,
            default: false,
        })
    }

    fn policy_duration(&mut self) -> Result<i64> {
        if self.accept("INF") { Ok(0) } else { self.duration() }
    }

    fn shard_duration(&mut self) -> Result<i64> {
        self.expect(&["DURATION"])?;
        match self.peek() {
            Token { kind: Kind::Word("INF"), at, .. } => {
                self.fail_at(at, "invalid duration INF for shard duration")
            }
            _ => self.duration(),
        }
    }

    fn replication(&mut self) -> Result<u32> {
        let Token { text, at, .. } = self.token_of(Kind::Integer, "integer")?;
        match text.parse::<i32>() {
            Ok(count) if count > 0 => Ok(count.unsigned_abs()),
            _ => self
                .fail_at(at, format_args!("invalid value {text}: must be 1 <= n <= {}", i32::MAX)),
        }
    }

    fn continuous_query(&mut self) -> Result<Statement> {
        let (name, database) = self.name_on_database("QUERY")?;
        let (mut resample_every, mut resample_for) = (0, 0);
        if self.accept("RESAMPLE") {
            resample_every = self.after("EVERY", Self::duration)?.unwrap_or(0);
            resample_for = self.after("FOR", Self::duration)?.unwrap_or(0);
            if resample_every == 0 && resample_for == 0 {
                let token = self.next();
                return self.unexpected(&token, "EVERY, FOR");
            }
        }
        self.expect(&["BEGIN", "SELECT"])?;
        let fields = self.fields()?;
        self.expect(&["INTO"])?;
        let target = self.target()?;
        let select = self.select_from(fields, Some(target))?;
        let token = self.peek();
        let interval = match select.interval() {
            interval if select.is_raw() => interval?,
            Ok(0) => return self.unexpected(&token, "GROUP BY time(...)"),
            Ok(interval) => interval,
            Err(error) => return self.unexpected(&token, &format!("GROUP BY time(...), {error}")),
        };
        self.expect(&["END"])?;
        let least = interval.max(resample_every);
        if resample_for != 0 && resample_for < least {
            return invalid(format!(
                "FOR duration must be >= GROUP BY time duration: must be a minimum of {}, got {}",
                format_duration(least),
                format_duration(resample_for)
            ));
        }
        let query = ContinuousQuery { name, database, resample_every, resample_for, select };
        Ok(Statement::CreateContinuousQuery(Box::new(query)))
    }
}
