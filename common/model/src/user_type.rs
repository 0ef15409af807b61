//! Enums, domains and composite types, and how columns refer to them.
//!
//! A column has a copy of its type, which the catalog keeps current. One of a domain has the base
//! type, the default and the constraints of that domain as its own.
// FORMAT: docs/formats/meta.md, version 6

use serde::{Deserialize, Serialize};

use crate::ordinary::{ColumnDefault, ColumnType, OrdinaryColumn, OrdinaryTable};

/// What `CREATE TYPE` or `CREATE DOMAIN` has defined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserType {
    /// Its name, which no other type of the database has.
    pub name: String,
    /// Tells it from those for its OID.
    pub number: u16,
    /// The values of an enum in their order.
    pub labels: Vec<String>,
    /// `None` for an enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<Box<TypeBody>>,
    /// In the copy of a column, its database if that is not the table's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
}

/// The definition of a type that is no enum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeBody {
    /// Whether it is a domain, whose one column is called `value`. Otherwise it is composite.
    pub is_domain: bool,
    /// Its fields and its checks. Their types are in the same database.
    pub table: OrdinaryTable,
}

impl UserType {
    /// Returns the column `value` of a domain, and the table that has its checks.
    pub fn domain(&self) -> Option<(&OrdinaryColumn, &OrdinaryTable)> {
        let table = &self.body.as_ref().filter(|body| body.is_domain)?.table;
        Some((table.columns.first()?, table))
    }

    /// Returns the fields of a composite type.
    pub fn fields(&self) -> Option<&[OrdinaryColumn]> {
        Some(&self.body.as_ref().filter(|body| !body.is_domain)?.table.columns)
    }

    /// Returns whether it is the type of a name, or has that type within it.
    pub fn contains(&self, name: &str) -> bool {
        let mut inner = self.body.iter().flat_map(|body| body.table.user_types());
        self.name == name || inner.any(|own| own.contains(name))
    }

    /// Returns how many types lie within each other in it.
    pub fn depth(&self) -> usize {
        let inner = self.body.iter().flat_map(|body| body.table.user_types());
        1 + inner.map(Self::depth).max().unwrap_or(0)
    }
}

impl OrdinaryColumn {
    /// Returns its domain, and the enum or composite type of its values or their elements.
    pub fn user_types(&self) -> impl Iterator<Item = &UserType> {
        self.domain.as_deref().into_iter().chain(self.column_type.enum_type())
    }

    /// Returns the same, to change them.
    pub fn user_types_mut(&mut self) -> impl Iterator<Item = &mut UserType> {
        self.domain.as_deref_mut().into_iter().chain(self.column_type.enum_type_mut())
    }

    /// Returns its type as it was declared, which may be a domain.
    pub fn declared_type(&self) -> ColumnType {
        let Some(domain) = self.domain.clone() else { return self.column_type.clone() };
        let dimensions = self.domain_value().map_or(self.column_type.dimensions(), |_| 0);
        ColumnType::Enum(domain).with_dimensions(dimensions)
    }

    /// Returns the column `value` of its domain; `None` also for an array of a domain.
    pub fn domain_value(&self) -> Option<&Self> {
        let (value, _) = self.domain.as_ref()?.domain()?;
        (value.column_type.dimensions() == self.column_type.dimensions()).then_some(value)
    }

    /// Returns its default, unless that is its domain's.
    pub fn own_default(&self) -> Option<&ColumnDefault> {
        self.default
            .as_ref()
            .filter(|_| self.domain_value().is_none_or(|of| of.default != self.default))
    }

    /// Makes the bare literal of a default that casts one, when its type gets another name.
    pub fn uncast_default(&mut self) {
        if let Some(ColumnDefault::Expression(text)) = &mut self.default
            && let Some((label, cast)) = text.rsplit_once("::")
            && !cast.contains(' ')
            && let Some(inner) = label.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''))
            && !inner.replace("''", "").contains('\'')
        {
            *text = label.to_owned();
        }
    }
}

impl OrdinaryTable {
    /// Returns the users' types of its columns.
    pub fn user_types(&self) -> impl Iterator<Item = &UserType> {
        self.columns.iter().flat_map(OrdinaryColumn::user_types)
    }

    /// Gives the columns the present definitions of the types of a database; `None` is the table's own.
    ///
    /// # Errors
    /// The name of a type that is not among them.
    pub fn resolve_types(
        &mut self,
        database: Option<&str>,
        types: &[UserType],
    ) -> Result<(), String> {
        let all = self.columns.iter_mut().flat_map(OrdinaryColumn::user_types_mut);
        for own in all.filter(|own| own.database.as_deref() == database) {
            let found =
                types.iter().find(|one| one.name == own.name).ok_or_else(|| own.name.clone())?;
            *own = UserType { database: own.database.take(), ..found.clone() };
        }
        Ok(())
    }

    /// Gives the columns of a type its new name.
    pub fn rename_type(&mut self, database: Option<&str>, from: &str, to: &str) {
        for column in &mut self.columns {
            let own = column
                .user_types_mut()
                .find(|own| own.name == from && own.database.as_deref() == database);
            if let Some(own) = own {
                to.clone_into(&mut own.name);
                column.uncast_default();
            }
        }
    }

    /// Returns a column of a type.
    pub fn column_of_type(&self, database: Option<&str>, name: &str) -> Option<&OrdinaryColumn> {
        let is_it = |own: &UserType| own.name == name && own.database.as_deref() == database;
        self.columns.iter().find(|column| column.user_types().any(is_it))
    }
}
