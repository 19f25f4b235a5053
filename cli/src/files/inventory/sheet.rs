//! The cells of CSV and XLSX files.

use std::collections::HashSet;
use std::io::{self, Cursor, Read};

use calamine::{Data, Dimensions, Reader, SheetVisible, Xlsx};

use super::columns::{Field, meaning};
use super::{Options, Unreadable};

/// Stands for a cell with an error, or with a formula that was never calculated.
pub(super) const NO_VALUE: &str = "\0";

/// The limit of a workbook's unpacked parts, and of the memory for its cells.
const WORKBOOK_BYTES_MAX: u64 = 128 << 20;

/// The rows that have content, with their numbers.
pub(super) type Rows = Vec<(u64, Vec<String>)>;

/// Excel for the Mac can end lines with a carriage return alone.
pub(super) fn text(bytes: &[u8]) -> Result<String, Unreadable> {
    Ok(bessemer_runtime::text::decode(bytes).map_err(Unreadable::Encoding)?.replace('\r', "\n"))
}

pub(super) fn csv_rows(text: &str, separator: u8) -> impl Iterator<Item = (u64, Vec<String>)> {
    let reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let row = |record: csv::StringRecord| {
        // The reader's position is before the empty lines that it skipped.
        let start = record.position().map_or(0, |at| at.byte() as usize);
        let skipped = text[start..].bytes().take_while(|byte| *byte == b'\n').count() as u64;
        let number = record.position().map_or(0, csv::Position::line) + skipped;
        (number, record.iter().map(str::to_owned).collect())
    };
    // Reading valid UTF-8 from memory cannot fail.
    let records = reader.into_records().flatten();
    records.filter(|record| !record.as_slice().trim().is_empty()).map(row)
}

/// Refuses a quoted cell that does not end at its closing quote. The CSV reader accepts one, and
/// takes the following rows into it.
pub(super) fn check_quotes(text: &str, separator: u8) -> Result<(), Unreadable> {
    let ends = [char::from(separator), '\n'];
    let mut rest = text;
    loop {
        let start = text.len() - rest.len();
        let stray = || Unreadable::Quote(text[..start].matches('\n').count() as u64 + 1);
        let is_quoted = rest.starts_with('"');
        // A doubled quote reads as two quoted parts.
        while let Some(inside) = rest.strip_prefix('"') {
            rest = inside.split_once('"').ok_or_else(stray)?.1;
        }
        let (unquoted, next) = rest.split_once(ends).unwrap_or((rest, ""));
        if is_quoted && !unquoted.trim().is_empty() {
            return Err(stray());
        }
        if next.is_empty() {
            return Ok(());
        }
        rest = next;
    }
}

fn damaged(error: impl ToString) -> Unreadable {
    Unreadable::Workbook(error.to_string())
}

/// The sheets by name.
pub(super) fn workbook(
    bytes: &[u8],
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Vec<(String, Rows)>, Unreadable> {
    check_unpacked_size(bytes)?;
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut sheets = Vec::new();
    let mut used_bytes = 0;
    let hidden = book.sheets_metadata().iter().filter(|it| it.visible != SheetVisible::Visible);
    warnings.extend(hidden.map(|it| format!("sheet `{}` is hidden, and is read too", it.name)));
    for name in book.sheet_names() {
        let mut formulas = HashSet::new();
        if let Ok(mut cells) = book.worksheet_cells_reader(&name) {
            while let Ok(Some(cell)) = cells.next_formula() {
                formulas.extend((!cell.get_value().is_empty()).then(|| cell.get_position()));
            }
        }
        let mut password_column = None;
        // Cell by cell, because a stray cell far out would make the whole range huge.
        let mut cells = match book.worksheet_cells_reader(&name) {
            Err(calamine::XlsxError::NotAWorksheet(_)) => continue,
            cells => cells.map_err(damaged)?,
        };
        let mut rows = Rows::new();
        while let Some(cell) = cells.next_cell().map_err(damaged)? {
            let value = Data::from(cell.get_value().clone());
            let is_missing = matches!(value, Data::Error(_))
                || (value == Data::Empty && formulas.contains(&cell.get_position()));
            let text = if is_missing { NO_VALUE.to_owned() } else { value.to_string() };
            if text.trim().is_empty() {
                continue;
            }
            let number = u64::from(cell.get_position().0) + 1;
            let column = cell.get_position().1 as usize;
            if password_column.is_none() && meaning(&text, options).0 == Some(Field::Password) {
                password_column = Some(column);
            } else if password_column == Some(column) && !matches!(value, Data::String(_)) {
                warnings.push(format!(
                    "sheet `{name}`, row {number}: the password is not stored as text, and may \
                     differ from what the cell shows"
                ));
            }
            let mut row = rows.pop_if(|last| last.0 == number).unwrap_or_default().1;
            store(&mut row, column, text, &mut used_bytes)?;
            rows.push((number, row));
        }

        drop(cells);
        for merged in book.merge_cells_by_sheet_name(&name).map_err(damaged)? {
            fill_down(&mut rows, merged, &mut used_bytes)?;
        }
        sheets.push((name, rows));
    }
    Ok(sheets)
}

fn store(
    row: &mut Vec<String>,
    column: usize,
    text: String,
    used_bytes: &mut u64,
) -> Result<(), Unreadable> {
    let added = (column + 1).saturating_sub(row.len());
    *used_bytes += (added.max(1) * size_of::<String>() + text.len()) as u64;
    if *used_bytes > WORKBOOK_BYTES_MAX {
        return Err(Unreadable::TooLarge);
    }
    row.resize(row.len() + added, String::new());
    row[column] = text;
    Ok(())
}

/// A merged cell applies to each of its rows, but only the first stores the value.
fn fill_down(rows: &mut Rows, merged: Dimensions, used_bytes: &mut u64) -> Result<(), Unreadable> {
    let column = merged.start.1 as usize;
    let Ok(first) = rows.binary_search_by_key(&(u64::from(merged.start.0) + 1), |it| it.0) else {
        return Ok(());
    };
    let text = rows[first].1.get(column).map_or("", String::as_str).to_owned();
    let mut covered = rows[first..].iter_mut().take_while(|it| it.0 <= u64::from(merged.end.0) + 1);
    covered.try_for_each(|(_, row)| store(row, column, text.clone(), used_bytes))
}

/// Unpacks every part, because the sizes that an archive states may be false.
fn check_unpacked_size(bytes: &[u8]) -> Result<(), Unreadable> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut rest = WORKBOOK_BYTES_MAX;
    for index in 0..archive.len() {
        let mut part = archive.by_index(index).map_err(damaged)?.take(rest + 1);
        let size = io::copy(&mut part, &mut io::sink()).map_err(damaged)?;
        rest = rest.checked_sub(size).ok_or(Unreadable::TooLarge)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merged_cell_applies_to_each_of_its_rows() {
        let mut rows: Rows = csv_rows("name,password\na,x\nb\nc", b',').collect();
        fill_down(&mut rows, Dimensions::new((1, 1), (2, 1)), &mut 0).unwrap();
        assert_eq!(rows, csv_rows("name,password\na,x\nb,x\nc", b',').collect::<Rows>());
    }
}
