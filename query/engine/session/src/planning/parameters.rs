//! What a query tells before its parameters have values: their types, and its columns.

use analyzer::{Analyzed, Parameters, Places, with_types, without_decimals};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::base_type;
use datafusion::sql::parser::Statement as DfStatement;
use execution::table::BoundValues;
use futures::future::BoxFuture;
use model::Dialect;
use runtime::database::plans::{Description, Phase};
use runtime::database::threads::leave_connection_thread;
use sql::statement::Statement;
use values::date_style::DateOrder;
use values::error::Result;
use values::numeric::arrays::{free_form, is_free};
use values::types::{NUMERIC, is_declared_numeric, with_element_type};
use values::wire_type::WireType;

use crate::planning::relations::Relations;
use crate::planning::{files, origins};
use crate::state::Session;

/// What becomes of the rows of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowUse {
    /// A client gets them, and relies on their types.
    Sent,
    /// They are converted to the columns of a table.
    Stored,
}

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
                    && declared.get(at).is_none_or(Option::is_none)
                    && self.dialect() == Dialect::Postgresql;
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
        analyzer::survey(places, statement, queries, (state, &relations), self.dialect())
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
            self.database().plans().count(Phase::Analyze);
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

    /// Decides how parameters are read that are declared as `numeric` or `numeric[]`.
    ///
    /// They keep every digit. Only the dialect `cnosdb` reads one as a double: beside a float or a
    /// string, and where a column of the result would lose the type that programs rely on.
    pub async fn with_numerics(
        &self,
        query: &DfStatement,
        mut declared: Vec<Option<DataType>>,
        row_use: RowUse,
    ) -> Vec<Option<DataType>> {
        if !declared.iter().flatten().any(is_declared_numeric) {
            return declared;
        }
        if self.dialect() == Dialect::Postgresql {
            for form in declared.iter_mut().flatten().filter(|form| is_declared_numeric(form)) {
                *form = with_element_type(form, free_form());
            }
            return declared;
        }
        // Without their declarations, the parameters get the types of their places.
        let open =
            declared.iter().map(|form| form.clone().filter(|form| !is_declared_numeric(form)));
        let open: Vec<_> = open.collect();
        let places =
            self.try_types(query, &open).await.map(|query| query.parameters).unwrap_or_default();
        let mut choices = [declared.clone(), declared.clone(), declared.clone()];
        let mut are_settled = true;
        for (at, form) in declared.iter().enumerate() {
            let Some(form) = form.as_ref().filter(|form| is_declared_numeric(form)) else {
                continue;
            };
            let place = places.get(at).cloned().unwrap_or_default();
            let beside = place.form.as_ref().map_or(DataType::Null, base_type);
            are_settled &= place.is_local == Some(true) && beside.is_numeric();
            for (choice, element) in choices.iter_mut().zip(numeric_forms(form, beside)) {
                choice[at] = Some(with_element_type(form, element));
            }
        }
        let [exact, fixed, released] = choices;
        if are_settled || exact == released {
            return exact;
        }
        // The client is told the types of the undeclared parameters, and of the columns it gets.
        let described_types = |query: Analyzed| {
            let parameters = query.parameters.iter().enumerate();
            let undeclared =
                parameters.filter(|(at, _)| declared.get(*at).is_none_or(Option::is_none));
            let types =
                undeclared.map(|(_, parameter)| parameter.form.as_ref().map(WireType::of_form));
            let columns = query.columns.fields().iter().filter(|_| row_use == RowUse::Sent);
            (
                Vec::from_iter(types),
                Vec::from_iter(columns.map(|column| column.data_type().clone())),
            )
        };
        let promised = self.try_types(query, &released).await.map(described_types);
        for choice in [exact, fixed] {
            let types = self.try_types(query, &choice).await.map(described_types);
            if types.is_some() && (promised.is_none() || types == promised) {
                return choice;
            }
        }
        released
    }

    /// Analyzes a query on trial. Its errors are reported when it is described.
    fn try_types<'a>(
        &'a self,
        query: &DfStatement,
        types: &'a [Option<DataType>],
    ) -> BoxFuture<'a, Option<Analyzed>> {
        let query = with_types(query.clone(), &without_decimals(types));
        Box::pin(async move { self.analyze_types(&query, types).await.ok() })
    }
}

/// Returns the forms that the dialect `cnosdb` tries for a numeric parameter or its elements: the
/// best one, a fixed one, and the one by which released versions type a result.
fn numeric_forms(declared: &DataType, beside: DataType) -> [DataType; 3] {
    use DataType::{Decimal128, Float64, List};
    match (declared, &beside) {
        // A string that is compared with a decimal would be rounded to the decimal's digits.
        _ if beside.is_floating() || beside.is_string() => [Float64, Float64, Float64],
        (List(_), _) if beside.is_numeric() || is_free(&beside) => [free_form(), NUMERIC, Float64],
        (_, Decimal128(..)) => [beside, NUMERIC, NUMERIC],
        _ if beside.is_integer() => [NUMERIC, NUMERIC, NUMERIC],
        _ if is_free(&beside) => [free_form(), free_form(), beside],
        _ => [free_form(), Float64, Float64],
    }
}
