"""Reads the contexts of the `bessemer` command. Follows cli/src/files/context.rs."""

import ipaddress
import os
import re
import sys
import uuid
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from ..errors import ConfigurationError
from .user_files import read_text

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

FORMAT_VERSION = 1
MEMBER_PORT = 6385
_TEXT_KEYS = ("actor", "ca_file", "certificate_file", "key_file", "token_file", "cluster_id")
_CONTEXT_TYPES: dict[str, type] = {"api": list, "confirm": bool, **dict.fromkeys(_TEXT_KEYS, str)}
_TYPE_NAMES = {list: "a list of strings", bool: "true or false", str: "a string", dict: "a table"}


@dataclass(frozen=True)
class Context:
    # How messages refer to it.
    origin: str = ""
    api: list[str] = field(default_factory=list)
    # The values of `_TEXT_KEYS`.
    settings: dict[str, str] = field(default_factory=dict)


def location() -> Path | None:
    if file := os.environ.get("BESSEMER_CONTEXTS_FILE"):
        return Path(file)
    if directory := os.environ.get("XDG_CONFIG_HOME"):
        return Path(directory, "bessemer/contexts.toml")
    home = os.environ.get("HOME")
    return Path(home, ".config/bessemer/contexts.toml") if home else None


def find(name: str | None) -> Context | None:
    """Returns the named context, or else that of BESSEMER_CONTEXT, or else the current one, if any."""
    chosen_by = "the argument `context`"
    if name is None:
        name, chosen_by = os.environ.get("BESSEMER_CONTEXT") or None, "BESSEMER_CONTEXT"
    file = location()
    if file is None:
        if name is None:
            return None
        raise ConfigurationError(f"cannot locate the context `{name}`; set BESSEMER_CONTEXTS_FILE or HOME")
    current, contexts = _read(file)
    if name is None:
        name, chosen_by = current, "the key `current`"
    if name is None:
        return None
    if name not in contexts:
        raise ConfigurationError(
            f"no context `{name}` (from {chosen_by}); {file} has {', '.join(sorted(contexts)) or 'nothing'}. "
            "`bessemer --api URL context save NAME` saves one, and `bessemer context use NAME` selects one"
        )
    return _refreshed(contexts[name])


def _read(file: Path) -> tuple[str | None, dict[str, Context]]:
    try:
        text = read_text(file)
        for version in re.findall(r"^\s*# format: bessemer-contexts (.*\S)", text, re.MULTILINE):
            if version != str(FORMAT_VERSION):
                raise ConfigurationError(
                    f"{file} has format version {version}, and this package reads version {FORMAT_VERSION}; upgrade it"
                )
        document = tomllib.loads(text)
        _check_table(document, {"current": str, "contexts": dict}, "the file")
        contexts = {name: _context(name, table, file) for name, table in document.get("contexts", {}).items()}
    except FileNotFoundError:
        return None, {}
    except ConfigurationError:
        raise
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigurationError(
            f"cannot read {file}: {reason}; correct it, or name another file in BESSEMER_CONTEXTS_FILE"
        ) from None
    return document.get("current"), contexts


def _context(name: str, table: Any, file: Path) -> Context:
    _check_table(table, _CONTEXT_TYPES, f"the context `{name}`")
    settings = {key: table[key] for key in _TEXT_KEYS if key in table}
    return Context(f"the context `{name}` in {file}", table.get("api", []), settings)


def _check_table(table: object, types: dict[str, type], what: str) -> None:
    """Messages omit the values, because a misplaced one may be a token."""
    if not isinstance(table, dict):
        raise ValueError(f"{what} must be a table")
    for key, value in table.items():
        if key not in types:
            raise ValueError(f"{what} has the unknown key `{key}`, and takes only {', '.join(types)}")
        items = value if isinstance(value, list) else ()
        if not isinstance(value, types[key]) or not all(isinstance(item, str) for item in items):
            raise ValueError(f"`{key}` of {what} must be {_TYPE_NAMES[types[key]]}")


def _refreshed(context: Context) -> Context:
    """Gives a context that `init` saved the members and cluster id that its host knows now.

    Follows cli/src/host/site/context.rs, which also ignores an api.toml that it cannot use.
    """
    certificate = Path(context.settings.get("certificate_file", ""))
    if certificate.name != "admin.pem":
        return context
    try:
        config = tomllib.loads(read_text(certificate.with_name("api.toml")))
        hosts = {member["id"]: url for member in config["members"] if (url := _host_url(member["address"]))}
        own = hosts.pop(config["member_id"])
        others = [hosts[member_id] for member_id in sorted(hosts)]
        known = {"cluster_id": str(uuid.UUID(config["cluster_id"]))} if "cluster_id" in config else {}
    except (OSError, ValueError, LookupError, TypeError, AttributeError):
        return context
    return replace(context, api=[own, *others], settings=known | context.settings) if own in context.api else context


def _host_url(address: str) -> str | None:
    """Returns the URL of a member at IP:6385, which is how `init` lists a host."""
    host, _, port = address.rpartition(":")
    try:
        ip = f"[{ipaddress.IPv6Address(host[1:-1])}]" if host.startswith("[") else str(ipaddress.IPv4Address(host))
    except ValueError:
        return None
    return f"https://{ip}:{port}" if port == str(MEMBER_PORT) else None
