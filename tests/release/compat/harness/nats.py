"""Reads the streams of a host's own NATS server."""

import base64
import json
import socket
from pathlib import Path
from typing import Any

from tests.testbed.checks import Failure

from . import web

PORT = 4222
EVENTS, CURSORS = "BESSEMER_EVENTS", "BESSEMER_CURSORS"


def messages_by_subject(etc: Path, stream: str) -> dict[str, int]:
    """`etc` is the directory with the host's keys. Raises `Failure` until the stream is served."""
    try:
        info = _request(etc, f"$JS.API.STREAM.INFO.{stream}", json.dumps({"subjects_filter": ">"}))
    except OSError as error:
        raise Failure(f"cannot read the stream {stream}: {error}") from error
    if "error" in info:
        raise Failure(f"cannot read the stream {stream}: {info['error']}")
    return dict(info["state"].get("subjects", {}))


def first_event(etc: Path, subject: str) -> Any:
    """Returns the oldest record that the stream of events has for a subject."""
    found = _request(etc, f"$JS.API.STREAM.MSG.GET.{EVENTS}", json.dumps({"seq": 1, "next_by_subj": subject}))
    return json.loads(base64.b64decode(found["message"]["data"]))


def _request(etc: Path, subject: str, body: str) -> Any:
    login = json.dumps({"user": "subscriber", "pass": (etc / "nats-subscriber-password").read_text().strip()})
    with socket.create_connection((web.HOST, PORT), timeout=30) as plain:
        with plain.makefile("rb") as greeting:
            greeting.readline()
        with web.trust(etc / "ca.pem").wrap_socket(plain, server_hostname=web.HOST) as tls, tls.makefile("rb") as lines:
            tls.sendall(f"CONNECT {login}\r\nSUB reply 1\r\nPUB {subject} reply {len(body)}\r\n{body}\r\n".encode())
            for line in lines:
                if line.startswith(b"MSG "):
                    return json.loads(lines.read(int(line.split()[-1])))
    raise ConnectionError("the server closed the connection")
