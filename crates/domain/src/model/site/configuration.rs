//! The values of the site's settings that apply to one process.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::settings::{Key, definition};
use super::{Site, Source};

static NO_FILE: BTreeMap<String, String> = BTreeMap::new();

/// The site's settings as they apply to one process.
#[derive(Debug, Clone, Copy)]
pub struct Configuration<'a> {
    site: &'a Site,
    file: &'a BTreeMap<String, String>,
}

impl<'a> Configuration<'a> {
    /// The value of the setting with this name, as text.
    ///
    /// A command comes first, then the process's own file, then the value that another member's
    /// file has recorded, then the default.
    #[must_use]
    pub fn text(self, name: &str) -> &'a str {
        match (self.site.settings.get(name), self.file.get(name)) {
            (Some(recorded), _) if recorded.source == Source::Command => &recorded.value,
            (_, Some(own)) => own,
            (Some(recorded), None) => &recorded.value,
            (None, None) => definition(name).map_or("", |it| it.default),
        }
    }

    /// The value of a setting. `None` if it is off.
    #[must_use]
    pub fn get<T: FromStr>(self, key: Key<T>) -> Option<T> {
        key.parse(self.text(key.name))
    }
}

impl Site {
    /// The effective configuration of a process whose own file has the site settings `file`.
    #[must_use]
    pub const fn configuration<'a>(
        &'a self,
        file: &'a BTreeMap<String, String>,
    ) -> Configuration<'a> {
        Configuration { site: self, file }
    }

    /// The value of a setting that the caller's file cannot have. `None` if it is off.
    #[must_use]
    pub fn setting<T: FromStr>(&self, key: Key<T>) -> Option<T> {
        self.configuration(&NO_FILE).get(key)
    }

    /// [`Self::setting`] as text, by name.
    #[must_use]
    pub fn value(&self, key: &str) -> &str {
        self.configuration(&NO_FILE).text(key)
    }

    /// The value that a command has set, for a process whose file has the setting in another form.
    #[must_use]
    pub fn override_of<T: FromStr>(&self, key: Key<T>) -> Option<T> {
        key.parse(self.commanded(key.name)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::site::Setting;
    use crate::model::site::settings::IMAGE_COPIES;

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
