"""The stored formats, with the markers and versions that the code defines."""

from .markdown import table
from .source import find

INTRODUCTION = """\
The markers and versions that this release writes. It also reads those of all earlier releases;
[Compatibility](compatibility.md#stored-formats) describes how each format is tested."""

# Each format's name, what it holds, the file that defines it, and its constants there.
FORMATS = [
    ("Raft log segment", "a host's replicated log", "crates/ledger/src/log/segment.rs", ["MAGIC"]),
    ("Compressed log entry", "a batch of commands", "crates/ledger/src/entry.rs", ["COMPRESSED"]),
    ("Event file", "a host's event history", "crates/ledger/src/store/files.rs", ["MAGIC"]),
    ("Event block", "compressed events in an event file", "crates/ledger/src/store/block.rs", ["FORMAT"]),
    ("Event index", "the positions of events", "crates/ledger/src/store/tree.rs", ["FORMAT"]),
    ("Snapshot", "the state at a revision", "crates/ledger/src/store/snapshot.rs", ["FORMAT"]),
    ("`member` file", "a data directory's identity", "crates/ledger/src/standing.rs", ["FORMAT"]),
    ("`log-end` file", "the acknowledged end of the log", "crates/ledger/src/log/end_mark.rs", ["V1"]),
    ("`checkpoint` file", "what rebuilds a lost event index", "crates/ledger/src/store/checkpoint.rs", ["V1"]),
    ("Feature level", "the version of the rules", "crates/domain/src/model/feature.rs", ["CURRENT"]),
    ("Conversion entry", "the digest of converted data", "crates/ledger/src/entry.rs", ["CONVERSION"]),
    ("Backup", "the event history and the state", "crates/ledger/src/backup/mod.rs", ["FORMAT", "VERSION"]),
    ("Compressed backup", "a header, and a backup in zstd", "crates/ledger/src/backup/mod.rs", ["COMPRESSED_VERSION"]),
    ("Pack manifest", "the chunks of a prepared image", "crates/image/src/pack/manifest.rs", ["MAGIC", "VERSION"]),
    (
        "Image cache entry",
        "an image's source and digests",
        "services/image-cache/src/catalogue/entry.rs",
        ["ENTRY_VERSION"],
    ),
    ("Upload", "the bytes of an uploaded file, unchanged", "services/image-cache/src/uploads.rs", []),
    ("`source-settings`", "a cache's proxy and S3 settings", "services/image-cache/src/site_sources.rs", []),
    ("Operation or console log", "a conductor's lines about a node", "services/conductor/src/logs/lines.rs", []),
    ("Sealed secret", "an encrypted secret", "crates/domain/src/model/secret.rs", ["SEALED_PREFIX"]),
    ("Key ring file", "the keys that seal secrets", "crates/secrets/src/keys.rs", ["FORMAT"]),
    ("Derived BMC password", "the rule by which a restore computes a password", "crates/secrets/src/password.rs", []),
    ("Token file", "token hashes and roles", "crates/access/src/token.rs", ["FORMAT"]),
    ("Contexts file", "the CLI's sites and credentials", "cli/src/files/context.rs", ["FORMAT"]),
    ("`join.json`", "a site's keys and hosts", "services/host/src/files/secrets.rs", ["VERSION"]),
    ("`host.json`", "a host's applied rotations, with their keys", "services/host/src/files/record.rs", ["VERSION"]),
]


def page() -> list[str]:
    rows = [
        [name, content, " ".join(value(file, it) for it in constants) or "none", f"[`{file}`](../../{file})"]
        for name, content, file, constants in FORMATS
    ]
    return ["# Stored formats", INTRODUCTION, table(["format", "holds", "marker and version", "definition"], rows)]


def value(file: str, constant: str) -> str:
    """The strings and numbers in a constant's initialiser, or the stored name of an enum's variant."""
    if constant == "V1":
        return find(rf'#\[serde\(rename = "(\d+)"\)\]\n *{constant}\(', file)
    expression = find(rf"const {constant}: [^=]+= (.*);$", file)
    parts = expression.split('"')
    digits = "".join(filter(str.isdigit, "".join(parts[::2])))
    return " ".join([f"`{text}`" for text in parts[1::2]] + [digits] * bool(digits))
