//! Tables of machines. Each row becomes an entry with the keys of instackenv.json.

use bessemer_domain::node::safety_key_like;
use serde_json::{Value, json};

use super::columns::{self, Field, meaning};
use super::sheet::{self, Rows};
use super::{Inventory, Options, Unreadable, matching};

/// Number of leading rows that are searched for the header.
const TITLE_ROWS_MAX: usize = 30;

/// As many as a workbook can have.
const COLUMNS_MAX: usize = 16_384;

/// The index of the header among the rows, and the number of columns in it that are understood.
fn header(rows: &[(u64, Vec<String>)], options: &Options) -> Option<(usize, usize)> {
    rows.iter().take(TITLE_ROWS_MAX).enumerate().find_map(|(index, (_, cells))| {
        let fields: Vec<_> = cells.iter().filter_map(|cell| meaning(cell, options).0).collect();
        // A row of data can have the cells `ipmi` and `password`.
        let is_data = cells.iter().any(|cell| cell.trim().parse::<std::net::IpAddr>().is_ok());
        let locates = |field: &Field| *field == Field::Address || Field::OF_SCAN.contains(field);
        let is_header = (fields.len() > 1 || options.scans || !options.columns.is_empty())
            && fields.iter().any(locates);
        (is_header && !is_data && cells.len() <= COLUMNS_MAX).then_some((index, fields.len()))
    })
}

/// `None` if the file has no table of machines.
pub(super) fn read(bytes: &[u8], options: &Options) -> Result<Option<Inventory>, Unreadable> {
    let mut inventory = Inventory::default();
    let mut sheets = if bytes.starts_with(b"PK\x03\x04") {
        sheet::workbook(bytes, options, &mut inventory.warnings)?
    } else {
        vec![(String::new(), csv(bytes, options)?)]
    };
    sheets.retain(|(_, rows)| !rows.is_empty());
    let has_several = sheets.iter().filter(|it| header(&it.1, options).is_some()).count() > 1;
    let mut all_headers = Vec::new();
    for (name, rows) in &sheets {
        let Some((start, _)) = header(rows, options) else {
            inventory
                .warnings
                .push(format!("sheet `{name}` is left out: no header names a BMC address"));
            continue;
        };
        let prefix = if has_several { format!("sheet `{name}`, ") } else { String::new() };
        if start > 0 {
            inventory.warnings.push(format!(
                "{prefix}row {} is the header; the rows above it are left out",
                rows[start].0
            ));
        }
        inventory.add_table(&prefix, &rows[start..], options)?;
        all_headers.extend(rows[start].1.iter().cloned());
    }
    columns::check_options(&all_headers, options, &mut inventory)?;
    Ok((!all_headers.is_empty()).then_some(inventory))
}

fn is_comment(cells: &[String]) -> bool {
    cells[0].starts_with('#')
}

fn csv(bytes: &[u8], options: &Options) -> Result<Rows, Unreadable> {
    let text = sheet::text(bytes)?;
    let found = b"|\t;,".iter().filter_map(|separator| {
        let first: Rows = sheet::csv_rows(&text, *separator).take(TITLE_ROWS_MAX).collect();
        header(&first, options).map(|(start, known)| (*separator, start, known))
    });
    let Some((separator, start, _)) = found.max_by_key(|it| it.2) else { return Ok(Rows::new()) };
    sheet::check_quotes(&text, separator)?;
    let rows: Rows = sheet::csv_rows(&text, separator).collect();
    let width = rows[start].1.len();
    let data = || rows[start + 1..].iter().filter(|(_, cells)| !is_comment(cells));
    // Some programs end every row with a separator.
    let usual = data().map(|(_, cells)| cells.len()).min().unwrap_or_default().max(width);
    let has_surplus = |cells: &[String]| {
        cells.len() > usual || cells.iter().skip(width).any(|it| !it.trim().is_empty())
    };
    if let Some((number, _)) = data().find(|(_, cells)| has_surplus(cells)) {
        return Err(Unreadable::Surplus(format!("row {number}")));
    }
    // Two ditto marks quote the rows between them.
    let holds_row = |cell: &String| {
        cell.lines().skip(1).any(|line| line.split(char::from(separator)).count() >= width)
    };
    if let Some((number, _)) = data().find(|(_, cells)| cells.iter().any(holds_row)) {
        return Err(Unreadable::Quote(*number));
    }
    Ok(rows)
}

