//! Replaces serial numbers, addresses and names with pseudonyms of the same shape.
//!
//! A first pass collects identifiers from all files, by the name of their property or by their
//! form. A second replaces them wherever they occur, so links and identity checks still work.
//! The key is random and not kept, so a guess cannot be confirmed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::LazyLock;

use bessemer_domain::identity::SystemIdentity;
use bessemer_wire::mask::MASK;
use regex::{Captures, Regex, RegexBuilder};
use serde_json::Value;
use sha2::{Digest, Sha256};

/// The endings of the names of properties that identify a machine, a part or a person.
const IDENTIFIERS: &str = "serial serialnumber serialnumbers serialnum serialno sn sku tag \
    servicecode ppid ppin identificationnumber hostname fqdn domain domainname racname dnsname \
    durablename wwn wwpn wwnn wwid guid uuid sasaddress nqn eui initiatorname targetname username \
    servername engineid commonname fingerprint mac macaddress networkaddresses uniqueid \
    uniqueidentifier";

/// As [`IDENTIFIERS`], for properties that on many BMCs only repeat the name of a resource.
const LABELS: &str = "nodeid systemname displayname volumename portdescription chassisid portid \
    connectionid contact contactname contactperson adminname servicename otherinfo location \
    datacenter datacentername building room roomno rack rackname row aisle street road city \
    postalcode postaladdress phone phonenumber email emailaddress servers server owner userlabel \
    identification organization postmessage lcdstr";

/// The endings of the names of properties whose words describe a kind of machine, and are kept.
const DESCRIPTIONS: &str = "type types state health protocol mode allowablevalues version \
    revision model manufacturer vendor product check";

/// Values that many machines have, and that are also words of the logs.
const COMMON: &str = "root admin administrator user userid operator localhost local none unknown \
    default enabled disabled true false bessemer qualify agent host node server test system disk \
    data boot linux bmc example redfish.dmtf.org www.dmtf.org";

/// A shorter identifier is replaced only where it is a whole word.
const SUBSTRING_CHARS_MIN: usize = 7;

/// Identifiers that are known by their form. Each alternative has one group.
static FORMS: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        r"([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})",
        r"(?:\b|_)([0-9a-f]{2}(?:[:-][0-9a-f]{2}){5,})\b",
        r"\b([0-9a-f]{4}\.[0-9a-f]{4}\.[0-9a-f]{4})\b",
        r"sha256:([0-9a-f]{64})",
        r"\b([0-9a-f]{3,4}(?::[0-9a-f]{0,4}){2,7})",
        r"(\d{1,3}(?:\.\d{1,3}){3})",
        r"([\w.+-]+@[a-z0-9-]+(?:\.[a-z0-9-]+)*\.(?:com|net|org|edu|gov|example|[a-z]{2}))\b",
        r"://([a-z][\w.-]*)",
        r"\b((?:[a-z0-9-]+\.)+(?-i:com|net|org|edu|gov|local|lan|internal|corp|example|cloud|de|io|uk|fr|nl|ch|eu|cn|jp|ca|au|se))\b",
        r"(?:serial ?number|serial|s/n)[:=] ?([\w.-]*\d[\w.-]*)",
        r"\b(?:naa\.|eui\.|sas_addr\w*[(: ]+0x)([0-9a-f]{16,32})\b",
        r"\b([in]qn\.\d{4}-\d\d\.[\w.:-]*\w)",
        r"(?:\b|_)([0-9a-f]{12})(?:\b|_)",
    ];
    Regex::new(&format!("(?i-u){}", forms.join("|"))).expect("the expression is valid")
});

/// A URL's scheme, host and the rest. Its login, path and query may grant access.
static URL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(://)(?:[^ \n"/]*@)?([^ \n"/?]*)([^ \n"]*)"#).expect("the expression is valid")
});

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Identifier,
    Label,
    Description,
    Secret,
    Other,
}

