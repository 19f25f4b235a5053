//! Decides what the columns of a table mean.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;

use super::{Inventory, Options, Unreadable};

/// Words for the BMC. A longer one comes before a word that it contains.
const BMC: [&str; 18] = [
    "ibmc",
    "bmc",
    "ipmi",
    "idrac",
    "drac",
    "ilom",
    "ilo",
    "redfish",
    "xcc",
    "imm",
    "oob",
    "cimc",
    "irmc",
    "xclarity",
    "outofband",
    "lightsout",
    "power",
    "pm",
];

/// Words that may also mean the host's own management network.
const MANAGEMENT: [&str; 2] = ["management", "mgmt"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Field {
    Name,
    Address,
    Port,
    Username,
    Password,
    Mac,
    Serial,
    BmcMac,
    Driver,
    ResourceClass,
    Architecture,
    SystemId,
    IpmiVersion,
    IpmiCipherSuite,
    IpmiPrivilege,
    IpmiKey,
    Extra,
    Ignore,
}

impl Field {
    /// The fields by which a scan finds a BMC.
    pub(super) const OF_SCAN: [Self; 2] = [Self::Serial, Self::BmcMac];
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().unwrap_or_default().get_name())
    }
}

/// `--column FIELD=HEADER`.
#[derive(Debug, Clone)]
pub(crate) struct Choice(Field, String);

impl FromStr for Choice {
    type Err = InvalidColumn;

    fn from_str(text: &str) -> Result<Self, InvalidColumn> {
        let parse = |(field, header): (&str, &str)| {
            Some(Self(Field::from_str(field, true).ok()?, header.to_owned()))
        };
        text.split_once('=').and_then(parse).ok_or(InvalidColumn)
    }
}

/// The certainty that a header refers to the BMC. The most certain column for a field is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Clarity {
    Plain,
    Management,
    Bmc,
    Chosen,
}

fn is_same(name: &str, header: &str) -> bool {
    name.trim().to_lowercase() == header.trim().to_lowercase()
}

fn letters(header: &str) -> String {
    header.to_lowercase().chars().filter(|it| it.is_alphanumeric()).collect()
}

/// The header without one of `words` at its start or end, as in `iDRAC9 IP` and `IP (iLO 5)`.
fn without<'a>(header: &'a str, words: &[&str]) -> Option<&'a str> {
    words.iter().find_map(|word| {
        let after = header.strip_prefix(word).map(|rest| rest.trim_start_matches(char::is_numeric));
        after.or_else(|| header.trim_end_matches(char::is_numeric).strip_suffix(word))
    })
}

/// A scan finds the address itself, and only a scan uses the values by which it does so.
pub(super) fn meaning(header: &str, options: &Options) -> (Option<Field>, Clarity) {
    let (field, clarity) = any_meaning(header, options);
    let unused: &[_] = if options.scans { &[Field::Address, Field::Port] } else { &Field::OF_SCAN };
    (field.filter(|field| !unused.contains(field)), clarity)
}

fn any_meaning(header: &str, options: &Options) -> (Option<Field>, Clarity) {
    use Clarity::{Bmc, Management, Plain};
    if let Some(choice) = options.columns.iter().find(|it| is_same(&it.1, header)) {
        return (Some(choice.0), Clarity::Chosen);
    }
    // With its hyphen only: MAAS's `system_id` is not that of Redfish.
    match Field::from_str(header.trim(), true) {
        Ok(Field::Extra | Field::Ignore) | Err(_) => {}
        Ok(field) => return (Some(field), Plain),
    }
    let whole = letters(header).replace("powerparameters", "");
    let mut word = whole.as_str();
    let mut clarity = Plain;
    while let Some((rest, found)) = without(word, &BMC)
        .zip(Some(Bmc))
        .or_else(|| without(word, &MANAGEMENT).zip(Some(Management)))
    {
        word = rest;
        clarity = clarity.max(found);
    }
    let field = match (whole.as_str(), word, clarity) {
        ("power" | "pm", ..) => return (None, Plain),
        ("powerdriver", ..) => Field::IpmiVersion,
        // `BMC port` may be that of a switch.
        ("ipmiport" | "pmport" | "redfishport", ..) => Field::Port,
        _ if header.trim() == "bmc_port" => Field::Port,
        (_, "" | "host" | "hostname" | "fqdn", Bmc)
        | (
            _,
            "ip" | "ipv4" | "ipv4address" | "address" | "addr" | "ipaddress" | "ipaddr" | "url",
            _,
        ) => Field::Address,
        (_, "user" | "username" | "login", _) => Field::Username,
        (_, "password" | "pass" | "passwd" | "pwd" | "pw", _) => Field::Password,
        (_, "defaultpassword" | "factorypassword" | "initialpassword" | "uniquepassword", _)
            if options.scans =>
        {
            Field::Password
        }
        (_, "driver" | "protocol", _) | (_, "type", Bmc | Management) => Field::Driver,
        (_, "systemid", Bmc) => Field::SystemId,
        (_, "ciphersuite" | "ciphersuiteid", _) => Field::IpmiCipherSuite,
        (_, "privilegelevel" | "privlevel", _) => Field::IpmiPrivilege,
        _ if header.trim().ends_with("k_g") => Field::IpmiKey,
        (
            "name" | "hostname" | "host" | "node" | "nodename" | "server" | "servername"
            | "machine" | "machinename" | "devicename",
            ..,
        ) => Field::Name,
        (
            "serial" | "serialnumber" | "serialno" | "sn" | "servicetag" | "systemserial"
            | "systemserialnumber" | "systemsn",
            ..,
        ) => Field::Serial,
        (_, "mac" | "macaddress" | "macaddr", Bmc | Management) => Field::BmcMac,
        ("resourceclass", ..) => Field::ResourceClass,
        ("arch" | "architecture" | "cpuarch", ..) => Field::Architecture,
        _ if ["switch", "gateway", "router"].iter().any(|it| word.contains(it)) => {
            return (None, clarity);
        }
        (_, _, Plain) if word.replace("machine", "").contains("mac") => Field::Mac,
        _ => return (None, clarity),
    };
    (Some(field), clarity)
}

