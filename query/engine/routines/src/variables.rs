//! The values of variables. A statement gets those that it names as parameters, never as text.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Int32Array, StringArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, SelectItem, VisitorMut,
};
use model::ordinary::OrdinaryColumn;
use model::{DatabaseId, sqlstate};
use session::Session;
use sql::ast::{cast_to, parts, quoted, template};
use sql::fragment::Fragment;
use sql::parser::fold;
use sql::statement::routines::{NAMED_ROW, UNLESS_COLUMN, VARIABLE, read_type};
use sql::visit::{SyntaxNode, visit_mut};
use typing::SqlType;
use values::error::{Error, Result};
use values::named::{is_named, reads_otherwise};
use values::pg_type::{BIT, type_oid};

use crate::cursors::is_cursor_type;

/// The most levels of a record within a variable, and the most fields of all levels.
const RECORD_DEPTH_MAX: usize = 128;
const RECORD_FIELDS_MAX: usize = 16_384;

#[derive(Clone, Debug)]
pub(crate) struct Value {
    /// It has one row.
    pub array: ArrayRef,
    /// `None` if it has no name in SQL.
    pub ty: Option<ast::DataType>,
    /// The domain over that type, which checks each value that is assigned.
    pub domain: Option<ast::ObjectName>,
}

pub(crate) type Fields = Vec<(String, Value)>;

#[derive(Clone, Debug)]
pub(crate) enum Content {
    Scalar(Value),
    /// One that `is_typed` keeps its fields when it gets another row.
    Record {
        fields: Fields,
        is_null: bool,
        is_typed: bool,
    },
}

#[derive(Clone)]
pub(crate) struct Variable {
    pub name: String,
    pub content: Content,
    pub is_constant: bool,
    pub not_null: bool,
    /// The position of the variable that it is another name for.
    pub alias_of: Option<usize>,
}

/// The variables that a place sees, the innermost last.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    pub all: Vec<Variable>,
    /// The variables that `$1` and so on mean.
    pub numbered: Vec<usize>,
    /// The names of the function and of blocks, each with the end of its variables.
    pub labels: Vec<(String, usize)>,
    /// Whether a column hides a variable, as in functions in SQL. Otherwise the name is ambiguous.
    pub prefers_columns: bool,
}

/// Where a value is among the variables.
#[derive(Clone, Copy)]
pub(crate) struct ValuePosition {
    variable: usize,
    /// It is 0 for a scalar.
    field: usize,
}

/// A value that a bound statement reads, as it was then. Unless it is NULL, it is the next parameter.
pub(crate) struct VariableInput {
    pub position: ValuePosition,
    pub ty: Option<ast::DataType>,
    pub is_null: bool,
}

impl Value {
    pub(crate) fn new(array: ArrayRef, ty: Option<ast::DataType>) -> Self {
        Self { array, ty, domain: None }
    }

    pub(crate) fn text(text: &str) -> Self {
        Self::new(Arc::new(StringArray::from(vec![text])), Some(ast::DataType::Text))
    }

    pub(crate) fn integer(number: i32) -> Self {
        Self::new(Arc::new(Int32Array::from(vec![number])), Some(ast::DataType::Integer(None)))
    }

    pub(crate) fn boolean(value: bool) -> Self {
        Self::new(Arc::new(BooleanArray::from(vec![value])), Some(ast::DataType::Boolean))
    }

    pub(crate) fn null(ty: Option<ast::DataType>) -> Self {
        Self::new(Arc::new(StringArray::new_null(1)), ty)
    }

    /// Returns a NULL with the type and the domain of a column of a database.
    pub(crate) fn of_column(column: &OrdinaryColumn, home: &meta::Database) -> Result<Self> {
        let mut column = column.clone();
        for own in column.user_types_mut().filter(|_| home.id != DatabaseId::TEMPORARY) {
            own.database.get_or_insert_with(|| home.name.clone());
        }
        let domain = column.domain.as_ref().filter(|_| column.domain_value().is_some());
        let path = domain.map(|own| own.database.iter().chain([&own.name]));
        let domain = path.map(|path| Vec::from_iter(path.map(|part| quoted(part))).into());
        Ok(Self { domain, ..Self::null(Some(read_type(&column.type_sql())?)) })
    }

