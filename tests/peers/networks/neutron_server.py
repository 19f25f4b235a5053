"""Serves Neutron's API with SQLite and without a message bus. Runs in Neutron's environment.

    neutron_server.py DIRECTORY HOST PORT

DIRECTORY holds neutron.conf, which names the database neutron.sqlite beside it.
"""

# Neutron is not installed where mypy runs.
# mypy: disable-error-code="import-not-found"

import os
import sys
import threading
from pathlib import Path
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server
from wsgiref.types import StartResponse, WSGIEnvironment

from oslo_service import backend


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True


def main() -> None:
    directory, host, port = sys.argv[1:]
    # Neutron parses the command line, and selects eventlet unless a back end is selected before it is imported.
    del sys.argv[1:]
    os.environ.update(OS_NEUTRON_CONFIG_DIR=directory, OS_NEUTRON_CONFIG_FILES="neutron.conf")
    backend.init_backend(backend.BackendType.THREADING)

    import sqlalchemy
    from neutron.db.migration.models import head

    # Neutron's migrations do not support SQLite.
    database = Path(directory, "neutron.sqlite")
    if not database.exists():
        head.get_metadata().create_all(sqlalchemy.create_engine(f"sqlite:///{database}"))

    from neutron.wsgi.api import application
    from neutron_lib.context import Context

    # SQLite fails concurrent transactions instead of queuing them.
    lock = threading.Lock()

    def serialised(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        # Without Keystone, Neutron treats every caller as an administrator. This context limits a
        # caller to the roles in X-Roles, as a token would. Keystone's middleware replaces it.
        environ.update(HTTP_X_USER_ID="caller", HTTP_X_PROJECT_ID="service")
        with lock:
            environ["neutron.context"] = Context.from_environ(environ)
            return list(application(environ, start_response))

    make_server(host, int(port), serialised, Server).serve_forever()


if __name__ == "__main__":
    main()
