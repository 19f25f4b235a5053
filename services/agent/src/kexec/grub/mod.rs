//! Finds the entry that GRUB starts, in a `grub.cfg` that `grub-mkconfig` has generated.

mod menu;
mod words;

use std::collections::BTreeMap;

use uapi_version::strverscmp;

use self::menu::{Item, Menu};
use super::entry::Entry;
use super::volume::{self, Volume};
use super::{KexecError, bls};

/// The places of the configuration on a root file system, and on a separate `/boot`.
const DIRECTORIES: [&str; 4] = ["/boot/grub", "/boot/grub2", "/grub", "/grub2"];

/// The variables that RHEL's and SUSE's entries name, and that are usually not set.
const OPTIONAL_VARIABLES: [&str; 3] = ["tuned_params", "tuned_initrd", "extra_cmdline"];

/// A configuration that has a menu.
struct Config<'a> {
    volume: &'a Volume,
    path: String,
    menu: Menu,
    /// The variables in `grubenv`.
    saved: BTreeMap<String, String>,
}

/// `loader` has the partition and directory of GRUB's EFI program.
pub(super) fn default_entry(
    volumes: &[Volume],
    loader: Option<(&Volume, &str)>,
) -> Result<Entry, KexecError> {
    let config = find(volumes, loader)?;
    let default = config.default()?;
    if config.menu.starts_with_bls() {
        return config.bls_entry(volumes, &default);
    }
    // GRUB starts the first entry in place of one that is gone.
    let first = || config.menu.select("0").filter(|_| !default.contains('>'));
    let Some(Item::Entry { lines, .. }) = config.menu.select(&default).or_else(first) else {
        return Err(config.unclear(format!("has no default entry `{default}`")));
    };
    config.menu_entry(volumes, lines)
}

/// The file beside the EFI program has the menu, or names the file system that has it.
fn find<'a>(
    volumes: &'a [Volume],
    loader: Option<(&'a Volume, &str)>,
) -> Result<Config<'a>, KexecError> {
    let mut stub = String::new();
    if let Some((esp, directory)) = loader {
        stub = esp.text(&format!("{directory}/grub.cfg"))?.unwrap_or_default();
        if let Some(config) = Config::new(esp, directory, &stub)? {
            return Ok(config);
        }
    }
    let mut found = Vec::new();
    for volume in volumes {
        for directory in DIRECTORIES {
            let text = volume.text(&format!("{directory}/grub.cfg"))?.unwrap_or_default();
            // With ostree, a separate `/boot` has a link `boot` to itself.
            if let Some(config) = Config::new(volume, directory, &text)? {
                found.push(config);
                break;
            }
        }
    }
    volume::only(found, "a grub.cfg with a menu", |it| it.volume.is_named_in(&stub))
}

impl<'a> Config<'a> {
    /// `None` if the text has no menu.
    fn new(volume: &'a Volume, directory: &str, text: &str) -> Result<Option<Self>, KexecError> {
        let menu = Menu::parse(text);
        if menu.is_empty() {
            return Ok(None);
        }
        let custom = format!("{directory}/custom.cfg");
        if volume.has(&custom) {
            return Err(KexecError::unclear(&custom, "may change the default entry"));
        }
        let grubenv = volume.text(&format!("{directory}/grubenv"))?.unwrap_or_default();
        let pairs = grubenv.lines().filter_map(|line| line.split_once('='));
        let saved = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok(Some(Self { volume, path: format!("{directory}/grub.cfg"), menu, saved }))
    }

    fn unclear(&self, problem: impl Into<String>) -> KexecError {
        KexecError::unclear(&self.path, problem)
    }

    /// The number, title or id of the default entry.
    fn default(&self) -> Result<String, KexecError> {
        let saved = |name| self.saved.get(name).filter(|it| !it.is_empty());
        if saved("next_entry").is_some() {
            return Err(self.unclear("has an entry for one boot in its grubenv"));
        }
        let mut values = self.menu.assignments("default").filter(|it| !it.contains("next_entry"));
        let value = values.next();
        // RHEL selects the second entry after failed boots.
        let counts_boots = self.menu.assignments("boot_counter").next().is_some();
        if values.any(|it| Some(it) != value && !(counts_boots && it == "1")) {
            return Err(self.unclear("sets the default entry more than once"));
        }
        let lookup = |name: &str| {
            (name == "saved_entry").then(|| saved("saved_entry").cloned().unwrap_or_default())
        };
        let words = words::split(value.unwrap_or_default(), lookup)
            .map_err(|it| self.unclear(it.to_string()))?;
        Ok(words.into_iter().next().filter(|it| !it.is_empty()).unwrap_or_else(|| "0".to_owned()))
    }

