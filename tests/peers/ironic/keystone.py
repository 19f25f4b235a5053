"""Starts a real Keystone with SQLite on loopback, and runs a command beside it.

    keystone.py PORT COMMAND...

Everything it needs is in a directory that is removed in the end. The command finds `admin`'s password in `OS_PASSWORD`, and Keystone in
`OS_AUTH_URL`.
"""

import os
import pathlib
import secrets
import subprocess
import sys
import tempfile

from peer import die_with_parent, wait_until_ready

CONFIG = """
[DEFAULT]
log_file = {home}/keystone.log
[database]
connection = sqlite:///{home}/keystone.sqlite
[fernet_tokens]
key_repository = {home}/fernet
[credential]
key_repository = {home}/credential
"""

# What a web server would run, with as many requests at once as there are connections.
SERVER = """
import socketserver, sys, wsgiref.simple_server
port = int(sys.argv.pop())  # before Keystone reads them
from keystone.wsgi.api import application
class Server(socketserver.ThreadingMixIn, wsgiref.simple_server.WSGIServer):
    daemon_threads = True
wsgiref.simple_server.make_server('127.0.0.1', port, application, Server).serve_forever()
"""


def main():
    port, command = sys.argv[1], sys.argv[2:]
    url, password = f"http://127.0.0.1:{port}/v3", secrets.token_hex(16)
    manage = pathlib.Path(sys.executable).parent / "keystone-manage"
    with tempfile.TemporaryDirectory(prefix="keystone-") as directory:
        home = pathlib.Path(directory)
        (home / "keystone.conf").write_text(CONFIG.format(home=home))
        environment = {**os.environ, "OS_KEYSTONE_CONFIG_DIR": str(home)}
        owner = ["--keystone-user", str(os.getuid()), "--keystone-group", str(os.getgid())]
        with open(home / "log", "w", encoding="utf-8") as log:
            bootstrap = ["bootstrap", "--bootstrap-password", password, "--bootstrap-public-url", url,
                         "--bootstrap-region-id", "RegionOne"]
            for step in (["db_sync"], ["fernet_setup", *owner], ["credential_setup", *owner], bootstrap):
                option = ["--config-file", str(home / "keystone.conf")]
                subprocess.run([manage, *option, *step], check=True, stdout=log, stderr=log)
            server = subprocess.Popen([sys.executable, "-c", SERVER, port], env=environment, stdout=log, stderr=log,
                                      preexec_fn=die_with_parent)
            try:
                wait_until_ready("Keystone", url, home / "log", server)
                environment = {**os.environ, "OS_AUTH_URL": url, "OS_PASSWORD": password}
                return subprocess.run(command, check=False, env=environment).returncode
            finally:
                server.terminate()
                server.wait(30)


if __name__ == "__main__":
    sys.exit(main())
