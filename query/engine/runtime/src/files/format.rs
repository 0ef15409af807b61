//! How rows are written in files: FILE_FORMAT, or what a file's name says.

use std::str::FromStr;

use datafusion::datasource::file_format::file_compression_type::FileCompressionType;
use intake::batches::TextKind;
use intake::options::{NAMES, Options};
use intake::tidy::options::{NAMES as TIDY_NAMES, TidyOptions};
use sql::statement::FileOptions;
use values::error::{Error, Result};

use crate::files::rows::RowFormat;
use crate::files::rows::text::{TextForm, TextStyle};

/// The options of exports.
const WRITING: [&str; 5] = ["type", "delimiter", "header", "with_header", "file_compression_type"];
/// Endings that always mean one file.
const ENDINGS: [&str; 6] = ["parquet", "avro", "csv", "json", "ndjson", "jsonl"];
/// Endings that count only if no type is named.
const OTHER_ENDINGS: [&str; 5] = ["tsv", "txt", "xlsx", "xls", "ods"];

/// Endings that only a load knows, with their types.
const LOADED_ENDINGS: [(&str, &str); 4] =
    [(".dat", "csv"), (".log", "csv"), (".lp", "csv"), (".geojson", "json")];

/// How rows lie in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Parquet,
    Avro,
    Text(TextKind),
}

/// How a file is written.
#[derive(Clone, Debug)]
pub struct FileForm {
    pub kind: FileKind,
    pub reading: Options,
    /// Set if the file is an Excel workbook, which is read as the CSV of one sheet.
    pub(crate) workbook: Option<Workbook>,
    /// How it is compressed; `None` where its name says it.
    compression: Option<FileCompressionType>,
}

/// What a statement says about a workbook.
#[derive(Clone, Debug)]
pub(crate) struct Workbook {
    pub(crate) sheet: Option<String>,
}

impl FileForm {
    /// Reads FILE_FORMAT; what it leaves open is told by the end of the URL.
    pub fn of(options: &FileOptions, url: &str) -> Result<Self> {
        let (mut named, mut reading) = (None, Options::default());
        let (mut compression, mut sheet) = (None, None);
        for (name, value) in options {
            match name.as_str() {
                "type" => named = Some(value.to_ascii_lowercase()),
                "file_compression_type" => compression = Some(compression_of(Some(value), url)?),
                "sheet" => sheet = Some(value.clone()),
                _ if reading.set(name, value)? => {}
                _ => {
                    let error =
                        Error::new("22023", format!("unknown option of FILE_FORMAT: {name}"));
                    let hint = format!(
                        "options are type, file_compression_type, sheet, {NAMES}; a load also takes {TIDY_NAMES}"
                    );
                    return Err(error.hint(hint));
                }
            }
        }
        reading.check()?;
        let (stem, packed) = by_name(url);
        let named = named.as_deref().or(stem);
        let (kind, mut workbook) = (kind_of(named)?, None);
        if named == Some("xlsx") {
            intake::workbook::complete_options(&mut reading);
            workbook = Some(Workbook { sheet });
        } else if sheet.is_some() {
            return Err(Error::new("22023", "option sheet is only for files of type XLSX"));
        } else if named == Some("tsv") {
            reading.delimiter.get_or_insert(b'\t');
        }
        let compression = compression.or(packed.is_compressed().then_some(packed));
        if compression.is_some_and(|one| one.is_compressed())
            && matches!(kind, FileKind::Parquet | FileKind::Avro)
        {
            let hint = "such files are compressed inside";
            return Err(Error::unsupported("file_compression_type of these files").hint(hint));
        }
        Ok(Self { kind, reading, workbook, compression })
    }

    /// Reads FILE_FORMAT of a load, which may tidy its files.
    pub fn of_import(options: &FileOptions, url: &str) -> Result<Self> {
        let (mut others, mut tidying) = (options.clone(), Vec::new());
        tidying.extend(others.extract_if(.., |(name, _)| TidyOptions::has(name)));
        let lower = url.to_ascii_lowercase();
        if let Some((_, kind)) = LOADED_ENDINGS.iter().find(|(ending, _)| lower.ends_with(ending)) {
            others.insert(0, ("type".to_owned(), (*kind).to_owned()));
        }
        let mut form = Self::of(&others, url)?;
        for (name, value) in &tidying {
            form.reading.tidy.set(name, value)?;
        }
        // Only tidying reads line protocol.
        if lower.ends_with(".lp") {
            form.reading.tidy.is_on.get_or_insert(true);
        }
        Ok(form)
    }

    /// Returns whether the ending of a name tells a load the type of the file.
    pub fn tells_type(name: &str) -> bool {
        let lower = name.to_ascii_lowercase();
        by_name(name).0.is_some()
            || LOADED_ENDINGS.iter().any(|(ending, _)| lower.ends_with(ending))
    }

    /// Returns whether FILE_FORMAT has an option.
    pub fn has_option(name: &str) -> bool {
        WRITING.into_iter().chain(["sheet"]).chain(NAMES.split(", ")).any(|known| known == name)
            || TidyOptions::has(name)
    }

    /// Reads FILE_FORMAT of an export.
    pub fn of_export(options: &FileOptions, url: &str) -> Result<Self> {
        let form = Self::of(options, url)?;
        if form.workbook.is_some() {
            return Err(Error::unsupported("writing a workbook").hint("export as CSV"));
        }
        if let Some((name, _)) = options.iter().find(|(name, _)| !WRITING.contains(&name.as_str()))
        {
            return Err(Error::new("22023", format!("option {name} is only for reading files")));
        }
        Ok(form)
    }

