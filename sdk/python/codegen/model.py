"""Reads the services that members serve from protoc's descriptors."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FileDescriptorSet,
    MethodDescriptorProto,
)
from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

# A client's attribute for a service is plural (`nodes` for NodeService), except for these.
SINGULAR = {"agent_lookup", "chassis", "cluster", "console", "firmware", "node_watch", "site"}


@dataclass(frozen=True)
class Items:
    """The repeated field of a paged response."""

    field: str
    type: str


@dataclass(frozen=True)
class Rpc:
    """One method. Types are qualified Python names."""

    name: str
    path: str
    comment: str
    request: str
    response: str
    streams_requests: bool
    streams_responses: bool
    is_slow: bool
    items: Items | None


@dataclass(frozen=True)
class Service:
    name: str
    attribute: str
    comment: str
    rpcs: list[Rpc]


def member_services(descriptors: FileDescriptorSet) -> Iterator[Service]:
    index = _Index(descriptors)
    for file in descriptors.file:
        comments = {
            tuple(location.path): textwrap.dedent(location.leading_comments).strip()
            for location in file.source_code_info.location
        }
        for position, service in enumerate(file.service):
            if not index.has_option(service.options, "member_api"):
                continue
            path = (file.SERVICE_FIELD_NUMBER, position)
            rpcs = [
                index.rpc(f"{file.package}.{service.name}", method, comments[(*path, service.METHOD_FIELD_NUMBER, at)])
                for at, method in enumerate(service.method)
            ]
            stem = snake_case(service.name.removesuffix("Service"))
            yield Service(service.name, stem if stem in SINGULAR else f"{stem}s", comments[path], rpcs)


def snake_case(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


class _Index:
    """Resolves message and option names across files."""

    def __init__(self, descriptors: FileDescriptorSet) -> None:
        self._options = {option.name: option.number for file in descriptors.file for option in file.extension}
        self._messages: dict[str, DescriptorProto] = {}
        self._types: dict[str, str] = {}
        for file in descriptors.file:
            module = file.name.removesuffix(".proto").replace("/", ".") + "_pb2"
            for message in file.message_type:
                name = f".{file.package}.{message.name}"
                self._messages[name], self._types[name] = message, f"{module}.{message.name}"

    def has_option(self, options: Message, name: str) -> bool:
        # The extensions are not registered in this process, so they are parsed as unknown fields.
        fields = UnknownFieldSet(options)
        return any(fields[at].field_number == self._options[name] and fields[at].data for at in range(len(fields)))

    def rpc(self, service: str, method: MethodDescriptorProto, comment: str) -> Rpc:
        return Rpc(
            name=method.name,
            path=f"/{service}/{method.name}",
            comment=comment,
            request=self._types[method.input_type],
            response=self._types[method.output_type],
            streams_requests=method.client_streaming,
            streams_responses=method.server_streaming,
            is_slow=self.has_option(method.options, "slow"),
            items=self._items(method),
        )

    def _items(self, method: MethodDescriptorProto) -> Items | None:
        fields = self._messages[method.output_type].field
        if method.name != "ListEvents" and all(field.name != "next_page_token" for field in fields):
            return None
        field = next(field for field in fields if field.label == field.LABEL_REPEATED)
        return Items(field.name, self._types[field.type_name])
