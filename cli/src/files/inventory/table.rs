//! Spreadsheets of machines, as CSV or XLSX. Each row becomes a node in Ironic's form. Pure.

use std::io::Cursor;

use calamine::{Reader, Xlsx};
use serde_json::{Value, json};

/// Rows in which the header is looked for.
const TITLE_ROWS_MAX: usize = 30;

/// Header prefixes that refer to the BMC.
const BMC: [&str; 9] = ["bmc", "ipmi", "idrac", "drac", "ilo", "redfish", "xcc", "imm", "oob"];

/// The same for words that may also mean the host's own management network.
const MAYBE_BMC: [&str; 4] = ["management", "mgmt", "power", "pm"];

/// Cells by the number of their row.
type Rows = Vec<(u64, Vec<String>)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd)]
enum Column {
    Name,
    /// The number says how clearly the header names the BMC, from 0 to 2. The clearest column counts.
    Address(u8),
    Username(u8),
    Password(u8),
    Mac,
    Driver,
    ResourceClass,
    Other,
}

fn column(header: &str) -> Column {
    let all: String =
        header.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    let after = |prefixes: &[&str], rank| {
        prefixes.iter().find_map(|prefix| Some((all.strip_prefix(prefix)?, rank)))
    };
    let (word, rank) = after(&BMC, 2).or_else(|| after(&MAYBE_BMC, 1)).unwrap_or((&all, 0));
    // As in `iDRAC9 IP`.
    let word =
        if rank == 2 { word.trim_start_matches(|it: char| it.is_ascii_digit()) } else { word };
    match (word, rank) {
        ("" | "host" | "hostname", 2)
        | (
            "ip" | "ipv4" | "ipv4address" | "address" | "addr" | "ipaddress" | "ipaddr" | "url",
            _,
        ) => Column::Address(rank),
        ("user" | "username" | "login", _) => Column::Username(rank),
        ("password" | "pass" | "passwd" | "pwd" | "pw", _) => Column::Password(rank),
        ("driver" | "protocol", _) | ("type", 1..) => Column::Driver,
        (
            "name" | "hostname" | "host" | "node" | "nodename" | "server" | "servername"
            | "machine" | "machinename",
            0,
        ) => Column::Name,
        ("resourceclass", 0) => Column::ResourceClass,
        (_, 0)
            if word.replace("machine", "").contains("mac")
                && !BMC.iter().any(|name| word.ends_with(name)) =>
        {
            Column::Mac
        }
        _ => Column::Other,
    }
}

/// The index of the header among the rows, and the number of columns in it that are understood.
fn header(rows: &Rows) -> Option<(usize, usize)> {
    rows.iter().take(TITLE_ROWS_MAX).enumerate().find_map(|(index, (_, cells))| {
        let columns: Vec<_> =
            cells.iter().map(|cell| column(cell)).filter(|it| *it != Column::Other).collect();
        (columns.len() > 1 && columns.iter().any(|it| matches!(it, Column::Address(_))))
            .then_some((index, columns.len()))
    })
}

fn csv_rows(text: &str, separator: u8) -> Rows {
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let row = |record: csv::StringRecord| {
        // The reader's position is before the empty lines that it skipped.
        let start = record.position().map_or(0, |at| at.byte() as usize);
        let skipped = text[start..].bytes().take_while(|byte| *byte == b'\n').count() as u64;
        (
            record.position().map_or(0, csv::Position::line) + skipped,
            record.iter().map(str::to_owned).collect(),
        )
    };
    reader.records().filter_map(Result::ok).map(row).collect()
}

fn sheets(bytes: &[u8]) -> Result<Vec<Rows>, calamine::XlsxError> {
    let mut book = Xlsx::new(Cursor::new(bytes))?;
    let mut sheets = Vec::new();
    for name in book.sheet_names() {
        // Cell by cell, because a stray cell far out would make the whole range huge.
        let (mut cells, mut rows) = (book.worksheet_cells_reader(&name)?, Rows::new());
        while let Some(cell) = cells.next_cell()? {
            let (row, column) =
                (u64::from(cell.get_position().0) + 1, cell.get_position().1 as usize);
            if rows.last().is_none_or(|(last, _)| *last != row) {
                rows.push((row, Vec::new()));
            }
            if let Some((_, texts)) = rows.last_mut().filter(|_| column < 256) {
                texts.resize(texts.len().max(column + 1), String::new());
                texts[column] = calamine::Data::from(cell.get_value().clone()).to_string();
            }
        }
        sheets.push(rows);
    }
    Ok(sheets)
}