/// The kinds of the property names seen so far. A tree has few names, and many values.
#[derive(Default)]
struct Kinds(HashMap<String, Kind>);

impl Kinds {
    fn learn(&mut self, name: &str) -> Kind {
        if let Some(kind) = self.0.get(name) {
            return *kind;
        }
        let letters: String =
            name.to_lowercase().chars().filter(char::is_ascii_alphabetic).collect();
        let lists = [
            ("password", Kind::Secret),
            (IDENTIFIERS, Kind::Identifier),
            (LABELS, Kind::Label),
            (DESCRIPTIONS, Kind::Description),
        ];
        let found = lists.into_iter().find(|it| it.0.split(' ').any(|end| letters.ends_with(end)));
        *self.0.entry(name.to_owned()).or_insert_with(|| found.map_or(Kind::Other, |it| it.1))
    }
}

/// The first pass. All sets are in lower case.
#[derive(Default)]
pub(super) struct Collector {
    kinds: Kinds,
    identifiers: BTreeSet<String>,
    labels: BTreeSet<String>,
    secrets: BTreeSet<String>,
    /// Words that are no identifiers, whichever property has them.
    vocabulary: HashSet<String>,
    path_segments: HashSet<String>,
}

impl Collector {
    pub(super) fn scan(&mut self, document: &Value) {
        self.visit(Kind::Other, document);
    }

    fn visit(&mut self, kind: Kind, value: &Value) {
        match value {
            Value::Array(items) => items.iter().for_each(|it| self.visit(kind, it)),
            Value::Object(object) => {
                // Owners name systems, chassis and volumes.
                let is_named = ["Boot", "ChassisType", "RAIDType", "VolumeType"]
                    .iter()
                    .any(|it| object.contains_key(*it));
                for (name, value) in object {
                    if !self.kinds.0.contains_key(name) {
                        self.scan_text(name);
                    }
                    let is_label = matches!(kind, Kind::Identifier | Kind::Label)
                        || (is_named && ["Name", "Description"].contains(&name.as_str()));
                    let own = match self.kinds.learn(name) {
                        Kind::Other if is_label => Kind::Label,
                        own => own,
                    };
                    self.visit(own, value);
                }
            }
            Value::String(text) => self.visit_text(kind, text.trim().to_lowercase()),
            Value::Number(number) if kind == Kind::Identifier => self.add(&number.to_string()),
            Value::Number(_) | Value::Null | Value::Bool(_) => {}
        }
    }

    fn visit_text(&mut self, kind: Kind, text: String) {
        self.scan_text(&text);
        if kind == Kind::Description {
            self.vocabulary.extend(text.split([' ', ',', '(', ')']).map(str::to_owned));
            self.vocabulary.insert(text);
            return;
        }
        match kind {
            _ if text.starts_with("/redfish/") => {
                self.path_segments.extend(text.split('/').map(str::to_owned))
            }
            Kind::Identifier => {
                // A host name also occurs without its domain, and Dell joins two serial numbers.
                let parts = text.split(['.', '/']).filter(|it| !it.is_empty());
                if text.parse::<IpAddr>().is_err() && !text.contains([':', ' ']) {
                    let wanted = parts.enumerate().filter(|(at, it)| {
                        it.len() >= if *at == 0 { 4 } else { SUBSTRING_CHARS_MIN }
                    });
                    wanted.for_each(|(_, it)| self.add(it));
                    let domain = text.split_once('.').map(|it| it.1).filter(|it| it.contains('.'));
                    domain.into_iter().for_each(|it| self.add(it));
                }
                self.add(&text);
            }
            Kind::Label => drop(self.labels.insert(text)),
            Kind::Secret => drop(self.secrets.insert(text)),
            Kind::Description | Kind::Other => {}
        }
    }

