//! The tables, views and functions that the cases see.

use std::collections::BTreeMap;
use std::sync::Arc;

use analyzer::{Analyzed, Catalog, Parameters, Relation, TimeSteps, View};
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::TableProvider;
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::prelude::SessionConfig;
use datafusion::sql::sqlparser::ast;
use expressions::{functions, numeric, wide_times};
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::user_type::UserType;
use model::{ColumnId, UserId, sqlstate};
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};

/// The name of each view, whether it is old, and its query. It has one column, `x`.
const VIEWS: [(&str, bool, &str); 4] = [
    ("codes", false, "SELECT code FROM items"),
    ("positions", false, "SELECT note::pg_lsn FROM items"),
    ("new_half", false, "SELECT 0.5"),
    ("old_half", true, "SELECT 0.5"),
];

pub(crate) struct Tables {
    /// A column `id` is the primary key.
    pub(crate) columns: BTreeMap<&'static str, Vec<OrdinaryColumn>>,
    state: SessionState,
}

pub(crate) fn mood() -> UserType {
    UserType {
        name: "mood".into(),
        number: 1,
        labels: vec!["sad".into(), "happy".into()],
        ..UserType::default()
    }
}

pub(crate) fn column(name: &str, column_type: ColumnType) -> OrdinaryColumn {
    OrdinaryColumn {
        id: ColumnId(1),
        name: name.to_owned(),
        column_type,
        not_null: false,
        default: None,
        missing: None,
        second_digits: None,
        collation: None,
        domain: None,
    }
}

impl Tables {
    pub(crate) fn usual() -> Self {
        let items = vec![
            column("id", ColumnType::I32),
            column("code", ColumnType::Varchar(Some(3))),
            column("grade", ColumnType::Char(2)),
            column("note", ColumnType::Text),
            column("price", ColumnType::Numeric(Some((5, 2)))),
            column("mood", ColumnType::Enum(Box::new(mood()))),
            column("doc", ColumnType::Jsonb),
            column("owners", ColumnType::Array(Box::new(ColumnType::Uuid))),
        ];
        let air = vec![
            column("time", ColumnType::TimestampTz),
            column("code", ColumnType::Text),
            column("item", ColumnType::I64),
            column("heat", ColumnType::F64),
        ];
        let mut config = SessionConfig::new();
        config.options_mut().execution.time_zone = Some(model::schema::TIME_ZONE.to_owned());
        let scalars = [functions::scalar(), numeric::scalars(), wide_times::scalars()];
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_scalar_functions(scalars.concat())
            .with_aggregate_functions([functions::aggregate(), numeric::aggregates()].concat())
            .with_window_functions(functions::window())
            .build();
        Self { columns: [("items", items), ("air", air)].into(), state }
    }

    pub(crate) fn analyze(&self, text: &str) -> Result<Analyzed> {
        let Some(Statement::Query(query)) = sql::parser::parse_one(text).unwrap() else {
            panic!("{text} is no query");
        };
        let count = (1..10).take_while(|number| text.contains(&format!("${number}"))).count();
        let untyped = vec![None; count];
        analyzer::analyze(&query, (&self.state, self), Parameters::Types(&untyped))
    }
}

impl Catalog for Tables {
    fn relation(&self, name: &[ast::Ident], reader: Option<UserId>) -> Result<Relation> {
        let name = sql::parser::fold(name.last().unwrap());
        let path = vec!["cnosdb".to_owned(), "public".to_owned(), name.clone()];
        if let Some((_, is_old, text)) = VIEWS.into_iter().find(|view| view.0 == name) {
            let (query, columns) = (Fragment::sql(text).query()?, vec!["x".to_owned()]);
            return Ok(Relation::View(View {
                path,
                query,
                columns,
                old_mark: is_old.then_some(sql::marks::Mark::Old),
                reader,
                routines: Vec::new(),
                materialized: None,
                is_barrier: false,
            }));
        }
        let missing = || Error::new(sqlstate::UNDEFINED_TABLE, format!("no table {name}"));
        let columns = self.columns.get(name.as_str()).ok_or_else(missing)?;
        let fields: Vec<_> = columns.iter().map(values::column_types::field).collect();
        Ok(Relation::Table {
            name: name.into(),
            path,
            rows: Arc::new(EmptyTable::new(Arc::new(Schema::new(fields)))),
            key: vec!["id".to_owned()],
            ignores_case: false,
            is_hypertable: false,
        })
    }

    fn user_type(&self, name: &[String]) -> Option<UserType> {
        (name == ["mood"]).then(mood)
    }

    fn time_steps(&self, steps: TimeSteps) -> Arc<dyn TableProvider> {
        let first = steps.arguments.schema().as_arrow().project(&[0]).unwrap();
        Arc::new(EmptyTable::new(Arc::new(first)))
    }
}