    pub(crate) fn is_null(&self) -> bool {
        self.array.logical_null_count() > 0
    }

    /// Returns whether it is a NULL of a domain. Either name may lack its schema.
    pub(crate) fn is_null_of(&self, domain: &ast::ObjectName) -> bool {
        let Some(own) = self.domain.as_ref().filter(|_| self.is_null()) else { return false };
        matches!((parts(own), parts(domain)), (Ok(own), Ok(other)) if own.ends_with(&other) || other.ends_with(&own))
    }

    pub(crate) fn scalar(&self) -> Result<ScalarValue> {
        Ok(ScalarValue::try_from_array(&self.array, 0)?)
    }

    /// Returns it as the value of a parameter; `None` for NULL, which is written into the statement.
    pub(crate) fn parameter(&self) -> Result<Option<ScalarValue>> {
        if self.is_null() {
            return Ok(None);
        }
        check_size(self.array.data_type(), 0, &mut 0)?;
        self.scalar().map(Some)
    }

    /// Returns the expression that stands for it in a statement.
    pub(crate) fn placeholder(&self, number: usize) -> Expr {
        let value = if self.is_null() {
            ast::Value::Null
        } else {
            ast::Value::Placeholder(format!("${number}"))
        };
        self.ty.iter().cloned().fold(Expr::value(value), cast_to)
    }
}

/// Refuses the type of a record that has grown by being put into itself again and again.
fn check_size(form: &DataType, depth: usize, fields_count: &mut usize) -> Result<()> {
    *fields_count += 1;
    if depth > RECORD_DEPTH_MAX || *fields_count > RECORD_FIELDS_MAX {
        let message = format!(
            "a record has more than {RECORD_DEPTH_MAX} levels or {RECORD_FIELDS_MAX} fields"
        );
        return Err(Error::new(sqlstate::STATEMENT_TOO_COMPLEX, message));
    }
    let mut check = |field: &Arc<Field>| check_size(field.data_type(), depth + 1, fields_count);
    match form {
        DataType::Struct(fields) => fields.iter().try_for_each(check),
        DataType::List(item) => check(item),
        _ => Ok(()),
    }
}

fn type_of(session: &Session, field: &Field) -> Option<ast::DataType> {
    let ty = SqlType::of_field(field);
    match ty.base {
        // Without quotes, `bit` would mean one bit.
        typing::ENUM | BIT => {
            let own = ast::DataType::Custom(vec![quoted(&ty.element().name())].into(), Vec::new());
            let array = |own| {
                ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(Box::new(own), None))
            };
            Some(if ty.is_array() { array(own) } else { own })
        }
        typing::UNKNOWN | typing::RECORD => None,
        // Its name would mean one character.
        typing::BPCHAR if ty.form != DataType::Utf8 => None,
        typing::BPCHAR => Some(match ty.detail {
            typing::Detail::Width(width) => {
                ast::DataType::Char(Some(ast::CharacterLength::IntegerLength {
                    length: width.into(),
                    unit: None,
                }))
            }
            _ => ast::DataType::Custom(vec![quoted("bpchar")].into(), Vec::new()),
        }),
        _ => crate::compiled::named_type(session, &ty.name()).ok(),
    }
}

/// Returns the type and the values of a column of a result.
pub(crate) fn result_column(
    session: &Session,
    field: &Field,
    values: &ArrayRef,
) -> (Option<ast::DataType>, ArrayRef) {
    match values
        .as_struct_opt()
        .filter(|_| is_named(field.data_type()) && reads_otherwise(type_oid(field)))
    {
        // A `regclass`, a `tid` or the like is kept as its text, which its type reads again.
        Some(both) => {
            let field = field.clone().with_data_type(both.column(0).data_type().clone());
            (type_of(session, &field), Arc::clone(both.column(1)))
        }
        None => (type_of(session, field), Arc::clone(values)),
    }
}