    pub(super) fn scan_text(&mut self, text: &str) {
        for captures in FORMS.captures_iter(text) {
            let Some(found) = captures.iter().skip(1).flatten().next() else { continue };
            let mut found = found.as_str();
            if captures.get(5).is_some() {
                // Times and PCI addresses have colons too.
                let forms = [found, found.trim_end_matches(':')];
                found =
                    forms.into_iter().find(|it| it.parse::<Ipv6Addr>().is_ok()).unwrap_or_default();
            }
            let is_size =
                found.len() == 12 && found.parse::<u64>().is_ok() && captures.get(13).is_some();
            if !is_size && !found.ends_with("@odata.id") {
                self.add(&found.to_lowercase());
            }
        }
    }

    fn add(&mut self, text: &str) {
        let prefixes = ["0x", "eui.", "naa."];
        let text = prefixes.iter().find_map(|it| text.strip_prefix(it)).unwrap_or(text);
        let digits = text.replace([':', '-', '.'], "");
        if digits.len() >= 12 && is_hex(&digits) {
            self.identifiers.insert(digits);
        }
        self.identifiers.insert(text.to_owned());
    }

    pub(super) fn finish(mut self, key: [u8; 32]) -> Result<Pseudonyms, regex::Error> {
        let words = self.path_segments.iter().filter(|it| it.chars().all(char::is_alphabetic));
        self.vocabulary.extend(words.cloned());
        self.vocabulary.extend(self.kinds.0.keys().map(|it| it.to_lowercase()));
        self.vocabulary.extend(COMMON.split(' ').map(str::to_owned));
        self.labels.retain(|it| !self.path_segments.contains(it));
        let all = self.identifiers.union(&self.labels).filter(|it| is_identifying(it));
        let mut replacements: HashMap<_, _> =
            all.map(|it| (it.clone(), pseudonym(&key, it))).collect();
        replacements.extend(self.secrets.into_iter().map(|it| (it, MASK.to_owned())));
        // Lists of boot targets have MAC addresses and GUIDs among their words.
        let is_unique = |it: &str| it.len() >= 12 && is_hex(&it.replace([':', '-'], ""));
        replacements.retain(|it, _| is_unique(it) || !self.vocabulary.contains(it));
        // A short number could be anything, and is replaced only in its own property.
        let is_distinct =
            |it: &&String| it.len() >= if it.contains(char::is_alphabetic) { 3 } else { 6 };
        let mut searched: Vec<_> = replacements.keys().filter(is_distinct).collect();
        searched.sort_by_key(|it| std::cmp::Reverse(it.len()));
        let escape = |it: &String| {
            format!("(?{}:{})", if it.is_ascii() { "-u" } else { "u" }, regex::escape(it))
        };
        let alternatives: Vec<_> =
            searched.into_iter().map(escape).chain([regex::escape(MASK)]).collect();
        let search = RegexBuilder::new(&alternatives.join("|"))
            .case_insensitive(true)
            .size_limit(1 << 30)
            .dfa_size_limit(1 << 28)
            .build()?;
        Ok(Pseudonyms { kinds: self.kinds, replacements, search })
    }
}

/// The second pass.
pub(super) struct Pseudonyms {
    kinds: Kinds,
    replacements: HashMap<String, String>,
    search: Regex,
}

