//! What a query tells before its parameters have values: their types, and its columns.

use analyzer::{Analyzed, Parameters, Places};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::base_type;
use datafusion::sql::parser::Statement as DfStatement;
use execution::table::BoundValues;
use futures::future::BoxFuture;
use runtime::database::plans::{Description, Phase};
use runtime::database::threads::leave_connection_thread;
use sql::statement::Statement;
use values::date_style::DateOrder;
use values::error::Result;
use values::numeric::arrays::free_form;
use values::types::{is_declared_numeric, with_element_type};

use crate::planning::relations::Relations;
use crate::planning::{files, origins};
use crate::state::Session;

impl Session {
    /// Finds the types of a query's parameters: declared, else that of their place, else text.
    pub fn describe<'a>(
        &'a self,
        query: &'a DfStatement,
        declared: &'a [Option<DataType>],
    ) -> BoxFuture<'a, Result<Description>> {
        Box::pin(async move {
            let mut analyzed = self.analyze_types(query, declared).await?;
            let oid = |found: &analyzer::Parameter| Some(self.wire_type(found.told.as_ref()?).oid);
            let oids = analyzed.parameters.iter().map(oid).collect();
            let form = |(at, found): (usize, &analyzer::Parameter)| {
                let form =
                    found.form.clone().filter(|form| !form.is_null()).unwrap_or(DataType::Utf8);
                // A result must show the scale of the parameter, not that of the column beside it.
                let keeps_scale = base_type(&form).is_decimal()
                    && found.is_local == Some(false)
                    && declared.get(at).is_none_or(Option::is_none);
                if keeps_scale { with_element_type(&form, free_form()) } else { form }
            };
            let parameters: Vec<DataType> =
                analyzed.parameters.iter().enumerate().map(form).collect();
            let known: Vec<_> = parameters.iter().cloned().map(Some).collect();
            if known != declared
                && analyzed.parameters.iter().any(|found| found.is_local == Some(false))
            {
                // The statement will run with values of these types, at each place of a parameter.
                analyzed = self.analyze_types(query, &known).await?;
            }
            Ok(Description {
                parameters,
                oids,
                columns: origins::noted(self, &analyzed.plan, &analyzed.columns),
            })
        })
    }

    /// Does [`analyzer::survey`] with the tables of the session.
    pub async fn survey(
        &self,
        places: Places,
        statement: &Statement,
        queries: &[Statement],
    ) -> Result<Places> {
        leave_connection_thread().await;
        self.database().plans().count(Phase::Analyze);
        let catalogs = self.catalogs(&BoundValues::default());
        let (state, relations) = (self.database().template(), Relations::new(self, &catalogs));
        analyzer::survey(places, statement, queries, (state, &relations))
    }

    /// Analyzes a query whose plan will not run. Copying the planner's state takes as long as most analyses, so the
    /// node's own state is tried first. It lacks the session's zone and functions.
    async fn analyze_types(
        &self,
        query: &DfStatement,
        types: &[Option<DataType>],
    ) -> Result<Analyzed> {
        let (zone, types) = (self.zone(), Parameters::Types(types));
        if zone.is_utc() && zone.date_order() == DateOrder::MonthFirst && !files::reads_files(query)
        {
            leave_connection_thread().await;
            self.database().plans().count(Phase::Analyze);
            let catalogs = self.catalogs(&BoundValues::default());
            let relations = Relations::new(self, &catalogs);
            if let Ok(analyzed) =
                analyzer::analyze(query, (self.database().template(), &relations), types)
            {
                return Ok(analyzed);
            }
        }
        self.analyze(&self.state()?, query, types).await
    }
}

/// Lets the parameters that are declared as `numeric` or `numeric[]` keep every digit.
pub fn with_free_numerics(mut declared: Vec<Option<DataType>>) -> Vec<Option<DataType>> {
    for form in declared.iter_mut().flatten().filter(|form| is_declared_numeric(form)) {
        *form = with_element_type(form, free_form());
    }
    declared
}