pub(crate) fn no_field(record: &str, field: &str) -> Error {
    Error::new(sqlstate::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{field}\""))
}

impl Variables {
    pub(crate) fn add(&mut self, name: &str, content: Content) {
        self.all.push(Variable {
            name: name.to_owned(),
            content,
            is_constant: false,
            not_null: false,
            alias_of: None,
        });
    }

    pub(crate) fn add_value(&mut self, name: &str, value: Value) {
        self.add(name, Content::Scalar(value));
    }

    /// Adds another name for a variable or for `$1`.
    pub(crate) fn add_alias(&mut self, name: &str, of: &String) -> Result<()> {
        let numbered = values::parameter::placeholder(of)
            .and_then(|number| self.numbered.get(number - 1).copied());
        let at = numbered.or_else(|| Some(self.find(std::slice::from_ref(of))?.0));
        let at = at.ok_or_else(|| {
            Error::new(sqlstate::UNDEFINED_OBJECT, format!("variable \"{of}\" does not exist"))
        })?;
        self.all.push(Variable {
            name: name.to_owned(),
            content: Content::Scalar(Value::null(None)),
            is_constant: false,
            not_null: false,
            alias_of: Some(at),
        });
        Ok(())
    }

    /// Changes one of the variables that every body has.
    pub(crate) fn set(&mut self, name: &str, value: Value) {
        if let Some(found) = self.all.iter_mut().find(|one| one.name == name) {
            found.content = Content::Scalar(value);
        }
    }

    /// Returns the position of the variable that a dotted name means, and the field that it names.
    pub(crate) fn find<'n>(&self, name: &'n [String]) -> Option<(usize, Option<&'n String>)> {
        let before = |end: usize, name: &'n [String]| {
            let at = self.all[..end].iter().rposition(|one| Some(&one.name) == name.first())?;
            let at = self.all[at].alias_of.unwrap_or(at);
            let is_record = matches!(self.all[at].content, Content::Record { .. });
            (name.len() <= 1 + usize::from(is_record)).then_some((at, name.get(1)))
        };
        before(self.all.len(), name).or_else(|| {
            let (_, end) = self.labels.iter().rfind(|(label, _)| Some(label) == name.first())?;
            before(*end, &name[1..])
        })
    }

    /// Returns the fields of the record that an expression is, and whether it is NULL.
    pub(crate) fn record(&self, expression: &Expr) -> Option<(&Fields, bool)> {
        self.record_at(self.find_record(expression)?)
    }

    fn find_record(&self, expression: &Expr) -> Option<usize> {
        let name = match expression {
            Expr::Nested(inner) => return self.find_record(inner),
            Expr::Function(call) => {
                let (_, arguments) = sql::ast::call(call).filter(|(name, _)| name == "coalesce")?;
                let records: Option<Vec<_>> =
                    arguments.into_iter().map(|argument| self.find_record(argument)).collect();
                return records?
                    .into_iter()
                    .min_by_key(|at| self.record_at(*at).map(|(_, is_null)| is_null));
            }
            Expr::QualifiedWildcard(name, _) => parts(name).ok()?,
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
                vec![name.clone()]
            }
            other => name_of(other)?,
        };
        let (at, None) = self.find(&name)? else { return None };
        self.record_at(at).map(|_| at)
    }

    pub(crate) fn value_at(&self, position: ValuePosition) -> Option<&Value> {
        match &self.all.get(position.variable)?.content {
            Content::Scalar(value) => Some(value),
            Content::Record { fields, .. } => Some(&fields.get(position.field)?.1),
        }
    }

    /// Returns the variable or the field that an expression names.
    pub(crate) fn scalar(&self, expression: &Expr) -> Option<&Value> {
        let name = match expression {
            Expr::Identifier(name) => vec![fold(name)],
            Expr::CompoundIdentifier(path) => path.iter().map(fold).collect(),
            _ => return None,
        };
        let (at, field) = self.find(&name)?;
        match &self.all[at].content {
            Content::Scalar(value) => Some(value),
            Content::Record { fields, .. } => {
                Some(&fields.iter().find(|one| Some(&one.0) == field)?.1)
            }
        }
    }

    fn record_named(&self, name: &[String]) -> Option<(&Fields, bool)> {
        let (at, None) = self.find(name)? else { return None };
        self.record_at(at)
    }

    fn record_at(&self, at: usize) -> Option<(&Fields, bool)> {
        let Content::Record { fields, is_null, .. } = &self.all[at].content else { return None };
        Some((fields, *is_null))
    }

    /// Replaces the variables of a tree by parameters, and returns their sources. `has_table` is true for a write.
    pub(crate) fn bind(
        &self,
        tree: &mut impl SyntaxNode,
        has_table: bool,
    ) -> Result<Vec<VariableInput>> {
        let mut binding = Binding {
            variables: self,
            inputs: Vec::new(),
            parameters_count: 0,
            tables: vec![has_table],
            pending: Vec::new(),
        };
        visit_mut(tree, &mut binding).break_value().map_or(Ok(binding.inputs), Err)
    }
}

