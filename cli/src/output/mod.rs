//! Prints resources as tables or machine-readable data. Makes no RPCs.

mod escape;
pub(crate) mod file;
mod message;
mod table;

use std::io::Write;
use std::time::SystemTime;

pub(crate) use bessemer_wire::quantity;
use prost::{Message, Name};
use serde::Serialize;

pub(crate) use escape::{escaped, escaped_with_styles};
pub(crate) use message::{MessageError, from_json, json};
pub(crate) use table::{Table, fields};

use crate::failure::Failure;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// A table.
    Table,
    /// A table with more columns.
    Wide,
    /// JSON with the field names of the API.
    Json,
    /// YAML with the field names of the API.
    Yaml,
    /// One name per line, or the id if there is no name.
    Name,
}

/// A column of a table of `T`.
pub(crate) struct Column<T: 'static> {
    pub title: &'static str,
    /// Whether only `-o wide` shows it.
    pub wide: bool,
    /// Formats an item's cell, given the current time.
    pub cell: fn(&T, SystemTime) -> String,
}

/// The human-readable form of a resource type.
pub(crate) struct View<T: 'static> {
    pub columns: &'static [Column<T>],
    /// The output of `-o name`.
    pub name: fn(&T) -> String,
    /// The titles and values of the detail view.
    pub fields: fn(&T, SystemTime) -> Vec<(&'static str, String)>,
}

impl<T> View<T> {
    pub(crate) fn table(&self, items: &[T], wide: bool, now: SystemTime) -> Table {
        let columns = || self.columns.iter().filter(|column| wide || !column.wide);
        let mut table = Table::new(columns().map(|column| column.title));
        for item in items {
            table.row(columns().map(|column| (column.cell)(item, now)).collect());
        }
        table
    }
}

impl Format {
    /// Prints several resources.
    pub(crate) fn list<T: Message + Name>(
        self,
        items: &[T],
        view: &View<T>,
    ) -> Result<(), Failure> {
        match self {
            Self::Json | Self::Yaml => self.data(&items.iter().map(json).collect::<Vec<_>>()),
            Self::Name => {
                print(&items.iter().map(|item| (view.name)(item) + "\n").collect::<String>())
            }
            Self::Table | Self::Wide => {
                let table = view.table(items, self == Self::Wide, SystemTime::now());
                print(&table.render())
            }
        }
    }

    /// Prints one resource in detail.
    pub(crate) fn show<T: Message + Name>(self, item: &T, view: &View<T>) -> Result<(), Failure> {
        match self {
            Self::Json | Self::Yaml => self.data(&json(item)),
            Self::Name => print(&((view.name)(item) + "\n")),
            Self::Table | Self::Wide => print(&fields(&(view.fields)(item, SystemTime::now()))),
        }
    }

    /// Whether the output is JSON or YAML.
    pub(crate) fn is_data(self) -> bool {
        matches!(self, Self::Json | Self::Yaml)
    }

    /// Whether the output is human-readable.
    pub(crate) fn is_prose(self) -> bool {
        matches!(self, Self::Table | Self::Wide)
    }

    /// Prints data: YAML when asked for, else JSON.
    pub(crate) fn data(self, data: &impl Serialize) -> Result<(), Failure> {
        let json = || {
            serde_json::to_string_pretty(data)
                .map(|text| text + "\n")
                .map_err(|error| error.to_string())
        };
        let text = match self {
            Self::Yaml => match bessemer_text::yaml::to_string(data) {
                // The writer leaves characters that reverse the direction of text as they are.
                // JSON, which is YAML, escapes them.
                Ok(text) if escaped(&text) != text => json(),
                written => written.map_err(|error| error.to_string()),
            },
            Self::Json | Self::Table | Self::Wide | Self::Name => json(),
        };
        let text =
            text.map_err(|error| Failure::failed(format!("cannot print the response: {error}")))?;
        print(&text)
    }
}

/// Writes to standard output, with control characters escaped. A broken pipe ends the program
/// without an error.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_unescaped(&escaped(text))
}

/// Prints without escaping, for text with this program's styles.
pub(crate) fn print_unescaped(text: &str) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(Failure::from_output)
}
