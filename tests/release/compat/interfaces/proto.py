"""Lists the definitions in .proto files, as parsed by protoc. Compare two listings with `regressions`."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .internal import is_internal

# A decoded message: each field name maps to the list of its values.
Message = dict[str, list[Any]]


def describe(root: Path) -> dict[str, str]:
    """Maps each public definition under `root` to the properties that clients depend on.

    Top-level definitions include their file, because it determines the module name of generated code.
    """
    listing: dict[str, str] = {}
    for file in _compile(root)["file"]:
        package, place = _get(file, "package"), f"in {_get(file, 'name')}"
        listing.update(_types(package, place, file.get("message_type", []), file.get("enum_type", [])))
        for service in file.get("service", []):
            name = f"{package}.{_get(service, 'name')}"
            listing[f"service {name}"] = place
            for method in service.get("method", []):
                request, response = _side(method, "client", "input"), _side(method, "server", "output")
                listing[f"rpc {name}.{_get(method, 'name')}"] = f"({request}) returns ({response})"
    return {name: properties for name, properties in listing.items() if not is_internal(name)}


def _types(scope: str, place: str, messages: list[Message], enums: list[Message]) -> Iterator[tuple[str, str]]:
    for enum in enums:
        name = f"{scope}.{_get(enum, 'name')}"
        yield f"enum {name}", place
        for value in enum["value"]:
            yield f"value {name}.{_get(value, 'name')}", _get(value, "number")
    for message in messages:
        name = f"{scope}.{_get(message, 'name')}"
        is_map = any(_get(options, "map_entry") == "true" for options in message.get("options", []))
        yield f"message {name}", "map entry" if is_map else place
        for field in message.get("field", []):
            yield f"field {name}.{_get(field, 'name')}", _field(field, message)
        yield from _types(name, place, message.get("nested_type", []), message.get("enum_type", []))


def _field(field: Message, message: Message) -> str:
    kind = _get(field, "type_name") or _get(field, "type").removeprefix("TYPE_").lower()
    if _get(field, "proto3_optional") == "true":
        label = "optional"
    elif "oneof_index" in field:
        label = f"oneof({_get(message['oneof_decl'][int(_get(field, 'oneof_index'))], 'name')})"
    else:
        label = {"LABEL_REPEATED": "repeated", "LABEL_REQUIRED": "required"}.get(_get(field, "label"), "singular")
    return f"{label} {kind} = {_get(field, 'number')}"


def _side(method: Message, peer: str, direction: str) -> str:
    return ("stream " if _get(method, f"{peer}_streaming") == "true" else "") + _get(method, f"{direction}_type")


def _get(message: Message, field: str) -> str:
    return str(message.get(field, [""])[0])


def _compile(root: Path) -> Message:
    sources = sorted(str(path.relative_to(root)) for path in root.rglob("*.proto"))
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch, "descriptors")
        _protoc(root, b"", "-I.", f"--descriptor_set_out={output}", *sources)
        decode = ("--decode=google.protobuf.FileDescriptorSet", "google/protobuf/descriptor.proto")
        text = _protoc(Path(scratch), output.read_bytes(), *decode)
    return _parse_text_format(iter(text.splitlines()))


def _protoc(directory: Path, stdin: bytes, *arguments: str) -> str:
    if not shutil.which("protoc"):
        raise FileNotFoundError("protoc not found: install the Debian packages protobuf-compiler and libprotobuf-dev")
    result = subprocess.run(["protoc", *arguments], cwd=directory, input=stdin, capture_output=True)
    if result.returncode != 0:
        raise RuntimeError(f"protoc failed:\n{result.stderr.decode()}")
    return result.stdout.decode()


def _parse_text_format(lines: Iterator[str]) -> Message:
    """Reads the output of `protoc --decode`, in which each line is `name: value`, `name {` or `}`."""
    message: Message = {}
    for line in map(str.strip, lines):
        if line == "}":
            break
        name, separator, value = line.partition(": ")
        if separator:
            message.setdefault(name, []).append(value.strip('"'))
        else:
            message.setdefault(line.removesuffix(" {"), []).append(_parse_text_format(lines))
    return message