pub(crate) fn name_of(expression: &Expr) -> Option<Vec<String>> {
    match expression {
        Expr::Identifier(name) => Some(vec![fold(name)]),
        Expr::CompoundIdentifier(names) => Some(names.iter().map(fold).collect()),
        _ => None,
    }
}

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let args =
        arguments.into_iter().map(|one| FunctionArg::Unnamed(FunctionArgExpr::Expr(one))).collect();
    Expr::Function(ast::Function {
        name: vec![quoted(name)].into(),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

struct Binding<'a> {
    variables: &'a Variables,
    inputs: Vec<VariableInput>,
    parameters_count: usize,
    /// For each query around the present place, whether it may have columns.
    tables: Vec<bool>,
    /// For each expression around it, what takes its place when the walk leaves it.
    pending: Vec<Option<Expr>>,
}

impl Binding<'_> {
    /// Notes that the statement reads a value, and returns the expression that stands for it.
    fn read(&mut self, position: ValuePosition, value: &Value) -> Expr {
        self.inputs.push(VariableInput {
            position,
            ty: value.ty.clone(),
            is_null: value.is_null(),
        });
        self.parameters_count += usize::from(!value.is_null());
        value.placeholder(self.parameters_count)
    }

    /// Reads each field of a record; `None` if the record is NULL.
    fn read_record(&mut self, variable: usize) -> Option<Vec<(ast::Ident, Expr)>> {
        let (fields, false) = self.variables.record_at(variable)? else { return None };
        let fields = fields.iter().enumerate();
        Some(
            fields
                .map(|(field, (name, value))| {
                    (quoted(name), self.read(ValuePosition { variable, field }, value))
                })
                .collect(),
        )
    }

    fn replacement(&mut self, expression: &Expr) -> Result<Option<Expr>> {
        let variables = self.variables;
        if let Some(record) = variables.find_record(expression) {
            return Ok(Some(match self.read_record(record) {
                Some(fields) => call("row", fields.into_iter().map(|(_, value)| value).collect()),
                None => Expr::value(ast::Value::Null),
            }));
        }
        let name = name_of(expression).unwrap_or_default();
        let found = match expression {
            Expr::Function(function) => return self.as_json(function),
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
                let at = values::parameter::placeholder(name)
                    .and_then(|number| variables.numbered.get(number - 1));
                Some((
                    *at.ok_or_else(|| {
                        Error::new(
                            sqlstate::UNDEFINED_PARAMETER,
                            format!("there is no parameter {name}"),
                        )
                    })?,
                    None,
                ))
            }
            _ => variables.find(&name),
        };
        let Some((at, field)) = found else { return Ok(None) };
        let (field, value) = match (&variables.all[at].content, field) {
            (Content::Scalar(value), _) => (0, value),
            (Content::Record { fields, .. }, Some(field)) => {
                let index = fields.iter().position(|(own, _)| own == field);
                let index = index.ok_or_else(|| no_field(&name[0], field))?;
                (index, &fields[index].1)
            }
            (Content::Record { .. }, None) => return Ok(None),
        };
        // A column may have the name of a cursor.
        let yields = variables.prefers_columns || value.ty.as_ref().is_some_and(is_cursor_type);
        let value = self.read(ValuePosition { variable: at, field }, value);
        let may_be_column = self.tables.contains(&true)
            && name.first().is_some_and(|first| first != "new" && first != "old");
        let marker = if yields { UNLESS_COLUMN } else { VARIABLE };
        Ok(Some(if may_be_column { call(marker, vec![expression.clone(), value]) } else { value }))
    }

    /// Gives the functions that write a record as JSON the names of its fields.
    fn as_json(&mut self, function: &ast::Function) -> Result<Option<Expr>> {
        let Some((name, arguments)) = sql::ast::call(function) else { return Ok(None) };
        let ("to_json" | "to_jsonb" | "row_to_json", [only]) =
            (name.as_str(), arguments.as_slice())
        else {
            return Ok(None);
        };
        let Some(record) = self.variables.find_record(only) else { return Ok(None) };
        let Some(fields) = self.read_record(record) else {
            return Ok(Some(cast_to(
                Expr::value(ast::Value::Null),
                if name == "to_jsonb" { ast::DataType::JSONB } else { ast::DataType::JSON },
            )));
        };
        let mut row = template();
        if let ast::SetExpr::Select(select) = row.body.as_mut() {
            let item = |(alias, expr)| SelectItem::ExprWithAlias { expr, alias };
            select.projection = fields.into_iter().map(item).collect();
        }
        let mut query = Fragment::fill(
            "WITH {1} AS (SELECT 1) SELECT {0}({1}) FROM {1}",
            &[&Fragment::name(&name), &Fragment::name("?record")],
        )
        .query()?;
        if let Some(with) = &mut query.with {
            *with.cte_tables[0].query = row;
        }
        Ok(Some(Expr::Subquery(query)))
    }

    /// Returns the fields that `record.*` stands for.
    fn spread(&self, name: &ast::ObjectName) -> Option<Vec<Expr>> {
        let name = parts(name).ok()?;
        let field = |(field, _): &(String, Value)| {
            Expr::CompoundIdentifier(name.iter().chain([field]).map(|part| quoted(part)).collect())
        };
        Some(self.variables.record_named(&name)?.0.iter().map(field).collect())
    }

    /// Gives `json_populate_record` and its like the names of a record's fields.
    fn name_fields(&self, function: &ast::ObjectName, arguments: &mut [FunctionArg]) {
        if let [FunctionArg::Unnamed(FunctionArgExpr::Expr(record)), _] = arguments
            && let Some(name) = name_of(record)
            && let Some((fields, _)) = self.variables.record_named(&name)
            && function.to_string().to_lowercase().contains("_populate_record")
        {
            let pair = |(field, _): &(String, Value)| {
                let path = name.iter().chain([field]).map(|part| quoted(part)).collect();
                let label = ast::Value::SingleQuotedString(field.clone());
                [Expr::value(label), Expr::CompoundIdentifier(path)]
            };
            *record = call(NAMED_ROW, fields.iter().flat_map(pair).collect());
        }
    }

    /// Rewrites the forms whose parts the walk would misread.
    fn respell(&self, expression: &mut Expr) {
        match expression {
            Expr::Function(ast::Function {
                name,
                args: ast::FunctionArguments::List(list),
                ..
            }) => {
                self.name_fields(name, &mut list.args);
                let is_row = name.to_string().eq_ignore_ascii_case("row");
                let plain = |value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value));
                list.args = std::mem::take(&mut list.args)
                    .into_iter()
                    .flat_map(|argument| match argument {
                        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(ref name))
                            if let Some(fields) = self.spread(name) =>
                        {
                            let whole = Expr::CompoundIdentifier(
                                name.0.iter().filter_map(|part| part.as_ident().cloned()).collect(),
                            );
                            if is_row {
                                fields.into_iter().map(plain).collect()
                            } else {
                                vec![plain(whole)]
                            }
                        }
                        FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, operator } => {
                            vec![FunctionArg::Named { name, arg, operator }]
                        }
                        other => vec![other],
                    })
                    .collect();
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                match (root.as_ref(), access_chain.as_mut_slice()) {
                    (
                        Expr::Identifier(record),
                        [ast::AccessExpr::Dot(Expr::Identifier(field)), _, ..],
                    ) => {
                        **root = Expr::CompoundIdentifier(vec![record.clone(), field.clone()]);
                        access_chain.remove(0);
                    }
                    (
                        Expr::Value(ast::ValueWithSpan {
                            value: ast::Value::Placeholder(name),
                            ..
                        }),
                        [ast::AccessExpr::Dot(Expr::Identifier(field))],
                    ) if self.variables.record_named(std::slice::from_ref(name)).is_some() => {
                        *expression = Expr::CompoundIdentifier(vec![quoted(name), field.clone()]);
                    }
                    // Its subscripts begin at 0.
                    (
                        Expr::Identifier(name),
                        [ast::AccessExpr::Subscript(ast::Subscript::Index { index })],
                    ) if fold(name) == "tg_argv" => {
                        *index = Expr::BinaryOp {
                            left: Box::new(index.clone()),
                            op: ast::BinaryOperator::Plus,
                            right: Box::new(sql::ast::number(1)),
                        };
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }
}

