//! The rules of feature levels 1 to 7 for a node that changes hands.

mod cleanup;
mod conversion;
mod record;
mod rules;

pub(crate) use self::cleanup::{EarlierUsers, end_tenancy};
pub(crate) use self::conversion::convert_tenancy;
pub(crate) use self::record::Tenancy;