    /// The value of a variable, if no condition can change it.
    fn variable(&self, name: &str) -> Option<String> {
        let saved = self.saved.get(name).cloned();
        // RHEL 8 assigns it only if `grubenv` lacks it.
        if name == "kernelopts" && saved.as_ref().is_some_and(|it| !it.is_empty()) {
            return saved;
        }
        let literal = |value| Some(words::split(value, |_| None).ok()?.join(" "));
        let mut values = self.menu.assignments(name).map(literal).chain(saved.map(Some));
        match values.next() {
            Some(first) => first.filter(|first| values.all(|it| it.as_ref() == Some(first))),
            None => OPTIONAL_VARIABLES.contains(&name).then(String::new),
        }
    }

    fn expand(&self, text: &str) -> Result<Vec<String>, KexecError> {
        // A line can use a variable any number of times, and each lookup reads all its assignments.
        let known = std::cell::RefCell::new(std::collections::BTreeMap::new());
        let lookup = |name: &str| {
            known.borrow_mut().entry(name.to_owned()).or_insert_with(|| self.variable(name)).clone()
        };
        words::split(text, lookup).map_err(|it| self.unclear(it.to_string()))
    }

    fn menu_entry(&self, volumes: &[Volume], lines: &[String]) -> Result<Entry, KexecError> {
        let commands = |names: [&str; 4]| -> Vec<_> {
            let pairs = lines.iter().filter_map(|line| line.split_once(char::is_whitespace));
            pairs.filter(|it| names.contains(&it.0)).map(|it| it.1).collect()
        };
        let mut kernels = commands(["linux", "linux16", "linuxefi", "$linux"]);
        let initrds = commands(["initrd", "initrd16", "initrdefi", "$initrd"]);
        // Ubuntu's second line is an attempt without the initrd, which falls back to the first.
        if lines.iter().any(|line| line == "initrdfail") {
            kernels.truncate(1);
        }
        let ([kernel], [] | [_]) = (&kernels[..], &initrds[..]) else {
            return Err(self.unclear("has a default entry that is not one Linux kernel"));
        };
        let words = self.expand(kernel)?;
        let path = words.first().map_or("", String::as_str);
        let volume = volume::holder(volumes, path, &lines.join("\n"))?;
        let initrds = self.expand(initrds.first().unwrap_or(&""))?;
        Entry::read(volume, path, &initrds, words::command_line(&words))
    }

    /// The command `blscfg` lists the entries with the highest version first.
    fn bls_entry(&self, volumes: &[Volume], default: &str) -> Result<Entry, KexecError> {
        let mut found = Vec::new();
        for volume in volumes {
            for directory in [bls::ENTRIES.to_owned(), format!("/boot{}", bls::ENTRIES)] {
                // `/boot/boot` can be a link to its parent.
                let files = bls::files(volume, &directory)?;
                if !files.is_empty() {
                    found.push(files);
                    break;
                }
            }
        }
        let is_own = |files: &Vec<bls::EntryFile<'_>>| files[0].volume.extent == self.volume.extent;
        let mut files = volume::only(found, bls::ENTRIES, is_own)?;
        files.sort_by(|a, b| strverscmp(&b.id, &a.id));
        let named =
            files.iter().position(|it| it.id == default || it.value("title") == Some(default));
        let is_in_menu = named.is_none() && default != "0" && self.menu.has_named(default);
        let file = files.get(named.or_else(|| default.parse().ok()).unwrap_or(0));
        let Some(file) = file.filter(|_| !is_in_menu) else {
            return Err(self.unclear(format!("has the default `{default}`, which is no BLS entry")));
        };
        let kernel = file.value("linux").unwrap_or_default();
        let words = self.expand(&format!("{kernel} {}", file.values("options").join(" ")))?;
        let initrds = self.expand(&file.values("initrd").join(" "))?;
        Entry::read(file.volume, kernel, &initrds, words::command_line(&words))
    }
}