impl Pseudonyms {
    pub(super) fn text(&self, text: &str) -> String {
        let text = &*URL.replace_all(text, |url: &Captures<'_>| {
            let rest = &url[3];
            let is_public =
                rest.len() < 2 || rest.starts_with("/redfish/") || rest[1..].starts_with(MASK);
            if is_public {
                format!("://{}{rest}", &url[2])
            } else {
                format!("://{}/{MASK}", &url[2])
            }
        });
        let replace = |captures: &Captures<'_>| {
            let found = captures.get_match();
            let is_in_word = text[..found.start()].ends_with(char::is_alphanumeric)
                || text[found.end()..].starts_with(char::is_alphanumeric);
            let replacement = self
                .of(found.as_str())
                .filter(|_| !is_in_word || found.len() >= SUBSTRING_CHARS_MIN);
            replacement.unwrap_or_else(|| found.as_str().to_owned())
        };
        self.search.replace_all(text, replace).into_owned()
    }

    fn of(&self, identifier: &str) -> Option<String> {
        let replacement = self.replacements.get(&identifier.to_lowercase())?;
        let is_upper = identifier.contains(char::is_uppercase);
        Some(if is_upper { replacement.to_uppercase() } else { replacement.clone() })
    }

    pub(super) fn document(&self, document: Value) -> Value {
        self.value(false, document)
    }

    fn value(&self, is_identifier: bool, value: Value) -> Value {
        match value {
            Value::Array(items) => {
                items.into_iter().map(|it| self.value(is_identifier, it)).collect()
            }
            Value::Object(mut object) => {
                super::log_entries::reduce(&mut object);
                let property = |(name, value): (String, Value)| {
                    if is_private(&name, &value) {
                        return (name, MASK.into());
                    }
                    let kind = self.kinds.0.get(&name);
                    let value =
                        self.value(matches!(kind, Some(Kind::Identifier | Kind::Label)), value);
                    // The keys of a tree are paths.
                    let is_word = name.chars().all(|it| it.is_alphabetic() || "_@.#".contains(it));
                    (if is_word { name } else { self.text(&name) }, value)
                };
                object.into_iter().map(property).collect()
            }
            Value::String(text) => {
                let whole = if is_identifier { self.of(text.trim()) } else { None };
                whole.unwrap_or_else(|| self.text(&text)).into()
            }
            Value::Number(number) if is_identifier => {
                let replaced = self.of(&number.to_string()).and_then(|it| it.parse::<u64>().ok());
                replaced.map_or(Value::Number(number), Value::from)
            }
            other => other,
        }
    }
}

/// Whether a property is a secret that a recording does not mask.
fn is_private(name: &str, value: &Value) -> bool {
    let text = value.as_str().filter(|it| !["", "None"].contains(it));
    match name {
        "Image" | "ImageName" => text.is_some_and(|it| !it.contains(MASK)),
        _ => text.is_some() && name.ends_with("Pass"),
    }
}

/// Placeholders stay, because a replay must treat them as the real run did.
fn is_identifying(text: &str) -> bool {
    match text.parse() {
        Ok(IpAddr::V4(address)) => ![0, 255].contains(&address.octets()[0]),
        Ok(IpAddr::V6(_)) => true,
        Err(_) => {
            text.len() > 64
                || !text.is_ascii()
                || !SystemIdentity::new("", [text]).serials.is_empty()
        }
    }
}

fn is_hex(text: &str) -> bool {
    text.chars().all(|it| it.is_ascii_hexdigit())
}

