"""The site settings, from the `settings!` table of the domain crate."""

import re

from .markdown import table
from .source import find

FILE = "crates/domain/src/site/settings.rs"

INTRODUCTION = """\
Every key of `bessemer cluster settings`. [Running a site](../guides/site.md#settings) explains their precedence over
configuration files. Lists are separated by commas. A setting's default is always a valid value."""

KINDS = {
    "Boolean": "boolean",
    "Bucket": "HTTP(S) URL with a bucket",
    "DeployInterface": "[deploy interface](deploy-interfaces.md)",
    "DeployInterfaces": "list of [deploy interfaces](deploy-interfaces.md)",
    "DownloadSource": "[download source](../guides/images.md#download-source)",
    "Driver": "hardware type",
    "EraseLevel": "`clear`, `purge`",
    "Grants(GrantKind::Interface)": "list of [`PROJECT:INTERFACE`](../guides/security.md#grants)",
    "Grants(GrantKind::Source)": "list of [`PROJECT:PREFIX`](../guides/security.md#grants)",
    "Grants(GrantKind::Step)": "list of [`PROJECT:STEP`](../guides/security.md#grants)",
    "Grants(GrantKind::Hardware)": "list of [`PROJECT:RIGHT`](../guides/security.md#grants)",
    "HeldByHosts": "[secret](hosts.md#secret-settings)",
    "KernelArguments": "kernel parameters",
    "Network(NetworkKind::AccessPort)": "`access/native_vlan=N`",
    "Network(NetworkKind::Interface)": "[network interface](../guides/networks.md)",
    "Network(NetworkKind::Name)": "name, address or UUID",
    "Network(NetworkKind::Switchport)": "[switch port setting](../guides/networks.md#switch-service)",
    "Network(NetworkKind::Url)": "HTTP(S) URL",
    "Network(NetworkKind::Vlans)": "list of VLANs",
    "Region": "S3 region",
    "Roles": "list of `GROUP:ROLE`",
    "Runbook": "name or id of a runbook",
    "RunbookList": "list of names or ids of runbooks",
    "Runbooks": "list of `CLASS:RUNBOOK`",
    "Text": "text",
    "Url": "HTTP(S) URL",
    "Urls": "list of HTTP(S) URLs",
    "NatsUrls": "list of `nats://` or `tls://` URLs, `off`",
    "Range": "IPv4 range, `proxy`",
    "Addresses": "list of IPv4 addresses",
}


def section() -> list[str]:
    entries = find(r"^settings! \{\n((?: .*\n)*)\}", FILE).split("///")[1:]
    return ["## Site settings", INTRODUCTION, table(["key", "values", "default", "description"], map(row, entries))]


def row(entry: str) -> list[str]:
    match = re.fullmatch(r'(.*)\n +\w+<[\w<>]+>: "(.*)" = (OFF|".*"), Kind::(.*);', entry.strip())
    if not match:
        raise SystemExit(f"{FILE} has the unexpected entry {entry!r}; update scripts/reference/settings.py")
    description, key, default, kind = match.groups()
    default = "off" if default == "OFF" else default.strip('"')
    return [f"`{key}`", values(kind), f"`{default}`" if default else "empty", description]


def values(kind: str) -> str:
    if match := re.fullmatch(r"Number(OrOff)?\((.*), (.*)\)", kind):
        takes_off, low, high = match.groups()
        high = re.sub(r"1 << (\d+)", lambda shift: str(1 << int(shift[1])), high)
        numbers = f"{int(low)} or more" if high == "u32::MAX" else f"{int(low)} to {int(high)}"
        return f"{numbers}, or `off`" if takes_off else numbers
    if kind not in KINDS:
        raise SystemExit(f"setting kind {kind} is unknown; add it to scripts/reference/settings.py")
    return KINDS[kind]