/// The field of each column. One that is not understood may hold a secret, so it is stored only on
/// request.
pub(super) fn assign(
    headers: &[String],
    rows: &[(u64, Vec<String>)],
    options: &Options,
) -> Result<Vec<Option<Field>>, Unreadable> {
    let all: Vec<_> = headers.iter().map(|header| meaning(header, options)).collect();
    let mut fields = Vec::new();
    for (header, &(field, clarity)) in headers.iter().zip(&all) {
        let is_extra = options.extra_columns.iter().any(|name| is_same(name, header));
        let field =
            field.filter(|_| all.iter().all(|other| other.0 != field || other.1 <= clarity));
        let earlier = fields.iter().position(|other| *other == field);
        let field = match (field, earlier) {
            (Some(Field::Architecture), _) if is_extra => None,
            (Some(Field::Mac | Field::Extra | Field::Ignore) | None, _) | (_, None) => field,
            (Some(Field::Name | Field::Architecture), _) => None,
            (_, Some(earlier)) if is_same(&headers[earlier], header) => {
                return Err(Unreadable::SameHeader(header.clone()));
            }
            (Some(field), Some(earlier)) => {
                return Err(Unreadable::Ambiguous(field, headers[earlier].clone(), header.clone()));
            }
        };
        fields.push(field.or_else(|| is_extra.then_some(Field::Extra)));
    }
    // Anywhere but next to the address, `port` may be that of a switch or a power strip.
    for index in 0..fields.len() {
        let follows_address = index > 0 && fields[index - 1] == Some(Field::Address);
        if all[index] == (Some(Field::Port), Clarity::Plain) && !follows_address {
            fields[index] =
                options.extra_columns.iter().any(|it| is_same(it, "port")).then_some(Field::Extra);
        }
    }
    check_address(headers, &fields, &all, rows)?;
    Ok(fields)
}

/// The password goes to the address. A header that does not name the BMC is therefore trusted only
/// in a table that describes nothing but BMCs.
fn check_address(
    headers: &[String],
    fields: &[Option<Field>],
    meanings: &[(Option<Field>, Clarity)],
    rows: &[(u64, Vec<String>)],
) -> Result<(), Unreadable> {
    let address = fields.iter().position(|it| *it == Some(Field::Address));
    let Some(address) = address.filter(|index| meanings[*index].1 < Clarity::Bmc) else {
        return Ok(());
    };
    let cells =
        |index: usize| rows.iter().filter_map(move |(_, cells)| Some(cells.get(index)?.trim()));
    let has_other_columns = fields.iter().enumerate().any(|(index, field)| {
        matches!(field, None | Some(Field::Extra | Field::Ignore))
            && cells(index).any(|cell| !cell.is_empty())
    });
    let has = |field| fields.contains(&Some(field));
    let clarity = meanings[address].1;
    // A list of hosts, such as DHCP reservations, has neither a login nor our own header.
    let is_for_bmcs = [Field::Username, Field::Password, Field::Driver].into_iter().any(has)
        || is_same(&headers[address], "address");
    // NetBox's `IP Address`, which has a prefix length, is the host's.
    let has_prefix = clarity == Clarity::Plain
        && cells(address).any(|cell| cell.contains('/') && !cell.contains("://"));
    let has_clearer_header = meanings.iter().any(|it| it.1 > clarity && it.1 != Clarity::Chosen);
    if has_other_columns || !is_for_bmcs || has_prefix || has_clearer_header {
        return Err(Unreadable::MayBeHost(headers[address].clone()));
    }
    Ok(())
}

/// Checks that the options name columns that exist.
pub(super) fn check_options(
    headers: &[String],
    options: &Options,
    inventory: &mut Inventory,
) -> Result<(), Unreadable> {
    let is_missing = |name: &&String| !headers.iter().any(|header| is_same(name, header));
    for name in options.extra_columns.iter().filter(is_missing) {
        inventory
            .warnings
            .push(format!("--extra-column names `{name}`, but no column has that header"));
    }
    let unused = options.columns.iter().find(|it| !options.scans && Field::OF_SCAN.contains(&it.0));
    if let Some(Choice(field, _)) = unused {
        return Err(Unreadable::NeedsScan(*field));
    }
    let missing = options.columns.iter().map(|it| &it.1).find(is_missing);
    missing.map_or(Ok(()), |name| Err(Unreadable::NoColumn(name.clone())))
}

/// A malformed `FIELD=HEADER`.
#[derive(Debug, thiserror::Error)]
#[error("expected FIELD=HEADER, with one of the fields {}", field_names())]
pub(crate) struct InvalidColumn;

fn field_names() -> String {
    Field::value_variants().iter().map(Field::to_string).collect::<Vec<_>>().join(", ")
}
