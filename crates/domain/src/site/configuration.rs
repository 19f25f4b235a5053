//! The values of the site's settings that apply to one process.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::settings::{Key, definition};
use super::{Setting, Site, Source};

static NO_FILE: BTreeMap<String, String> = BTreeMap::new();

/// The site's settings as they apply to one process.
#[derive(Debug, Clone, Copy)]
pub struct Configuration<'a> {
    site: &'a Site,
    file: &'a BTreeMap<String, String>,
}

/// Where the value of a setting comes from. The first of these that has one applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Command,
    /// The process's own configuration file.
    OwnFile,
    /// The file of this member, which has reported it.
    FileOf(u64),
    /// A file that no longer has the key.
    EarlierFile,
    Default,
}

impl<'a> Configuration<'a> {
    /// The value of the setting with this name as text, and its origin.
    #[must_use]
    pub fn entry(self, name: &str) -> (&'a str, Origin) {
        match (self.site.settings.get(name), self.file.get(name)) {
            (Some(Setting { value, source: Source::Command }), _) => (value, Origin::Command),
            // Members whose files agree all name the same one.
            (Some(Setting { value, source: Source::File(id) }), own)
                if own.is_none_or(|own| own == value) =>
            {
                (value, Origin::FileOf(*id))
            }
            (_, Some(own)) => (own, Origin::OwnFile),
            (Some(Setting { value, .. }), None) => (value, Origin::EarlierFile),
            (None, None) => (definition(name).map_or("", |it| it.default), Origin::Default),
        }
    }

    /// The value of a setting. `None` if it is off.
    #[must_use]
    pub fn get<T: FromStr>(self, key: Key<T>) -> Option<T> {
        key.parse(self.entry(key.name).0)
    }
}

impl Site {
    /// The configuration of a process whose own file has the site settings `file`.
    #[must_use]
    pub const fn configuration<'a>(
        &'a self,
        file: &'a BTreeMap<String, String>,
    ) -> Configuration<'a> {
        Configuration { site: self, file }
    }

    /// [`Configuration::get`] for a setting that the caller's file cannot have.
    #[must_use]
    pub fn setting<T: FromStr>(&self, key: Key<T>) -> Option<T> {
        self.configuration(&NO_FILE).get(key)
    }

    /// [`Self::setting`] as text, by name.
    #[must_use]
    pub fn value(&self, name: &str) -> &str {
        self.configuration(&NO_FILE).entry(name).0
    }

    /// [`Self::value`], unless that is only the default.
    #[must_use]
    pub fn stated(&self, name: &str) -> Option<&str> {
        match self.configuration(&NO_FILE).entry(name) {
            (_, Origin::Default) => None,
            (value, _) => Some(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::settings::IMAGE_COPIES;

    #[test]
    fn command_overrides_own_file_then_other_files_then_default() {
        let own = BTreeMap::from([(IMAGE_COPIES.name.to_owned(), "4".to_owned())]);
        let cases = [
            (Some(Source::Command), &own, 3),
            (Some(Source::File(2)), &own, 4),
            (Some(Source::FormerFile), &NO_FILE, 3),
            (None, &own, 4),
            (None, &NO_FILE, 2),
        ];
        for (source, file, expected) in cases {
            let mut site = Site::default();
            let recorded = source.map(|source| Setting { value: "3".to_owned(), source });
            site.settings.extend(recorded.map(|it| (IMAGE_COPIES.name.to_owned(), it)));
            assert_eq!(site.configuration(file).get(IMAGE_COPIES), Some(expected), "{source:?}");
        }
    }
}