impl Inventory {
    /// The first of `rows` is the header.
    fn add_table(
        &mut self,
        prefix: &str,
        rows: &[(u64, Vec<String>)],
        options: &Options,
    ) -> Result<(), Unreadable> {
        let mut headers: Vec<_> = rows[0].1.iter().map(|it| it.trim().to_owned()).collect();
        headers.resize(
            rows.iter().map(|it| it.1.len()).max().unwrap_or(0).min(COLUMNS_MAX),
            String::new(),
        );
        let fields = columns::assign(&headers, &rows[1..], options)?;
        let mut left_out = Vec::new();
        for (index, (header, field)) in headers.iter().zip(&fields).enumerate() {
            let mut cells = rows[1..].iter().filter_map(|(_, cells)| cells.get(index));
            match field {
                Some(
                    field @ (Field::Address | Field::Port | Field::Username | Field::Password),
                ) => {
                    self.mapping.push(format!("{prefix}column `{header}`: BMC {field}"));
                }
                Some(field) => self.mapping.push(format!("{prefix}column `{header}`: {field}")),
                None if cells.all(|cell| cell.trim().is_empty()) => {}
                None if header.is_empty() => {
                    left_out.push(format!("number {} (no header)", index + 1))
                }
                None => match safety_key_like(header) {
                    Some(right) => return Err(Unreadable::Protection(header.clone(), right)),
                    None => left_out.push(format!("`{header}`")),
                },
            }
        }
        if !left_out.is_empty() {
            self.warnings.push(format!(
                "{prefix}columns left out: {}; --column or --extra-column uses one",
                left_out.join(", ")
            ));
        }
        for row @ (number, cells) in &rows[1..] {
            let place = format!("{prefix}row {number}");
            if is_comment(cells) || *cells == rows[0].1 {
                self.warnings
                    .push(format!("{place} is left out: it starts with # or repeats the header"));
                continue;
            }
            if header(std::slice::from_ref(row), options).is_some_and(|(_, known)| known > 2) {
                return Err(Unreadable::SecondHeader(place));
            }
            let mut node = json!({"mac": []});
            for (index, cell) in cells.iter().enumerate().filter(|it| !it.1.trim().is_empty()) {
                let Some(field) = fields.get(index).copied().flatten() else { continue };
                let header = &headers[index];
                if cell.trim().contains('\n')
                    && ![Field::Mac, Field::Extra, Field::Ignore].contains(&field)
                {
                    return Err(Unreadable::LineBreak(place, header.clone()));
                }
                if cell == sheet::NO_VALUE && field != Field::Ignore {
                    return Err(Unreadable::NoValue(place, header.clone()));
                }
                // A table whose header is padded has padded cells.
                if field == Field::Password && cell != cell.trim() && rows[0].1[index] == *header {
                    self.warnings
                        .push(format!("{place}: the spaces around the password are left out"));
                }
                set(&mut node, field, header, cell.trim());
            }
            self.entries.push((place, node));
        }
        Ok(())
    }
}

fn set(node: &mut Value, field: Field, header: &str, text: &str) {
    let key = match field {
        Field::Name => "name",
        Field::Address => "pm_addr",
        Field::Serial => matching::SERIAL_KEY,
        Field::BmcMac => matching::MAC_KEY,
        Field::Port => "pm_port",
        Field::Username => "pm_user",
        Field::Password => "pm_password",
        Field::Driver => "pm_type",
        Field::ResourceClass => "resource_class",
        Field::Architecture => "arch",
        Field::SystemId => "pm_system_id",
        Field::IpmiVersion => "power_driver",
        Field::IpmiCipherSuite => "cipher_suite_id",
        Field::IpmiPrivilege => "privilege_level",
        Field::IpmiKey => "k_g",
        Field::Mac => {
            return node["mac"].as_array_mut().into_iter().for_each(|all| all.push(text.into()));
        }
        Field::Extra => return node["extra"][header] = text.into(),
        Field::Ignore => return,
    };
    node[key] = text.into();
}
