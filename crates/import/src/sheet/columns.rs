//! The column picker: finds a table's header, and selects columns by name, number or content.

use std::cmp::Reverse;
use std::fmt;
use std::ops::Deref;

use super::rows::SheetRow;
use nuncio_output::format;

/// A column of a table. Displays as `column 3, "email"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Zero-based.
    pub index: usize,
    /// Its heading, without control characters.
    pub name: Option<String>,
}

impl Column {
    /// The heading in lower case; empty if there is none.
    pub(crate) fn lowercase_name(&self) -> String {
        self.name.as_deref().unwrap_or_default().to_lowercase()
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "column {}", self.index + 1)?;
        self.name
            .iter()
            .try_for_each(|name| write!(f, ", \"{name}\""))
    }
}

/// All columns of a table. Displays as a list.
#[derive(Clone, Debug)]
pub(crate) struct ColumnSet(Vec<Column>);

impl ColumnSet {
    /// As many columns as the widest row has, named after the cells of `header`.
    pub(crate) fn new(header: &[String], rows: &[SheetRow]) -> Self {
        let width = rows.iter().map(|row| row.cells.len()).max();
        let column = |index| {
            let name = header
                .get(index)
                .map(|name: &String| format::name(name.trim()));
            let name = name.filter(|name| !name.is_empty());
            Column { index, name }
        };
        Self((0..width.unwrap_or_default()).map(column).collect())
    }

    /// The columns with this heading, ignoring case.
    pub(crate) fn named(&self, name: &str) -> impl Iterator<Item = &Column> {
        let name = Some(format::name(name.trim()).to_lowercase());
        self.iter()
            .filter(move |column| column.name.as_deref().map(str::to_lowercase) == name)
    }

    /// The column that an operator selects by its number, from 1, or by its heading.
    ///
    /// # Errors
    /// If no column or more than one matches.
    pub(crate) fn pick(&self, selector: &str) -> Result<Column, String> {
        let number = selector.trim().parse::<usize>().ok();
        if let Some(column) = number.and_then(|number| self.get(number.checked_sub(1)?)) {
            return Ok(column.clone());
        }
        let (name, mut found) = (format::name(selector), self.named(selector));
        match (found.next(), found.next()) {
            (Some(column), None) => Ok(Column {
                index: column.index,
                name: Some(name),
            }),
            (Some(_), Some(_)) => Err(format!(
                "several columns are named \"{name}\": select one by its number, from 1"
            )),
            (None, _) => Err(format!("there is no column \"{name}\": there are {self}")),
        }
    }

    /// The index of the first column with the highest score, unless all score zero.
    pub(crate) fn best_by(&self, score: impl Fn(usize) -> usize) -> Option<usize> {
        let scores = (0..self.len()).map(|index| (score(index), Reverse(index)));
        let (score, Reverse(index)) = scores.max()?;
        (score > 0).then_some(index)
    }
}

impl Deref for ColumnSet {
    type Target = [Column];

    fn deref(&self) -> &[Column] {
        &self.0
    }
}

impl fmt::Display for ColumnSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns: Vec<String> = self.iter().map(Column::to_string).collect();
        f.write_str(&columns.join("; "))
    }
}

/// The first rows of a table, split into titles, header and data.
pub(crate) struct TableHead<'a> {
    pub(crate) rows: &'a [SheetRow],
    /// The index of the first data row.
    pub(crate) first: usize,
    /// The fullest row above the data, if all its cells can be headings. Titles fill fewer cells.
    pub(crate) header: Option<&'a [String]>,
    pub(crate) columns: ColumnSet,
}

impl<'a> TableHead<'a> {
    pub(crate) fn new(
        rows: &'a [SheetRow],
        is_data: impl Fn(&SheetRow) -> bool,
        is_heading: fn(&str) -> bool,
    ) -> Self {
        let first = rows.iter().position(is_data).unwrap_or_default();
        // Reversed, so that the first of equally full rows wins.
        let fullest = rows[..first].iter().rev().max_by_key(|row| row.filled());
        let header = fullest.map(|row| &row.cells[..]);
        let header = header.filter(|cells| cells.iter().all(|cell| is_heading(cell)));
        Self {
            rows,
            first,
            header,
            columns: ColumnSet::new(header.unwrap_or_default(), rows),
        }
    }

    /// Like [`ColumnSet::pick`], but also finds a heading in a row that was not recognized as the header.
    pub(crate) fn pick(&self, selector: &str) -> Result<Column, String> {
        let name = selector.trim().to_lowercase();
        let has_name = |row: &&SheetRow| {
            row.cells
                .iter()
                .any(|cell| cell.trim().to_lowercase() == name)
        };
        self.columns.pick(selector).or_else(|error| {
            let row = self.rows.iter().find(has_name).ok_or(error)?;
            ColumnSet::new(&row.cells, self.rows).pick(selector)
        })
    }

    /// The data cells of a column.
    pub(crate) fn cells(&self, index: usize) -> impl Iterator<Item = &'a str> {
        let rows = self.rows.iter().skip(self.first);
        rows.filter_map(move |row| row.cells.get(index).map(String::as_str))
    }
}
