"""Starts a real Glance (file store, SQLite) and Swift's temporary URL middleware on loopback, and runs a command.

    glance_server.py COMMAND...

Runs under keystone.py, which provides `OS_AUTH_URL` and the administrator's `OS_PASSWORD`. Glance is registered in
Keystone's catalog. The command receives these additional environment variables:

    SWIFT_URL, SWIFT_ACCOUNT, SWIFT_CONTAINER, SWIFT_TEMP_URL_KEY    the settings for temporary URLs
    GLANCE_STORE                                                     the file store's directory
    GLANCE_LOG, SWIFT_LOG                                            the servers' output, including requests
"""

# The OpenStack packages are not installed where mypy runs, and the older helpers have no annotations.
# mypy: disable-error-code="import-not-found, no-untyped-call"

import os
import secrets
import subprocess
import sys
from pathlib import Path

from keystone_session import of_project
from tests.testbed.checks import check
from tests.testbed.processes import Processes, run
from tests.testbed.web import is_listening, reserve_port

CONFIG = """
[DEFAULT]
enabled_backends = local:file
worker_self_reference_url = {url}
[database]
connection = sqlite:///{home}/glance.sqlite
[glance_store]
default_backend = local
[local]
filesystem_store_datadir = {home}/images
[os_glance_staging_store]
filesystem_store_datadir = {home}/staging
[os_glance_tasks_store]
filesystem_store_datadir = {home}/tasks
[oslo_concurrency]
lock_path = {home}/lock
[paste_deploy]
flavor = keystone
config_file = {prefix}/etc/glance/glance-api-paste.ini
[keystone_authtoken]
www_authenticate_uri = {auth_url}
auth_url = {auth_url}
auth_type = password
interface = public
username = glance
password = {password}
user_domain_name = Default
project_name = service
project_domain_name = Default
# Validate every request, so that a revoked token is rejected immediately.
token_cache_time = -1
"""

SERVER = """
import socketserver, sys, wsgiref.simple_server
port = int(sys.argv.pop())
from glance.wsgi.api import application
class Server(socketserver.ThreadingMixIn, wsgiref.simple_server.WSGIServer):
    daemon_threads = True
wsgiref.simple_server.make_server('127.0.0.1', port, application, Server).serve_forever()
"""


def register(url: str, password: str) -> str:
    """Creates Glance's service user and catalog entry. Returns the id of the service project."""
    identity = of_project("admin", os.environ["OS_PASSWORD"], "admin").identity
    project = identity.create_project(name="service", domain_id="default")
    user = identity.create_user(name="glance", password=password, domain_id="default")
    identity.assign_project_role_to_user(project, user, identity.find_role("service"))
    service = identity.create_service(type="image", name="glance")
    for interface in ("public", "internal"):
        identity.create_endpoint(service_id=service.id, interface=interface, region_id="RegionOne", url=url)
    return str(project.id)


def main() -> None:
    with Processes() as servers:
        glance_port, swift_port = reserve_port(servers), reserve_port(servers)
        glance_url, swift_url = f"http://127.0.0.1:{glance_port}", f"http://127.0.0.1:{swift_port}"
        password = secrets.token_hex(16)
        project_id = register(glance_url, password)
        home = servers.dir
        config, glance_log, swift_log = home / "glance-api.conf", home / "glance.log", home / "swift.log"
        auth_url = os.environ["OS_AUTH_URL"]
        config.write_text(
            CONFIG.format(home=home, url=glance_url, prefix=sys.prefix, auth_url=auth_url, password=password)
        )
        run(Path(sys.executable).with_name("glance-manage"), "--config-file", config, "db", "sync")
        environment = {
            **os.environ,
            "OS_GLANCE_CONFIG_DIR": str(home),
            "GLANCE_STORE": str(home / "images"),
            "GLANCE_LOG": str(glance_log),
            "SWIFT_LOG": str(swift_log),
            "SWIFT_URL": swift_url,
            "SWIFT_ACCOUNT": f"AUTH_{project_id}",
            "SWIFT_CONTAINER": "glance",
            "SWIFT_TEMP_URL_KEY": secrets.token_hex(16),
        }
        swift = [str(Path(__file__).with_name("swift_tempurl.py")), str(swift_port), environment["GLANCE_STORE"]]
        servers.serve("glance", [sys.executable, "-c", SERVER, str(glance_port)], environment)
        servers.serve("swift", [sys.executable, *swift], environment)
        servers.wait_until(lambda: is_listening(glance_port) and is_listening(swift_port), "Glance and Swift")
        check(subprocess.run(sys.argv[1:], env=environment).returncode == 0, "the command failed")


if __name__ == "__main__":
    main()
