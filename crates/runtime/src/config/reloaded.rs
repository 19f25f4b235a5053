//! A value from a key file that a rotation may replace while the program runs.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The file is read again at most once a second. While it is unusable, the last value stays.
#[derive(Debug)]
pub struct Reloaded<T> {
    path: PathBuf,
    parse: fn(&[u8]) -> Option<T>,
    held: Mutex<(Instant, T)>,
}

impl<T: Clone> Reloaded<T> {
    /// `value` is what the file has now. `parse` gets its bytes without surrounding white space.
    pub fn new(path: PathBuf, value: T, parse: fn(&[u8]) -> Option<T>) -> Self {
        Self { path, parse, held: Mutex::new((Instant::now(), value)) }
    }

    /// The current value.
    pub fn get(&self) -> T {
        let (read_at, value) = &mut *self.held.lock();
        if read_at.elapsed() >= RELOAD_INTERVAL {
            *read_at = Instant::now();
            let bytes = crate::text::read_bytes(&self.path).ok();
            if let Some(new) = bytes.and_then(|it| (self.parse)(it.trim_ascii())) {
                *value = new;
            }
        }
        value.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_file_is_followed_and_an_emptied_one_is_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let key = Reloaded::new(file.path().to_owned(), b'a', |bytes| bytes.first().copied());
        for (content, expected) in [("b\n", b'b'), ("\n", b'b')] {
            std::fs::write(file.path(), content).unwrap();
            key.held.lock().0 -= RELOAD_INTERVAL;
            assert_eq!(key.get(), expected);
        }
    }
}
