"""The parts of the protobuf definitions that are no public interface, and so are not frozen."""

import re

# The protocol between members, and the RPC that sent a conductor the whole state, with its messages.
_INTERNAL = re.compile(
    r"bessemer\.raft\.|bessemer_proto::raft\b"
    r"|\b([Rr]eplicate(Request|Response|Stream|_response)?|StateEnd|EventBatch)\b"
)


def is_internal(definition: str) -> bool:
    """Takes a protobuf name, or Rust code that uses one item."""
    return bool(_INTERNAL.search(definition))