/// Returns the name that a column of a select list has in ORDER BY.
fn output_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
        SelectItem::UnnamedExpr(value) => name_of(value)?.pop(),
        _ => None,
    }
}

impl VisitorMut for Binding<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        self.tables.push(query.body.as_select().is_none_or(|select| !select.from.is_empty()));
        if let ast::SetExpr::Values(values) = query.body.as_mut() {
            for row in &mut values.rows {
                let spread = |value: Expr| match &value {
                    Expr::QualifiedWildcard(name, _) if let Some(fields) = self.spread(name) => {
                        fields
                    }
                    _ => vec![value],
                };
                row.content =
                    std::mem::take(&mut row.content).into_iter().flat_map(spread).collect();
            }
        }
        // In ORDER BY the name of an output comes before a variable.
        if let (
            Some(select),
            Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }),
        ) = (query.body.as_select(), &mut query.order_by)
        {
            let is_single = |item: &&SelectItem| {
                matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
            };
            for key in keys {
                if let Expr::Identifier(name) = &key.expr
                    && let Some(at) = select
                        .projection
                        .iter()
                        .take_while(is_single)
                        .position(|item| output_name(item) == Some(fold(name)))
                {
                    key.expr = sql::ast::number(at as u64 + 1);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.tables.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        if let ast::TableFactor::Table { name, args: Some(list), .. } = factor {
            self.name_fields(name, &mut list.args);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        let spread = |item: SelectItem| match &item {
            SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                _,
            ) if let Some(fields) = self.spread(name) => {
                fields.into_iter().map(SelectItem::UnnamedExpr).collect()
            }
            _ => vec![item],
        };
        let named = |item: SelectItem| match (output_name(&item), item) {
            (Some(name), SelectItem::UnnamedExpr(expr)) => {
                SelectItem::ExprWithAlias { expr, alias: quoted(&name) }
            }
            (_, item) => item,
        };
        select.projection = std::mem::take(&mut select.projection)
            .into_iter()
            .flat_map(spread)
            .map(named)
            .collect();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Error> {
        self.respell(expression);
        let replacement = match self.replacement(expression) {
            Ok(replacement) => replacement,
            Err(error) => return ControlFlow::Break(error),
        };
        if replacement.is_some() {
            *expression = Expr::value(ast::Value::Null);
        }
        self.pending.push(replacement);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Error> {
        if let Some(Some(replacement)) = self.pending.pop() {
            *expression = replacement;
        }
        ControlFlow::Continue(())
    }
}