/// Separators stay and do not count, so each notation of a MAC address gets the same digits.
fn pseudonym(key: &[u8; 32], identifier: &str) -> String {
    let hash = |part: &[u8], block: usize| {
        Sha256::new()
            .chain_update(key)
            .chain_update(block.to_le_bytes())
            .chain_update(part)
            .finalize()
    };
    match identifier.parse() {
        // The reserved range 240.0.0.0/8. Addresses of one /24 stay in one, and stay distinct.
        Ok(IpAddr::V4(address)) => {
            let net = hash(&address.octets()[..3], 0);
            return format!("240.{}.{}.{}", net[0], net[1], address.octets()[3] ^ net[2]);
        }
        // A WWN has eight groups too.
        Ok(IpAddr::V6(address)) if identifier.find(':') != Some(2) => {
            let digits = hex::encode(&hash(&address.octets(), 0)[..4]);
            let prefix = if address.is_unicast_link_local() { "fe80" } else { "2001:db8" };
            return format!("{prefix}::{}:{}", &digits[..4], &digits[4..]);
        }
        _ => {}
    }
    let core: String = identifier.chars().filter(|it| it.is_alphanumeric()).collect();
    let letters = if is_hex(&core) { 6 } else { 26 };
    // The first byte of a MAC address has its flags.
    let kept = if is_hex(&core) && core.len() == 12 { 2 } else { 0 };
    let mut random = (0..).flat_map(|block| hash(core.as_bytes(), block));
    let replace = |(position, character): (usize, char)| {
        if position < kept || !character.is_alphanumeric() {
            return character;
        }
        let byte = random.next().unwrap_or_default();
        char::from(if character.is_ascii_digit() {
            b'0' + byte % 10
        } else {
            b'a' + byte % letters
        })
    };
    identifier.chars().enumerate().map(replace).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn replaced(document: Value, log: &str) -> (Value, String) {
        let mut collector = Collector::default();
        collector.scan(&document);
        collector.scan_text(log);
        let pseudonyms = collector.finish([7; 32]).unwrap();
        (pseudonyms.document(document), pseudonyms.text(log))
    }

    #[test]
    fn identifier_has_one_pseudonym_in_every_notation() {
        let document = json!({"SerialNumber": "CZ2D1X0F", "MACAddress": "B4:96:91:A0:12:FC"});
        let (document, log) = replaced(document, "ilocz2d1x0f enxb49691a012fc b4-96-91-a0-12-fc");
        let serial = document["SerialNumber"].as_str().unwrap().to_lowercase();
        let mac = document["MACAddress"].as_str().unwrap().to_lowercase();
        assert!(serial != "cz2d1x0f" && mac != "b4:96:91:a0:12:fc" && mac.len() == 17);
        assert_eq!(
            log,
            format!("ilo{serial} enx{} {}", mac.replace(':', ""), mac.replace(':', "-"))
        );
    }

    #[test]
    fn addresses_and_names_are_found_in_free_text() {
        let markers = [
            "10.20.30.41",
            "fd12:3456::9a",
            "fe80::b696:91ff:fea0:12fc",
            "ada@acme.de",
            "ntp.acme.com",
            "https://filer7",
            "SerialNumber: 4C5300012",
            "b496.91a0.12fc",
        ];
        let (_, log) = replaced(Value::Null, &markers.join(": "));
        assert!(markers.iter().all(|it| !log.contains(it)), "{log}");
    }

    #[test]
    fn identifiers_outside_their_usual_properties_are_removed() {
        let document = json!({
            "Target@Redfish.AllowableValues": ["Pci(0x1)/MAC(F5C4E46B854C,0x1)"],
            "Nic_A074F2D88B3D": 1, "SerialNumber": 90_817_263, "HostName": "db7.kunde.xy",
            "Location": {"Info": "cage nine"}, "ImageName": "a.iso?sig=xyzzy", "AdminPass": "plugh",
            "Members": [{"Created": "", "Message": "alice logged in"}],
        });
        let (document, log) = replaced(document, "x.kunde.xy http://u:hunter2@h/acme/a?sig=xyzzy");
        let all = format!("{document} {log}");
        for marker in "F5C4E46B854C A074F2D88B3D 90817263 kunde cage xyzzy plugh alice hunter2 acme"
            .split(' ')
        {
            assert!(!all.contains(marker), "{marker} in {all}");
        }
    }

    #[test]
    fn versions_placeholders_and_common_words_stay() {
        let document = json!({
            "FirmwareVersion": "7.10.30.10", "Manufacturer": "Dell Inc.", "HostName": "Dell",
            "SerialNumber": "To Be Filled By O.E.M.", "UserName": "root", "SubnetMask": "255.255.0.0",
            "@odata.id": "/redfish/v1/Chassis/System.Embedded.1", "ChassisId": "System.Embedded.1",
        });
        let log = "2026-01-02T10:11:12Z root disk at 0000:3b:00.0 of Dell 7.10.30.10";
        assert_eq!(replaced(document.clone(), log), (document, log.to_owned()));
    }
}
