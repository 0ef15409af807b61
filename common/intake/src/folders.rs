//! Values in the names of a file's folders, such as `meter=a`, as Hive, Spark and DuckDB write them.

use model::ColumnKind;

use crate::names::{Destination, Places, pair};
use crate::options::Options;
use crate::report::Report;

/// The value that stands for NULL.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

/// A column's value for all rows of a file.
#[derive(Clone, Debug)]
pub struct FolderValue {
    /// The name before the equals sign.
    pub(crate) name: String,
    /// The index of the column.
    pub place: usize,
    /// `None` is NULL.
    pub value: Option<String>,
}

impl Destination {
    /// Returns the destination of the file at `path`. Only folders below `location`, which the statement names, count.
    ///
    /// They fill listed columns, and tags without a default, for want of which rows would replace each other.
    #[must_use]
    pub fn of_file(&self, location: &str, path: &str, options: &Options) -> Self {
        let path = path.strip_prefix(location).unwrap_or_default();
        let mut found: Vec<(String, &str)> = Vec::new();
        let folders = path.rsplit('/').skip(1).filter(|_| options.detects());
        for (name, value) in folders.filter_map(|folder| folder.split_once('=')) {
            let name = decoded(name);
            if found.iter().all(|(inner, _)| *inner != name) {
                found.push((name, value));
            }
        }
        let names: Vec<&str> = found.iter().map(|(name, _)| name.as_str()).collect();
        let places = pair(&names, &self.fields(), options);
        let folders = found.into_iter().zip(places).filter_map(|((name, value), place)| {
            let place = place.filter(|place| Some(*place) != self.time())?;
            Some(FolderValue { name, place, value: (value != NULL).then(|| decoded(value)) })
        });
        let (folders, unused_folders) = folders.partition(|folder| {
            let column = &self.columns[folder.place];
            self.is_listed || (column.kind == ColumnKind::Tag && column.default.is_none())
        });
        Self { folders, unused_folders, ..self.clone() }
    }

    /// Gives a notice for each folder that names a column which the file lacks.
    pub fn report_folders(&self, lacks: impl Fn(usize) -> bool, report: &mut Report) {
        let used = self.folders.iter().map(|folder| (folder, "fill"));
        let unused = self
            .unused_folders
            .iter()
            .map(|folder| (folder, "are ignored, unless the statement lists"));
        for (folder, effect) in used.chain(unused).filter(|(folder, _)| lacks(folder.place)) {
            let column = &self.columns[folder.place].name;
            let notice = format!("the folders \"{}=\" {effect} column \"{column}\"", folder.name);
            if !report.notices.contains(&notice) {
                report.notices.push(notice);
            }
        }
    }

    /// Returns the values of those columns that the file itself lacks.
    pub fn folder_values<'a>(
        &'a self,
        places: &'a Places,
    ) -> impl Iterator<Item = &'a FolderValue> {
        self.folders.iter().filter(|folder| !places.contains(&Some(folder.place)))
    }
}

/// Replaces escapes such as `%2F`. A text in which they give no UTF-8 stays as it is.
fn decoded(text: &str) -> String {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::new());
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    while let [first, after @ ..] = rest {
        rest = after;
        if let (b'%', [high, low, after @ ..]) = (first, after)
            && let Some((high, low)) = digit(high).zip(digit(low))
        {
            bytes.push((high * 16 + low) as u8);
            rest = after;
        } else {
            bytes.push(*first);
        }
    }
    String::from_utf8(bytes).unwrap_or_else(|_| text.to_owned())
}
