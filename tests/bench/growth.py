#!/usr/bin/env python3
"""Measures the disk and memory of a new one-host site while its nodes are deployed again and again."""

import argparse
import base64
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

ADDRESS = "127.0.66.1"
NODES = [f"n{number}" for number in range(20)]
BACKUPS_KEPT = 5
TIMEOUT_SECONDS = 900


class Host:
    def __init__(self, programs: Path, directory: Path) -> None:
        self.program = programs / "bessemer"
        self.directory = directory
        self.run("init", "--address", ADDRESS, "--dir", ".")
        with (directory / "etc/conductor.toml").open("a") as config:
            config.write(f'[fake]\nmachines_dir = "{directory}/machines"\n')
            config.write(f'agent_program = "{programs}/bessemer-agent"\n')

    def run(self, *arguments: str) -> str:
        environment = os.environ | {"BESSEMER_CONTEXTS_FILE": "contexts.toml"}
        done = subprocess.run(
            [self.program, *arguments],
            cwd=self.directory,
            env=environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        if done.returncode:
            raise SystemExit(f"bessemer {' '.join(arguments)}: {done.stderr[-2000:]}")
        return done.stdout

    def enroll(self) -> None:
        for name in NODES:
            self.run("node", "create", "--name", name, "--driver", "fake")
        self.run("node", "manage", *NODES, "--wait")
        self.run("node", "provide", *NODES, "--wait")

    def cycle(self) -> None:
        """Each round has other user data, which does not compress."""
        (self.directory / "user-data").write_bytes(b"#!/bin/sh\n# " + base64.b64encode(os.urandom(1500)))
        self.run("node", "deploy", *NODES, "--deploy-interface", "fake", "--user-data", "user-data", "--wait")
        self.run("node", "undeploy", *NODES, "--wait")

    def events(self) -> int:
        return int(json.loads(self.run("cluster", "status", "-o", "json"))["status"]["revision"])

    def used(self, pattern: str) -> int:
        """The bytes that these files and directories take on the disk."""
        tops = (self.directory / "var").glob(pattern)
        return sum(path.stat().st_blocks * 512 for top in tops for path in [top, *top.rglob("*")])

    def disk(self) -> dict[str, float]:
        # The manager writes a backup as soon as it has none.
        for old in self.directory.glob("var/backups/*.backup"):
            old.unlink()
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (backup := self.used("backups/*.backup")):
            if time.monotonic() > deadline:
                raise SystemExit("the manager has written no backup")
            time.sleep(1)
        total = self.used("*") - self.used("nats") - self.used("image-cache") + (BACKUPS_KEPT - 1) * backup
        history = self.used("api/events") + self.used("api/index")
        return {
            "history": history,
            "ledger": self.used("api"),
            "backup": backup,
            "operation_logs": self.used("operation-logs"),
            "stream": self.used("nats"),
            "total": total,
            "total_by_history": round(total / history, 1),
            "total_by_ledger": round(total / self.used("api"), 1),
        }


def anonymous_mib(pid: int | str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) >> 10


def measure(host: Host, pid: int, events_max: int, step: int) -> None:
    host.enroll()
    started = time.monotonic()
    for target in range(step, events_max + 1, step):
        while host.events() < target:
            host.cycle()
        nats = subprocess.check_output(["pgrep", "--parent", str(pid), "nats-server"], text=True).strip()
        memory = {"serve_mib": anonymous_mib(pid), "nats_mib": anonymous_mib(nats)}
        progress = {"events": host.events(), "seconds": round(time.monotonic() - started)}
        print(json.dumps({**progress, **memory, **host.disk()}), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory of the built programs")
    parser.add_argument("--events", type=int, default=200_000, help="stop at this many events")
    parser.add_argument("--step", type=int, default=20_000, help="the events between two measurements")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, Path(directory, "log").open("w") as log:
        host = Host(options.programs.resolve(), Path(directory))
        with subprocess.Popen([host.program, "serve", "--dir", directory], stdout=subprocess.PIPE, stderr=log) as serve:
            try:
                if not serve.stdout or serve.stdout.readline() != b"ready\n":
                    raise SystemExit(Path(log.name).read_text())
                measure(host, serve.pid, options.events, options.step)
            finally:
                serve.terminate()


if __name__ == "__main__":
    main()