/// The nodes with their places in the file, or `None` if it has no table of machines.
pub(super) fn nodes(
    bytes: &[u8],
    extra: &[String],
    warnings: &mut Vec<String>,
) -> Result<Option<Vec<(String, Value)>>, String> {
    let tables = if bytes.starts_with(b"PK\x03\x04") {
        sheets(bytes).map_err(|error| format!("it is not an XLSX workbook: {error}"))?
    } else {
        // Excel's plain CSV has the code page of Windows.
        let text = bessemer_runtime::text::decode(bytes)
            .unwrap_or_else(|_| encoding_rs::WINDOWS_1252.decode(bytes).0.replace("\r\n", "\n"));
        let all = b",;\t|".iter().map(|separator| csv_rows(&text, *separator));
        all.max_by_key(|rows| header(rows).map(|(_, known)| known)).into_iter().collect()
    };
    let tables: Vec<_> = tables.iter().filter_map(|rows| Some(&rows[header(rows)?.0..])).collect();
    let mut found = Vec::new();
    for (rows, sheet) in tables.iter().zip(1..) {
        let headers = &rows[0].1;
        let columns = columns(headers, extra, warnings)?;
        let has_content = |cells: &[String]| {
            cells.iter().any(|cell| !cell.trim().is_empty()) && !cells[0].starts_with('#')
        };
        for (number, cells) in rows[1..].iter().filter(|(_, cells)| has_content(cells)) {
            let place = if tables.len() > 1 {
                format!("table {sheet}, row {number}")
            } else {
                format!("row {number}")
            };
            found.push((place, node(headers, &columns, cells)));
        }
    }
    Ok((!tables.is_empty()).then_some(found))
}

/// The meaning of each column. A column that is not understood may hold a secret, so it is stored only if it is among `extra`.
fn columns(
    headers: &[String],
    extra: &[String],
    warnings: &mut Vec<String>,
) -> Result<Vec<Option<Column>>, String> {
    let all: Vec<_> = headers.iter().map(|header| column(header)).collect();
    let mut columns = Vec::new();
    for (index, header) in headers.iter().map(|header| header.trim()).enumerate() {
        let own = all[index];
        let has_clearer = all.iter().any(|other| {
            std::mem::discriminant(other) == std::mem::discriminant(&own) && *other > own
        });
        let earlier = all[..index]
            .iter()
            .position(|other| *other == own)
            .filter(|_| ![Column::Mac, Column::Other].contains(&own));
        columns.push(match earlier {
            Some(earlier) if !has_clearer && own != Column::Name => return Err(format!("columns `{}` and `{header}` mean the same; rename one", headers[earlier].trim())),
            None if !has_clearer && own != Column::Other => Some(own),
            _ if extra.iter().any(|name| name.eq_ignore_ascii_case(header)) => Some(Column::Other),
            _ => {
                warnings.extend((!header.is_empty()).then(|| format!("column `{header}` is left out; --extra-column keeps one in the nodes' `extra`")));
                None
            }
        });
    }
    Ok(columns)
}

/// A row with the keys of instackenv.json.
fn node(headers: &[String], columns: &[Option<Column>], cells: &[String]) -> Value {
    let (mut node, mut addresses) = (json!({}), Vec::new());
    for ((header, column), cell) in
        headers.iter().zip(columns).zip(cells).filter(|(_, cell)| !cell.trim().is_empty())
    {
        let text = cell.trim();
        match column {
            Some(Column::Name) => node["name"] = text.into(),
            Some(Column::Address(_)) => node["pm_addr"] = text.into(),
            Some(Column::Username(_)) => node["pm_user"] = text.into(),
            Some(Column::Password(_)) => node["pm_password"] = text.into(),
            Some(Column::Driver) => node["pm_type"] = text.to_lowercase().into(),
            Some(Column::ResourceClass) => node["resource_class"] = text.into(),
            Some(Column::Mac) => {
                addresses.extend(text.split([',', ';', ' ', '\n']).filter(|it| !it.is_empty()))
            }
            Some(Column::Other) => node["extra"][header.trim()] = text.into(),
            None => {}
        }
    }
    node["mac"] = addresses.into();
    node
}
