"""The configuration reference: keys and descriptions from the structs, defaults from `--check-config`."""

import re
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from . import settings
from .markdown import code, definitions
from .source import doc, find, read

INTRODUCTION = """\
Every key of the three services, and the [site settings](#site-settings). `[tls]` and `[telemetry]` are
[the same in all services](#tables-of-all-services). A key without a default is optional unless it is marked as
required, and a table's required keys are needed only if the table is present.
[Configuration](../guides/configuration.md) explains how to change a file."""

# The files that define each service's tables, its `Config` first.
FILES = {
    "bessemer-api": [
        "services/api/src/config.rs",
        "services/api/src/config/settings.rs",
        "services/api/src/config/site.rs",
        "services/api/src/rest/keystone/config.rs",
        "crates/access/src/limit.rs",
    ],
    "bessemer-conductor": [
        "services/conductor/src/config.rs",
        "services/conductor/src/config/logs.rs",
        "services/conductor/src/config/networks.rs",
    ],
    "bessemer-image-cache": [
        "services/image-cache/src/config.rs",
        "services/image-cache/src/fetch/origins.rs",
        "services/image-cache/src/fetch/s3.rs",
        "services/image-cache/src/glance/config.rs",
    ],
}
# The files of the structs that are named `MODULE::Config`.
MODULES = {
    "tls": "crates/runtime/src/tls/config.rs",
    "telemetry": "crates/runtime/src/telemetry.rs",
    "oidc": "crates/access/src/oidc/mod.rs",
}
# Configurations that set nothing but required keys, with the optional tables that have defaults.
MINIMAL = Path(__file__).with_name("minimal")
HEADER = ["key", "type and default", "description"]
TYPES = {
    r"bool": "boolean",
    r"[ui]\d+|usize": "integer",
    r"NonZero\w+": "positive integer",
    r"String|AuthStrategy|ImageDownloadSource|DeployInterface|Hook": "string",
    r"PathBuf": "path",
    r"(uuid::)?Uuid": "UUID",
    r"IpAddr": "address",
    r"SocketAddr": "address:port",
    r"BTreeMap<String, String>": "table of strings",
}


@dataclass
class Table:
    # Empty for the top-level keys.
    heading: str
    description: str
    rows: list[list[str]]


@dataclass
class Field:
    name: str
    description: str
    item: str
    is_list: bool
    is_required: bool
    is_option: bool


def page(programs: Path) -> list[str]:
    blocks = ["# Configuration reference", INTRODUCTION]
    services = {
        program: list(describe(files, files[0], "Config", "", defaults(programs, program)))
        for program, files in FILES.items()
    }
    return [*blocks, *render(services), *settings.section()]


def render(services: Mapping[str, list[Table]]) -> Iterator[str]:
    """Lists once the tables that have the same keys in all services, and a service's tables that repeat its last."""
    first, *others = [[(it.heading, it.rows) for it in tables] for tables in services.values()]
    shared = [it for it in first if it[0] and all(it in other for other in others)]
    for program, tables in services.items():
        yield f"## `{program}`"
        previous = None
        for current in tables:
            if (current.heading, current.rows) in shared:
                continue
            if current.heading:
                yield f"### `{current.heading}`"
            if previous and current.rows == previous.rows:
                yield f"{current.description} It has the keys of `{previous.heading}`."
                continue
            yield from filter(None, [current.description, definitions(HEADER, current.rows)])
            previous = current
    yield "## Tables of all services"
    for heading, rows in shared:
        purposes = {name: it.description for name, own in services.items() for it in own if it.heading == heading}
        yield f"### `{heading}`"
        if len(set(purposes.values())) == 1:
            yield next(iter(purposes.values()))
        else:
            yield "\n".join(f"- `{name}`: {purpose}" for name, purpose in purposes.items())
        yield definitions(HEADER, rows)


def defaults(programs: Path, program: str) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "secret").write_text("s" * 32)
        Path(directory, "keys").write_bytes(subprocess.check_output([programs / "bessemer", "secrets", "key"]))
        for arguments in (["init"], ["issue", "member", "1", "--host", "127.0.0.1"]):
            pki = [str(programs / "bessemer"), "pki", *arguments, "--dir", directory]
            subprocess.run(pki, env={}, check=True, capture_output=True)
        config = Path(directory, "config.toml")
        config.write_text((MINIMAL / f"{program}.toml").read_text().replace("DIRECTORY", directory))
        command = [str(programs / program), "--config", str(config), "--check-config"]
        report = subprocess.check_output(command, env={}, text=True)
    return dict(re.findall(r"^(\S+) = (.*?)\s*# default$", report, re.MULTILINE))


def fields(file: str, struct: str) -> Iterator[Field]:
    body = find(rf"^pub struct {struct} \{{\n((?: .*\n|\n)*)\}}", file)
    all_default = "default" in find(rf"^((?:#.*\n)*)pub struct {struct} \{{", file).replace("Default", "")
    for above, name, kind in re.findall(r"((?: +(?:///|#).*\n)*) +(?:pub )?(\w+): (.*),\n", body):
        if "serde(skip)" in above:
            continue
        is_option = kind.startswith("Option<")
        has_default = all_default or "serde(default" in above or is_option
        kind = re.sub(r"^Option<(.*)>$", r"\1", kind)
        item = re.sub(r"^Vec<(.*)>$", r"\1", kind)
        yield Field(name, doc(above), item, item != kind, not has_default, is_option)


def locate(files: list[str], kind: str) -> tuple[str, str]:
    *modules, struct = kind.split("::")
    candidates = [MODULES[modules[-1]]] if modules else files
    for file in candidates:
        if f"pub struct {struct} " in read(file):
            return file, struct
    raise SystemExit(f"configuration type {kind} is unknown; add it to scripts/reference/configuration.py")


def describe(files: list[str], file: str, struct: str, prefix: str, values: dict[str, str]) -> Iterator[Table]:
    """Yields a struct's own keys, and then the tables in it."""
    rows: list[list[str]] = []
    tables: list[Table] = []
    for field in fields(file, struct):
        key = prefix + field.name
        kind = next((name for pattern, name in TYPES.items() if re.fullmatch(pattern, field.item)), None)
        if kind is None:
            heading = f"[[{key}]]" if field.is_list else f"[{key}]"
            own, *inner = describe(files, *locate(files, field.item), f"{key}.", values)
            tables += [Table(heading, field.description + " Required." * field.is_required, own.rows), *inner]
            continue
        nested = [f"{name[len(key) + 1 :]} = {value}" for name, value in values.items() if name.startswith(f"{key}.")]
        default = "required" if field.is_required else code([values[key]] if key in values else nested)
        if not default and not field.is_option:
            raise SystemExit(f"--check-config shows no default of {key}; add its table to scripts/reference/minimal")
        kind = f"list of {kind}s" if field.is_list else kind
        rows.append([f"`{field.name}`", f"{kind}, {default}" if default else kind, field.description])
    yield Table("", "", rows)
    yield from tables
