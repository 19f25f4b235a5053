//! Root device hints: Ironic's names, operators and comparisons.

use crate::inspection::Disk;
use crate::model::Invalid;
use crate::model::json::parse_bool;

/// The unit of the hint `size`, in bytes.
const GIB: u64 = 1 << 30;

/// Length of `0x` plus the 16 digits of a World Wide Name without its vendor extension.
const SHORT_WWN_CHARACTERS: usize = 18;

/// An invalid hint. The text follows its value.
#[derive(Debug, thiserror::Error)]
enum HintError {
    #[error("is not a whole number of GiB, with or without operator")]
    Size,
    #[error("is neither true nor false")]
    Flag,
    #[error("is not one of the hints {NAMES}")]
    Unknown,
    #[error("has no value")]
    Empty,
}

/// A set of hints. A disk matches the set if it matches every hint.
#[derive(Debug, Clone, PartialEq)]
pub struct DiskHints(Vec<Hint>);

impl DiskHints {
    /// Parses pairs of name and value.
    ///
    /// # Errors
    /// [`Invalid`] for `field`, with the first hint that cannot be parsed.
    pub fn parse<'a>(
        field: &str,
        hints: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Result<Self, Invalid> {
        let parse = |(name, value): (&String, &String)| {
            Hint::parse(name, value).map_err(|reason| {
                Invalid::new(field, &format!("{name}: {value}"), reason.to_string())
            })
        };
        hints.into_iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Whether all hints match the disk.
    #[must_use]
    pub fn matches(&self, disk: &Disk) -> bool {
        self.0.iter().all(|hint| hint.matches(disk))
    }

    /// Whether the hints name a particular disk, as opposed to a kind of disk.
    #[must_use]
    pub fn name_one_disk(&self) -> bool {
        self.name_by_other_than(&[TextProperty::Model, TextProperty::Vendor])
    }

    /// Like [`Self::name_one_disk`], but only by a property that does not depend on the order in
    /// which disks are detected.
    #[must_use]
    pub fn identify_one_disk(&self) -> bool {
        self.name_by_other_than(&[
            TextProperty::Model,
            TextProperty::Vendor,
            TextProperty::Name,
            TextProperty::Hctl,
        ])
    }

    fn name_by_other_than(&self, ignored: &[TextProperty]) -> bool {
        self.0.iter().any(|hint| match hint {
            Hint::Text { property, condition } => {
                !ignored.contains(property)
                    && matches!(
                        condition,
                        TextCondition::Compare(Comparison::Equal, _) | TextCondition::Or(_)
                    )
            }
            Hint::Size(_) | Hint::Rotational(_) => false,
        })
    }

    /// As [`Self::matches`], but a serial number may be in any form that udev has for the disk,
    /// as with ironic-python-agent.
    #[must_use]
    pub fn selects(&self, disk: &Disk) -> bool {
        self.0.iter().all(|hint| hint.matches(disk) || hint.matches_alias(disk))
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Hint {
    Text {
        property: TextProperty,
        condition: TextCondition,
    },
    /// In whole GiB.
    Size(NumberCondition),
    Rotational(bool),
}

/// Properties that are compared as case-insensitive text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TextProperty {
    Model,
    Vendor,
    Serial,
    Wwn,
    WwnWithExtension,
    WwnVendorExtension,
    Name,
    ByPath,
    Hctl,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TextCondition {
    Compare(Comparison, String),
    /// The disk's value contains this one.
    In(String),
    /// The disk's value contains all of these.
    AllIn(Vec<String>),
    /// The disk's value equals one of these.
    Or(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum NumberCondition {
    Compare(Comparison, u64),
    Or(Vec<u64>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// Operators on numbers. A single `=` means "at least".
const NUMBER_OPERATORS: [(&str, Comparison); 7] = [
    ("=", Comparison::GreaterOrEqual),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    ("<=", Comparison::LessOrEqual),
    (">", Comparison::Greater),
    (">=", Comparison::GreaterOrEqual),
];

/// Operators on text.
const TEXT_OPERATORS: [(&str, Comparison); 6] = [
    ("s==", Comparison::Equal),
    ("s!=", Comparison::NotEqual),
    ("s<", Comparison::Less),
    ("s<=", Comparison::LessOrEqual),
    ("s>", Comparison::Greater),
    ("s>=", Comparison::GreaterOrEqual),
];

const NAMES: &str = "model, vendor, serial, wwn, wwn_with_extension, wwn_vendor_extension, name, by_path, hctl, size, rotational";

impl Hint {
    /// Parses the hint `name` with `value`.
    fn parse(name: &str, value: &str) -> Result<Self, HintError> {
        let property = match name {
            "model" => TextProperty::Model,
            "vendor" => TextProperty::Vendor,
            "serial" => TextProperty::Serial,
            "wwn" => TextProperty::Wwn,
            "name" => TextProperty::Name,
            "wwn_with_extension" => TextProperty::WwnWithExtension,
            "wwn_vendor_extension" => TextProperty::WwnVendorExtension,
            "by_path" => TextProperty::ByPath,
            "hctl" => TextProperty::Hctl,
            "size" => {
                return parse_size(value).map(Self::Size).ok_or(HintError::Size);
            }
            "rotational" => {
                return parse_bool(value).map(Self::Rotational).ok_or(HintError::Flag);
            }
            _ => return Err(HintError::Unknown),
        };
        let condition = parse_text(value).ok_or(HintError::Empty)?;
        Ok(Self::Text { property, condition })
    }

    /// Whether `disk` matches the hint.
    fn matches(&self, disk: &Disk) -> bool {
        match self {
            Self::Text { property, condition } => {
                condition.holds(&property.of(disk, condition).to_lowercase())
            }
            Self::Size(condition) => condition.holds(disk.size_bytes / GIB),
            Self::Rotational(rotational) => disk.rotational == *rotational,
        }
    }

    /// Matches udev's forms of the serial number. Only equality applies: `s!=` would hold for some
    /// alias of every disk.
    fn matches_alias(&self, disk: &Disk) -> bool {
        let Self::Text {
            property: TextProperty::Serial,
            condition:
                condition @ (TextCondition::Compare(Comparison::Equal, _) | TextCondition::Or(_)),
        } = self
        else {
            return false;
        };
        let mut aliases = Vec::new();
        let naa = disk.wwn.strip_prefix("0x");

        // ID_SERIAL_SHORT and ID_SERIAL of a SCSI disk.
        aliases.extend(naa.into_iter().flat_map(|naa| [naa.to_owned(), format!("3{naa}")]));
        if !disk.serial.is_empty() {
            // ID_SERIAL of ATA, NVMe and USB disks.
            let Disk { vendor, model, serial, .. } = disk;
            let namespace = disk.name.rsplit('n').next().unwrap_or_default();
            aliases.extend([
                serial.clone(),
                format!("{model} {serial}"),
                format!("{model} {serial} {namespace}"),
                format!("{vendor} {model} {serial}-0:0"),
            ]);
        }

        let udev_form = |alias: &String| alias.split_whitespace().collect::<Vec<_>>().join("_");
        aliases.iter().any(|alias| condition.holds(&udev_form(alias).to_lowercase()))
    }
}

impl TextProperty {
    fn of(self, disk: &Disk, condition: &TextCondition) -> String {
        let split = disk.wwn.split_at_checked(SHORT_WWN_CHARACTERS);
        let (short, extension) =
            split.filter(|_| disk.wwn.starts_with("0x")).unwrap_or((&disk.wwn, ""));
        match self {
            Self::Model => disk.model.clone(),
            Self::Vendor => disk.vendor.clone(),
            Self::Serial => disk.serial.clone(),
            // Ironic's `wwn` excludes the extension; our inventory's includes it.
            Self::Wwn if condition.values().iter().all(|value| value.len() == short.len()) => {
                short.to_owned()
            }
            Self::Wwn | Self::WwnWithExtension => disk.wwn.clone(),
            Self::WwnVendorExtension if extension.is_empty() => String::new(),
            Self::WwnVendorExtension => format!("0x{extension}"),
            Self::Name => disk.name.clone(),
            Self::ByPath => disk.by_path.clone(),
            Self::Hctl => disk.hctl.clone(),
        }
    }
}

impl TextCondition {
    fn values(&self) -> &[String] {
        match self {
            Self::Compare(_, value) | Self::In(value) => std::slice::from_ref(value),
            Self::AllIn(values) | Self::Or(values) => values,
        }
    }

    fn holds(&self, found: &str) -> bool {
        match self {
            Self::Compare(comparison, value) => comparison.holds(found, value.as_str()),
            Self::In(value) => found.contains(value.as_str()),
            Self::AllIn(values) => values.iter().all(|value| found.contains(value.as_str())),
            Self::Or(values) => values.iter().any(|value| found == value),
        }
    }
}

impl NumberCondition {
    fn holds(&self, found: u64) -> bool {
        match self {
            Self::Compare(comparison, value) => comparison.holds(found, *value),
            Self::Or(values) => values.contains(&found),
        }
    }
}

impl Comparison {
    fn holds<T: PartialOrd>(self, found: T, value: T) -> bool {
        match self {
            Self::Equal => found == value,
            Self::NotEqual => found != value,
            Self::Less => found < value,
            Self::LessOrEqual => found <= value,
            Self::Greater => found > value,
            Self::GreaterOrEqual => found >= value,
        }
    }
}

/// Splits `value` into its leading operator and the rest.
fn split_operator(value: &str) -> (&str, &str) {
    value.split_once(char::is_whitespace).map_or((value, ""), |(head, tail)| (head, tail.trim()))
}

fn comparison(operators: &[(&str, Comparison)], operator: &str) -> Option<Comparison> {
    operators.iter().find(|(name, _)| *name == operator).map(|(_, comparison)| *comparison)
}

/// Without an operator, the whole text is compared for equality; values such as models contain
/// spaces.
fn parse_text(value: &str) -> Option<TextCondition> {
    let value = value.trim().to_lowercase();
    let (operator, rest) = split_operator(&value);
    let values = |word: &str| -> Vec<String> {
        let words = rest.split(word).map(|part| part.trim().to_owned());
        words.filter(|part| !part.is_empty()).collect()
    };
    let condition = match operator {
        "<in>" => TextCondition::In(rest.to_owned()),
        "<all-in>" => TextCondition::AllIn(rest.split_whitespace().map(str::to_owned).collect()),
        "<or>" => TextCondition::Or(values("<or>")),
        _ => match comparison(&TEXT_OPERATORS, operator) {
            Some(comparison) => TextCondition::Compare(comparison, rest.to_owned()),
            None => TextCondition::Compare(Comparison::Equal, value.clone()),
        },
    };
    let has_value = match &condition {
        TextCondition::Compare(_, value) | TextCondition::In(value) => !value.is_empty(),
        TextCondition::AllIn(values) | TextCondition::Or(values) => !values.is_empty(),
    };
    has_value.then_some(condition)
}

/// A number without an operator is compared for equality.
fn parse_size(value: &str) -> Option<NumberCondition> {
    let value = value.trim();
    // The space after the operator is optional.
    let (operator, rest) = value.split_at(value.find(|c: char| c.is_ascii_digit())?);
    let operator = operator.trim();
    if operator == "<or>" {
        let numbers = rest.split("<or>").map(|number| number.trim().parse().ok());
        return numbers.collect::<Option<_>>().map(NumberCondition::Or);
    }
    if let Some(comparison) = comparison(&NUMBER_OPERATORS, operator) {
        return rest.parse().ok().map(|number| NumberCondition::Compare(comparison, number));
    }
    value.parse().ok().map(|number| NumberCondition::Compare(Comparison::Equal, number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk() -> Disk {
        Disk {
            name: "/dev/sda".to_owned(),
            size_bytes: 64 * GIB + GIB / 2,
            model: "Samsung SSD 980 PRO".to_owned(),
            serial: "S5GX".to_owned(),
            wwn: "0x5002538F".to_owned(),
            hctl: "0:0:0:0".to_owned(),
            ..Disk::default()
        }
    }

    #[test]
    fn matches_applies_ironic_operators() {
        let cases = [
            ("serial", "s5gx", true),
            ("serial", "S5G", false),
            ("model", "samsung ssd 980 pro", true),
            ("model", "s== Samsung SSD 980 PRO", true),
            ("model", "s!= Samsung SSD 980 PRO", false),
            ("model", "s< t", true),
            ("model", "s>= t", false),
            ("model", "<in> ssd 980", true),
            ("model", "<in> intel", false),
            ("model", "<all-in> PRO samsung", true),
            ("model", "<all-in> pro intel", false),
            ("model", "<or> intel <or> Samsung SSD 980 PRO", true),
            ("model", "<or> intel <or> samsung", false),
            ("name", "/dev/sda", true),
            ("wwn", "0x5002538f", true),
            ("hctl", "0:0:0:0", true),
            ("vendor", "s!= ATA", true),
            ("size", "64", true),
            ("size", "65", false),
            ("size", "= 60", true),
            ("size", "= 65", false),
            ("size", "== 64", true),
            ("size", "!= 64", false),
            ("size", ">= 64", true),
            ("size", ">=64", true),
            ("size", "> 64", false),
            ("size", "< 65", true),
            ("size", "<= 63", false),
            ("size", "<or> 32 <or> 64", true),
            ("rotational", "False", true),
            ("rotational", "1", false),
        ];
        for (name, value, expected) in cases {
            let hint = Hint::parse(name, value).unwrap();
            assert_eq!(hint.matches(&disk()), expected, "{name}: {value}");
        }
    }

    #[test]
    fn parse_names_invalid_hint() {
        let wrong = [
            ("size", "large"),
            ("size", ">="),
            ("size", "<range-in> [ 10 20 ]"),
            ("rotational", "maybe"),
            ("model", "<in>"),
            ("model", " "),
            ("colour", "blue"),
        ];
        for (name, value) in wrong {
            let hints = [(name.to_owned(), value.to_owned())];
            let pairs = hints.iter().map(|(name, value)| (name, value));
            let error = DiskHints::parse("root_device", pairs).unwrap_err();
            assert!(error.to_string().contains(&format!("{name}: {value}")), "{error}");
        }
    }

    #[test]
    fn wwn_matches_with_and_without_its_extension() {
        let disk = Disk { wwn: "0x6d0946606b2a1c002a3b4c5d6e7f8091".to_owned(), ..disk() };
        for (name, value, expected) in [
            ("wwn", "0x6d0946606b2a1c00", true),
            ("wwn", "s!= 0x6d0946606b2a1c00", false),
            ("wwn", disk.wwn.as_str(), true),
            ("wwn_with_extension", disk.wwn.as_str(), true),
            ("wwn_with_extension", "0x6d0946606b2a1c00", false),
            ("wwn_vendor_extension", "0x2a3b4c5d6e7f8091", true),
        ] {
            assert_eq!(
                Hint::parse(name, value).unwrap().matches(&disk),
                expected,
                "{name} {value}"
            );
        }
    }

    #[test]
    fn identify_one_disk_ignores_name_and_hctl() {
        for (hint, identifies) in
            [("name", false), ("hctl", false), ("serial", true), ("wwn", true)]
        {
            let given =
                std::collections::BTreeMap::from([(hint.to_owned(), "/dev/sda".to_owned())]);
            let hints = DiskHints::parse("root_device", &given).unwrap();
            assert_eq!(
                (hints.name_one_disk(), hints.identify_one_disk()),
                (true, identifies),
                "{hint}"
            );
        }
    }
}
