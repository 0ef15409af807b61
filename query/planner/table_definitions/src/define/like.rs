//! `CREATE TABLE … (LIKE table)`: the statements that it stands for. Foreign keys are never copied, as in PostgreSQL.

use datafusion::sql::sqlparser::ast::Expr;
use meta::Catalog;
use model::ordinary::{
    Check, ColumnDefault, ColumnType, IndexKey, IndexKind, OrdinaryColumn, OrdinaryTable,
};
use model::{Column, ColumnId, ColumnKind, DatabaseId, TableSchema};
use sql::ast::quoted;
use sql::marks::{Mark, always_marked, read_stored};
use sql::statement::definition::TableLike;
use sql::statement::ordinary::{
    Constraint, Ddl, Exclusion, NewColumn, NewDefault, NewIndex, NewTable, Rule, SequenceOptions,
    TableAction,
};
use values::error::Result;
use values::quoting::dotted;

use super::series_columns::into_field;
use super::storage::NewSeries;
use crate::written::next_value;

/// Returns the statements that create a table like another.
///
/// # Errors
/// A stored expression that cannot be read.
pub fn like_ordinary(
    catalog: &Catalog,
    (home, table): (DatabaseId, &OrdinaryTable),
    name: &[String],
    like: &TableLike,
) -> Result<Vec<Ddl>> {
    let column = |column: &OrdinaryColumn| NewColumn {
        second_digits: column.second_digits,
        collation: column.collation.clone(),
        not_null: column.not_null,
        type_schema: type_schema(catalog, home, column),
        type_mark: (*column.column_type.element() == ColumnType::Numeric(None))
            .then_some(Mark::Old),
        default: column.own_default().and_then(|own| default(catalog, own, like)),
        ..NewColumn::new(column.name.clone(), column.declared_type())
    };
    let name_of = |id: ColumnId| {
        table.position(id).map(|at| table.columns[at].name.clone()).unwrap_or_default()
    };
    let (mut constraints, mut indexes) = (like_checks(&table.checks, like)?, Vec::new());
    for index in table.indexes.iter().filter(|_| like.key) {
        let columns = || index.leading_columns().map(name_of).collect();
        let key = |(key, order): (&IndexKey, _)| match key {
            IndexKey::Column(id, _) => Ok((Expr::Identifier(quoted(&name_of(*id))), order)),
            IndexKey::Expression(text) => read_stored(text).map(|key| (key, order)),
        };
        let included = index.included.iter().copied().map(name_of).collect();
        match index.kind {
            IndexKind::Hidden => {}
            IndexKind::Exclusion(overlap) => constraints.push(Constraint::new(
                None,
                Rule::Exclusion(Exclusion {
                    keys: index.ordered_keys().map(|one| Ok(key(one)?.0)).collect::<Result<_>>()?,
                    overlap,
                    predicate: index
                        .predicate
                        .as_deref()
                        .map(read_stored)
                        .transpose()?
                        .map(Box::new),
                }),
            )),
            IndexKind::PrimaryKey => constraints.push(Constraint {
                included,
                ..Constraint::new(None, Rule::PrimaryKey(columns()))
            }),
            IndexKind::UniqueConstraint => constraints.push(Constraint {
                included,
                nulls_are_equal: index.nulls_are_equal,
                ..Constraint::new(None, Rule::Unique(columns()))
            }),
            IndexKind::Plain | IndexKind::Unique => indexes.push(Ddl::CreateIndex(NewIndex {
                settings: index.key_rules.as_ref().map(|rules| rules.settings.clone()),
                is_concurrent: false,
                included,
                method: None,
                name: None,
                if_not_exists: false,
                table: name.to_vec(),
                is_unique: index.is_unique(),
                nulls_are_equal: index.nulls_are_equal,
                classes: index.classes.clone(),
                keys: index.ordered_keys().map(key).collect::<Result<_>>()?,
                predicate: index.predicate.as_deref().map(read_stored).transpose()?.map(Box::new),
            })),
        }
    }
    let columns = table.columns.iter().map(column).collect();
    let new = NewTable { name: name.to_vec(), if_not_exists: false, columns, constraints };
    Ok([Ddl::CreateTable(new)].into_iter().chain(indexes).collect())
}

/// Returns the schema of a column's type, so that a copy gets no other type of that name.
fn type_schema(catalog: &Catalog, home: DatabaseId, column: &OrdinaryColumn) -> Option<String> {
    column.user_types().next().filter(|own| own.database.is_none())?;
    let home = catalog.database_by_id(home).filter(|_| home != DatabaseId::TEMPORARY)?;
    Some(home.name.clone())
}

/// Returns a series table like another.
///
/// # Errors
/// A stored expression that cannot be read.
pub fn like_series(table: &TableSchema, like: &TableLike) -> Result<NewSeries> {
    let keyless = table.keyless || !like.key;
    let is_implied = |first: &Column| first.kind == ColumnKind::Time && first.default.is_none();
    let skipped = usize::from(!keyless && table.columns.first().is_some_and(is_implied));
    let columns = table.columns.iter().skip(skipped).cloned().map(|mut column| {
        column.default.take_if(|_| !like.defaults);
        if keyless && column.kind == ColumnKind::Tag { into_field(column) } else { column }
    });
    let actions =
        like_checks(table.checks(), like)?.into_iter().map(TableAction::AddConstraint).collect();
    Ok(NewSeries { columns: columns.collect(), keyless, actions, ..NewSeries::default() })
}

/// Returns those of a table's checks that another gets.
///
/// # Errors
/// A stored expression that cannot be read.
pub fn like_checks(checks: &[Check], like: &TableLike) -> Result<Vec<Constraint>> {
    let copy = |check: &Check| {
        let rule = Rule::Check(Box::new(read_stored(&check.condition)?));
        Ok(Constraint::new(Some(check.name.clone()), rule))
    };
    checks.iter().filter(|check| like.checks && check.domain_column.is_none()).map(copy).collect()
}

fn default(catalog: &Catalog, own: &ColumnDefault, like: &TableLike) -> Option<NewDefault> {
    match own {
        ColumnDefault::Expression(text) if like.defaults => {
            Some(NewDefault::Expression(always_marked(text)))
        }
        ColumnDefault::Generated(text) if like.generated => {
            Some(NewDefault::Generated(Box::new(read_stored(text).ok()?)))
        }
        // Both tables draw from it.
        ColumnDefault::Serial(sequence) if like.defaults => {
            let sequence = catalog.table_by_id(*sequence)?;
            let name =
                [catalog.database_by_id(sequence.database)?.name.clone(), sequence.name.clone()];
            Some(NewDefault::Expression(next_value(&dotted(&name))))
        }
        ColumnDefault::Identity { sequence, is_always } if like.identity => {
            let sequence = catalog.table_by_id(*sequence)?.sequence()?;
            let options = SequenceOptions {
                increment: Some(sequence.increment),
                min: Some(Some(sequence.min)),
                max: Some(Some(sequence.max)),
                start: Some(sequence.start),
                cycles: Some(sequence.cycles),
                ..SequenceOptions::default()
            };
            Some(NewDefault::Identity { is_always: *is_always, options })
        }
        _ => None,
    }
}
