"""One libtorrent peer of the relay benchmark: torrent_peer.py FILE DIRECTORY ADDRESS.

Prints `ready`, reads a line with the addresses of its neighbours, prints `done` once DIRECTORY has
a copy of FILE, and then seeds until its input ends. FILE is read only for its piece hashes.
"""

import hashlib
import sys
import time
from pathlib import Path

import libtorrent as lt

PIECE_BYTES = 256 << 10
PORT = 6881
TIMEOUT_SECONDS = 1800


def metadata(path: Path) -> dict[bytes, object]:
    with path.open("rb") as file:
        pieces = iter(lambda: file.read(PIECE_BYTES), b"")
        hashes = b"".join(hashlib.sha1(piece, usedforsecurity=False).digest() for piece in pieces)
    size = path.stat().st_size
    return {
        b"name": b"pack",
        b"length": size,
        b"piece length": PIECE_BYTES,
        b"private": 1,
        b"pieces": hashes,
    }


def main() -> None:
    file, directory, address = sys.argv[1:]
    off = ["dht", "lsd", "upnp", "natpmp", "outgoing_utp", "incoming_utp"]
    settings: dict[str, object] = {f"enable_{name}": False for name in off}
    settings |= {"listen_interfaces": f"{address}:{PORT}", "dht_bootstrap_nodes": ""}
    session = lt.session(settings)
    parameters = lt.load_torrent_buffer(lt.bencode({b"info": metadata(Path(file))}))
    parameters.save_path = directory
    torrent = session.add_torrent(parameters)
    states = lt.torrent_status.states
    while torrent.status().paused or torrent.status().state not in (states.downloading, states.seeding):
        time.sleep(0.1)
    print("ready", flush=True)

    for neighbour in sys.stdin.readline().split():
        torrent.connect_peer((neighbour, PORT))
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not torrent.status().is_seeding:
        if time.monotonic() > deadline:
            sys.exit(f"{address} has no complete copy after {TIMEOUT_SECONDS} s")
        time.sleep(0.2)
    print("done", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
