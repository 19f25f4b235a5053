"""Generates access.tar.zst: certificates, a token file with its tokens, a contexts file and other secrets."""

import secrets
from pathlib import Path

from ..harness.cluster import API, FrozenCluster, address
from ..harness.sealed import issue_offline

# The tests run at the time of the freeze, so nothing has to stay valid for longer.
VALIDITY = "365d"

TOKENS = {
    "ada": ("--role", "admin"),
    "otto": ("--role", "operator", "--valid-for", VALIDITY),
    "rita": ("--role", "reader"),
    "paula": ("--role", "operator", "--project", "team-a"),
    "edgar": ("--role", "admin", "--valid-for", "1s"),
}


def generate(cluster: FrozenCluster, output: Path) -> None:
    before = set(cluster.dir.iterdir())
    pki = ("--dir", ".", "--valid-for", VALIDITY)
    cluster.cli("pki", "init", "--dir", ".", "--valid-for", "3650d")
    cluster.cli("pki", "issue", "member", 1, "--host", "127.0.0.1", *pki)
    cluster.cli("pki", "issue", "operator", "carl", *pki)
    (cluster.dir / "ca-key.pem").unlink()

    lines = ["# Comments and empty lines are part of the format.", ""]
    for name, options in TOKENS.items():
        issued = issue_offline(cluster, name, *options)
        cluster.write(f"{name}.token", issued["token"] + "\n")
        lines.append(issued["line"])
    cluster.write("tokens", "\n".join(lines) + "\n")

    # Contexts store absolute paths. These resolve wherever the archive is unpacked.
    here = "/proc/self/cwd"
    cluster.client_env = {"BESSEMER_CONTEXTS_FILE": "contexts.toml"}
    target = ("--api", f"https://{address(API)}", "--ca-file", f"{here}/ca.pem")
    cluster.cli(*target, "--token-file", f"{here}/otto.token", "context", "save", "by-token")
    certificate = ("--certificate-file", f"{here}/operator-carl.pem", "--key-file", f"{here}/operator-carl-key.pem")
    cluster.cli(*target, *certificate, "context", "save", "by-certificate")
    cluster.cli("--api", f"http://{address(API)}", "--actor", "clara", "context", "save", "plain")
    cluster.cli("context", "use", "by-token")

    # The frozen configuration files name these.
    cluster.write("secret-keys", cluster.cli("secrets", "key"))
    cluster.write("url-key", secrets.token_hex(32) + "\n")
    cluster.write("password", "sample-password\n")
    cluster.write("htpasswd", "anna:$2y$05$" + "." * 53 + "\n")
    cluster.pack(output / "access.tar.zst", *sorted(path.name for path in set(cluster.dir.iterdir()) - before))
