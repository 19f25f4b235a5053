//! Estimates the memory of a request from its wire bytes, before it is decoded. An empty message
//! takes two bytes on the wire, and can take a kilobyte in memory.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::handlers::redaction::MESSAGES;

/// The largest estimate that is accepted.
pub(super) const BYTES_MAX: usize = 64 << 20;

/// The cost of any value: a scalar, or the header of a string or a list.
const VALUE_BYTES: usize = 32;

/// A map allocates room for several entries with its first.
const MAP_BYTES: usize = 640;

/// The same as prost's.
const DEPTH_MAX: usize = 100;

/// The size of each message's struct, by its full name.
static STRUCT_BYTES: LazyLock<HashMap<String, usize>> = LazyLock::new(|| {
    MESSAGES.all_messages().map(|it| (it.full_name().to_owned(), struct_bytes(&it, 0))).collect()
});

#[derive(Debug, thiserror::Error)]
pub(super) enum Unacceptable {
    #[error(
        "the request has too many values, at `{0}`: it would take more than {limit} MiB once it is \
         decoded; send fewer in each request",
        limit = BYTES_MAX >> 20
    )]
    TooLarge(String),
    #[error("failed to decode Protobuf message: it is truncated, or nested too deeply")]
    Malformed,
    #[error(transparent)]
    Undecodable(#[from] DecodeError),
}

fn struct_bytes(message: &MessageDescriptor, depth: usize) -> usize {
    let of_field = |field: FieldDescriptor| match field.kind() {
        Kind::Message(inner) if !field.is_list() && !field.is_map() && depth < 8 => {
            struct_bytes(&inner, depth + 1)
        }
        _ => VALUE_BYTES,
    };
    let plain = message.fields().filter(|it| it.containing_oneof().is_none()).map(of_field);
    plain.chain(message.oneofs().filter_map(|it| it.fields().map(of_field).max())).sum()
}

/// The bytes that `message` takes once it is decoded.
pub(super) fn estimate(
    descriptor: &MessageDescriptor,
    message: &[u8],
) -> Result<usize, Unacceptable> {
    let mut total = 0;
    add(descriptor, message, 0, &mut total).map(|()| total)
}

fn add(
    descriptor: &MessageDescriptor,
    mut rest: &[u8],
    depth: usize,
    total: &mut usize,
) -> Result<(), Unacceptable> {
    let mut has_map = false;
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(&mut rest)?;
        let field = descriptor.get_field(number);
        *total += VALUE_BYTES;
        if let (Some(field), WireType::LengthDelimited) = (&field, wire_type) {
            let length = usize::try_from(decode_varint(&mut rest)?).unwrap_or(usize::MAX);
            let value = rest.split_off(..length).filter(|_| depth < DEPTH_MAX);
            let value = value.ok_or(Unacceptable::Malformed)?;
            if field.is_map() && !std::mem::replace(&mut has_map, true) {
                *total += MAP_BYTES;
            }
            add_value(field, value, depth, total)?;
        } else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
        }
        if *total > BYTES_MAX {
            let name = field.as_ref().map_or_else(|| descriptor.name(), FieldDescriptor::name);
            return Err(Unacceptable::TooLarge(name.to_owned()));
        }
    }
    Ok(())
}

fn add_value(
    field: &FieldDescriptor,
    value: &[u8],
    depth: usize,
    total: &mut usize,
) -> Result<(), Unacceptable> {
    match field.kind() {
        Kind::Message(inner) => {
            // A list doubles its capacity as it grows. Any other message is part of its parent.
            if field.is_list() || field.is_map() {
                *total += 2 * STRUCT_BYTES.get(inner.full_name()).unwrap_or(&VALUE_BYTES);
            }
            return add(&inner, value, depth + 1, total);
        }
        Kind::String | Kind::Bytes => *total += value.len(),
        // Packed numbers.
        _ => *total += value.len() * size_of::<u64>(),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1;
    use prost::{Message, Name};

    use super::*;

    fn estimate_of<M: Name>(bytes: &[u8]) -> Result<usize, Unacceptable> {
        estimate(&MESSAGES.get_message_by_name(&M::full_name()).unwrap(), bytes)
    }

    #[test]
    fn estimate_is_at_least_the_size_of_the_structs() {
        let mut request = v1::EnrollMachinesRequest::default();
        request.machines = vec![v1::CreateNodeRequest::default(); 1000];
        let estimate = estimate_of::<v1::EnrollMachinesRequest>(&request.encode_to_vec()).unwrap();
        assert!(estimate >= 1000 * size_of::<v1::CreateNodeRequest>(), "{estimate}");
        assert!(estimate < BYTES_MAX / 10, "{estimate}");
    }

    #[test]
    fn field_that_overruns_its_message_is_refused() {
        // prost would decode all of the inner field before it notices.
        let overrun = [&[0x1a, 0x02, 0x22, 0x04][..], &[0x3a, 0, 0x3a, 0]].concat();
        assert!(matches!(estimate_of::<v1::NodeOrder>(&overrun), Err(Unacceptable::Malformed)));
    }
}
