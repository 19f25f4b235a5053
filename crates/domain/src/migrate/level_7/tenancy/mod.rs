//! The users of a node that changes hands.

mod access;
mod conversion;
mod record;

pub(super) use self::conversion::convert;
pub(super) use self::record::Tenancy;
