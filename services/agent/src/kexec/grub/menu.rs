//! The entries and assignments of a generated `grub.cfg`. Conditions are not evaluated.

use std::collections::BTreeMap;

use super::words;

/// `grub-mkconfig` nests one level.
const DEPTH_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Menu {
    items: Vec<Item>,
    /// The unexpanded values that are assigned to each name, in any block.
    assignments: BTreeMap<String, Vec<String>>,
}

#[derive(Debug)]
pub(super) enum Item {
    /// `names` has the title and the id.
    Entry {
        names: Vec<String>,
        lines: Vec<String>,
    },
    Submenu {
        names: Vec<String>,
        items: Vec<Item>,
    },
    /// The command `blscfg`.
    Bls,
}

impl Menu {
    pub(super) fn parse(text: &str) -> Self {
        let text = text.replace("\\\n", "");
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        let mut assignments = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in lines.iter().filter_map(|line| assignment(line)) {
            assignments.entry(name).or_default().push(value);
        }
        Self { items: items(&mut lines.into_iter(), 0), assignments }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn starts_with_bls(&self) -> bool {
        matches!(self.items.first(), Some(Item::Bls))
    }

    pub(super) fn has_named(&self, name: &str) -> bool {
        self.items.iter().any(|it| it.is_named(name))
    }

    pub(super) fn assignments(&self, name: &str) -> impl Iterator<Item = &str> {
        self.assignments.get(name).into_iter().flatten().map(String::as_str)
    }

    /// The item for a value of `default`, in which `>` enters a submenu.
    pub(super) fn select(&self, default: &str) -> Option<&Item> {
        let mut items = &self.items[..];
        let mut selected = None;
        for part in default.split('>') {
            let by_number = part.parse().ok().and_then(|number: usize| items.get(number));
            let item = by_number.or_else(|| items.iter().find(|it| it.is_named(part)))?;
            items = if let Item::Submenu { items, .. } = item { items } else { &[] };
            selected = Some(item);
        }
        selected
    }
}

impl Item {
    fn is_named(&self, name: &str) -> bool {
        match self {
            Self::Entry { names, .. } | Self::Submenu { names, .. } => {
                names.iter().any(|it| it == name)
            }
            Self::Bls => false,
        }
    }
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.strip_prefix("set ").unwrap_or(line).split_once('=')?;
    let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_name.then(|| (name.to_owned(), value.to_owned()))
}

/// The items up to the end of the current block.
fn items<'a>(lines: &mut impl Iterator<Item = &'a str>, depth: usize) -> Vec<Item> {
    let mut items = Vec::new();
    while let Some(line) = lines.next().filter(|line| *line != "}") {
        let command = line.split_whitespace().next().unwrap_or_default();
        match (command, line.ends_with('{')) {
            ("blscfg", _) => items.push(Item::Bls),
            ("submenu", true) if depth < DEPTH_MAX => {
                items.push(Item::Submenu {
                    names: names(line),
                    items: self::items(lines, depth + 1),
                });
            }
            ("menuentry" | "function", true) => {
                let body = lines.take_while(|line| *line != "}").map(str::to_owned).collect();
                items.extend(
                    (command == "menuentry")
                        .then(|| Item::Entry { names: names(line), lines: body }),
                );
            }
            _ => {}
        }
    }
    items
}

/// The title and the id in the first line of an entry or a submenu.
fn names(line: &str) -> Vec<String> {
    let lookup = |name: &str| (name == "menuentry_id_option").then(|| "--id".to_owned());
    let words = words::split(line, lookup).unwrap_or_default();
    let id = words.iter().skip_while(|it| *it != "--id").nth(1);
    words.get(1).into_iter().chain(id).cloned().collect()
}
