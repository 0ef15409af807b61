//! What a query tells before its parameters have values: their types, and its columns.

use analyzer::{Analyzed, Parameters};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::sql::parser::Statement as DfStatement;
use execution::table::BoundValues;
use futures::future::BoxFuture;
use runtime::database::threads::leave_connection_thread;
use sql::parameters::with_types;
use values::date_style::DateOrder;
use values::error::Result;
use values::numeric::arrays::{free_form, is_free};
use values::types::NUMERIC;

use crate::planning::relations::Relations;
use crate::planning::{files, origins};
use crate::state::Session;

/// What a client is told of a query.
pub struct Described {
    pub parameters: Vec<DataType>,
    /// PostgreSQL's names of the types of parameters that Arrow does not tell.
    pub casts: Vec<Option<&'static str>>,
    pub columns: SchemaRef,
}

impl Session {
    /// Finds the types of a query's parameters: declared, else that of their place, else text.
    pub fn describe<'a>(
        &'a self,
        query: &'a DfStatement,
        declared: &'a [Option<DataType>],
    ) -> BoxFuture<'a, Result<Described>> {
        Box::pin(async move {
            let mut analyzed = self.analyze_types(query, declared).await?;
            let casts = analyzed.parameters.iter().map(|found| found.told).collect();
            let form = |found: &analyzer::Parameter| {
                found.form.clone().filter(|form| !form.is_null()).unwrap_or(DataType::Utf8)
            };
            let parameters: Vec<DataType> = analyzed.parameters.iter().map(form).collect();
            let known: Vec<_> = parameters.iter().cloned().map(Some).collect();
            if known != declared
                && analyzed.parameters.iter().any(|found| found.is_local == Some(false))
            {
                // The statement will run with values of these types, at each place of a parameter.
                analyzed = self.analyze_types(query, &known).await?;
            }
            Ok(Described {
                parameters,
                casts,
                columns: origins::noted(self, &analyzed.plan, &analyzed.columns),
            })
        })
    }

    /// Analyzes a query whose plan will not run. Copying the planner's state takes as long as most analyses, so the
    /// node's own state is tried first. It lacks the session's zone and functions.
    async fn analyze_types(
        &self,
        query: &DfStatement,
        types: &[Option<DataType>],
    ) -> Result<Analyzed> {
        let (zone, dialect, types) = (self.zone(), self.dialect(), Parameters::Types(types));
        if zone.is_utc() && zone.date_order() == DateOrder::MonthFirst && !files::reads_files(query)
        {
            leave_connection_thread().await;
            let catalogs = self.catalogs(&BoundValues::default());
            let relations = Relations::new(self, &catalogs);
            if let Ok(analyzed) =
                analyzer::analyze(query, (self.database().template(), &relations), dialect, types)
            {
                return Ok(analyzed);
            }
        }
        self.analyze(&self.state()?, query, dialect, types).await
    }

    /// Decides how parameters are read that are declared as numerics: exactly where they meet whole numbers, else
    /// as doubles. The dialect `postgresql` keeps every digit.
    pub async fn with_numerics(
        &self,
        query: &DfStatement,
        mut declared: Vec<Option<DataType>>,
    ) -> Vec<Option<DataType>> {
        let is_numeric = |declared: &Option<DataType>| *declared == Some(NUMERIC);
        if !declared.iter().any(is_numeric) {
            return declared;
        }
        if self.dialect() == model::Dialect::Postgresql {
            declared
                .iter_mut()
                .filter(|one| is_numeric(one))
                .for_each(|one| *one = Some(free_form()));
            return declared;
        }
        let open: Vec<_> =
            declared.iter().map(|one| one.clone().filter(|one| *one != NUMERIC)).collect();
        let typed = with_types(query.clone(), &open);
        // What is wrong with the query is told when it is planned for good.
        let inferred = self.describe(&typed, &open).await;
        let inferred = inferred.map(|planned| planned.parameters).unwrap_or_default();
        let is_exact =
            |found: &DataType| found.is_integer() || matches!(found, DataType::Decimal128(..));
        for (at, one) in declared.iter_mut().enumerate().filter(|(_, one)| is_numeric(one)) {
            if inferred.get(at).is_some_and(is_free) {
                *one = Some(free_form());
            } else if !inferred.get(at).is_some_and(is_exact) {
                *one = Some(DataType::Float64);
            }
        }
        declared
    }
}
