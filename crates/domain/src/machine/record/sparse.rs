//! A large part of a record that most nodes leave empty.

use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::network::Attachment;

/// A value that takes only a pointer's space while it is empty.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Sparse<T>(Option<Box<T>>);

/// A type with one shared empty value.
pub(crate) trait Empty: Default + PartialEq + 'static {
    fn empty() -> &'static Self;
}

impl Empty for Attachment {
    fn empty() -> &'static Self {
        static EMPTY: LazyLock<Attachment> = LazyLock::new(Attachment::default);
        &EMPTY
    }
}

impl<T: Empty> Sparse<T> {
    /// Frees a value that mutable access has allocated and left empty.
    pub(super) fn shrink(&mut self) {
        self.0.take_if(|it| **it == *T::empty());
    }
}

impl<T: Empty> From<T> for Sparse<T> {
    fn from(value: T) -> Self {
        Self((value != *T::empty()).then(|| Box::new(value)))
    }
}

impl<T: Empty> Deref for Sparse<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::empty())
    }
}

impl<T: Empty> DerefMut for Sparse<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

impl<T: Empty> PartialEq for Sparse<T> {
    fn eq(&self, other: &Self) -> bool {
        (self.0.is_none() && other.0.is_none()) || **self == **other
    }
}