    /// Returns whether a URL means one file: it ends as files do.
    pub fn names_file(options: &FileOptions, url: &str) -> bool {
        let has_type = options.iter().any(|(name, _)| name == "type");
        by_name(url).0.is_some_and(|ending| !has_type || ENDINGS.contains(&ending))
    }

    /// Returns how a file of this name is compressed.
    pub(crate) fn compression(&self, name: &str) -> FileCompressionType {
        self.compression.unwrap_or_else(|| by_name(name).1)
    }

    /// Returns how rows are to be written.
    pub(super) fn rows(&self) -> Result<RowFormat> {
        Ok(match self.kind {
            FileKind::Parquet => RowFormat::Parquet,
            FileKind::Text(TextKind::Csv) => {
                let separator = char::from(self.reading.delimiter.unwrap_or(b','));
                let form =
                    TextForm::Lines { separator, header: self.reading.header != Some(false) };
                RowFormat::Text(TextStyle { form, zoned: true })
            }
            FileKind::Text(TextKind::Json) => {
                RowFormat::Text(TextStyle { form: TextForm::NdJson, zoned: true })
            }
            FileKind::Avro => return Err(Error::unsupported("files of Avro, written")),
        })
    }

    /// Returns how the name of such a file ends.
    pub fn ending(&self) -> String {
        let kind = match self.kind {
            FileKind::Parquet => "parquet",
            FileKind::Avro => "avro",
            FileKind::Text(TextKind::Csv) => "csv",
            FileKind::Text(TextKind::Json) => "json",
        };
        let packed = self.compression("").get_variant().to_string().to_ascii_lowercase();
        let packed = match packed.as_str() {
            "" | "uncompressed" => "",
            "gzip" | "gz" => ".gz",
            "bzip2" | "bz2" => ".bz2",
            "xz" => ".xz",
            _ => ".zst",
        };
        format!("{kind}{packed}")
    }
}

/// Returns the kind of files of a type, or with that ending.
fn kind_of(name: Option<&str>) -> Result<FileKind> {
    match name {
        Some("parquet") => Ok(FileKind::Parquet),
        Some("avro") => Ok(FileKind::Avro),
        Some("csv" | "tsv" | "txt" | "xlsx") => Ok(FileKind::Text(TextKind::Csv)),
        Some("json" | "ndjson" | "jsonl") => Ok(FileKind::Text(TextKind::Json)),
        Some(other @ ("xls" | "ods")) => {
            let error = Error::unsupported(format!("a workbook of type {other}"));
            Err(error.hint("save it as .xlsx, or as \"CSV UTF-8\""))
        }
        Some("influxdb" | "line_protocol") => {
            let error = Error::new("22023", "line protocol names its own tables");
            Err(error.hint("load it with COPY INTO DATABASE name FROM '…'"))
        }
        Some(other) => {
            let error = Error::unsupported(format!("files of type {other}"));
            Err(error.hint("PARQUET, CSV, JSON, AVRO, XLSX"))
        }
        None => {
            let error = Error::new("22023", "it is not known what type the files are of");
            Err(error.hint("FILE_FORMAT = (type = 'PARQUET' | 'CSV' | 'JSON' | 'AVRO' | 'XLSX')"))
        }
    }
}

/// Returns the compression that the option `file_compression_type` names, else the one that a file's name tells.
pub fn compression_of(option: Option<&str>, name: &str) -> Result<FileCompressionType> {
    let Some(value) = option else { return Ok(by_name(name).1) };
    FileCompressionType::from_str(value).map_err(|_| {
        let wanted = "'', gzip, bzip2, xz or zstd";
        Error::new("22023", format!("file_compression_type must be {wanted}, not \"{value}\""))
    })
}

/// Returns what the end of a name says: of what type, and how compressed.
fn by_name(url: &str) -> (Option<&'static str>, FileCompressionType) {
    let name = url.to_ascii_lowercase();
    let packings = [
        (".gz", FileCompressionType::GZIP),
        (".bz2", FileCompressionType::BZIP2),
        (".xz", FileCompressionType::XZ),
        (".zst", FileCompressionType::ZSTD),
    ];
    let packed = packings
        .into_iter()
        .find_map(|(end, packing)| name.strip_suffix(end).map(|stem| (stem.to_owned(), packing)));
    let (stem, packing) = packed.unwrap_or((name, FileCompressionType::UNCOMPRESSED));
    let known = ENDINGS
        .into_iter()
        .chain(OTHER_ENDINGS)
        .find(|known| stem.strip_suffix(known).is_some_and(|stem| stem.ends_with('.')));
    (known, packing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_is_told_by_the_name() {
        let option = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let form = FileForm::of(&vec![], "s3://b/x.csv.gz").unwrap();
        assert_eq!(form.kind, FileKind::Text(TextKind::Csv));
        assert_eq!(form.ending(), "csv.gz");
        let form = FileForm::of(&vec![option("type", "Json")], "d").unwrap();
        assert_eq!((form.kind, form.ending().as_str()), (FileKind::Text(TextKind::Json), "json"));
        for wrong in [vec![], vec![option("typ", "csv")], vec![option("type", "xml")]] {
            assert!(FileForm::of(&wrong, "d").is_err(), "{wrong:?}");
        }
        let gzip = vec![option("type", "parquet"), option("file_compression_type", "gzip")];
        assert!(FileForm::of(&gzip, "d").is_err());
    }
}
