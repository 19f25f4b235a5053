"""The commands with which the tests set up and maintain a site.

Each must be in a guide, as a line of a code block or as inline code. `{name:example}` is a
value that the tests may replace; the page must have the example.
"""

import re
import shlex
from dataclasses import dataclass


@dataclass(frozen=True)
class Command:
    template: str

    def line(self, **values: object) -> str:
        def value(match: re.Match[str]) -> str:
            return shlex.quote(str(values[match[1]])) if match[1] in values else match[2]

        return re.sub(r"\{(\w+):([^}]*)\}", value, self.template)


# Installation. The package recommends nats-server, so apt installs that too.
INSTALL = Command("apt install ./bessemer_*.deb")
INIT = Command("bessemer init --address {address:10.0.7.5}")
ENROLL = Command("bessemer node enroll {bmc:10.0.9.1} --username admin --password-file ./password --name {name:first}")
DOCTOR = Command("bessemer doctor")
UPGRADE = Command("bessemer cluster upgrade")
START_NATS_AFTER_UPGRADE = Command("bessemer cluster settings nats.url=hosts")
REMOVE = Command("apt remove bessemer")
PURGE = Command("apt purge bessemer")

# Hosts
JOIN_TOKEN = Command("bessemer host join-token")
SHORT_JOIN_TOKEN = Command("bessemer host join-token --valid-for {time:10m}")
JOIN = Command("bessemer init --address {address:10.0.7.6} --join {token:TOKEN}")
JOIN_WITH_FILE = Command("bessemer init --address {address:10.0.7.8} --join join.json")
LIST_HOSTS = Command("bessemer host list")
RETIRE = Command("bessemer host retire {id:1}")
PREPARE_REBOOT = Command("bessemer host prepare-reboot {id:1}")
MOVE = Command("bessemer init --address {address:10.0.8.5} --move {hosts:1=10.0.8.5,2=10.0.8.6,3=10.0.8.7}")
REMOVE_MEMBER = Command("bessemer cluster remove {id:1}")
FORGET_CONDUCTOR = Command("bessemer conductor forget {id:host-1}")

# Network boot
INSTALL_NETWORK_BOOT = Command("apt install dnsmasq-base ipxe")
INIT_PROXY = Command("bessemer init --address {address:10.0.7.5} --network-boot proxy")
INIT_RANGE = Command(
    "bessemer init --address {address:10.0.7.5} --network-boot 10.0.7.100,10.0.7.250"
    " --router 10.0.7.254 --dns 10.0.7.253"
)

# Settings and images
SHOW_SETTINGS = Command("bessemer cluster settings")
SET = Command("bessemer cluster settings {setting:deploy.erase_devices_priority=10}")
UNSET = Command("bessemer cluster settings --unset {key:deploy.erase_devices_priority}")
UPLOAD = Command("bessemer image prepare {file:./golden.raw} --name {name:golden}")
PIN = Command("bessemer image pin {name:golden}")

# Credentials
ISSUE_TOKEN = Command("bessemer token issue {name:anna} --role {role:operator}")
LIST_TOKENS = Command("bessemer token list")
REVOKE_TOKEN = Command("bessemer token revoke {name:anna}")
ROTATE_KEY = Command("bessemer secrets rotate --new-key")
RENEW_CERTIFICATES = Command("bessemer host renew-certificates")
ROTATE_AUTHORITY = Command("bessemer host rotate-authority")

# Monitoring
INSTALL_PROMETHEUS = Command("apt install prometheus")
CONFIGURE_PROMETHEUS = Command(
    "echo 'ARGS=--config.file=/usr/share/bessemer/observability/prometheus.yaml' > /etc/default/prometheus"
)
RESTART_PROMETHEUS = Command("systemctl restart prometheus")

# Disasters
RECOVER = Command("bessemer init --address {address:10.0.7.7} --recover")
RESTORE = Command("bessemer init --address {address:10.0.7.8} --restore site.backup --keys join.json")
LIST_HOLDS = Command("bessemer cluster holds")
RELEASE = Command("bessemer cluster release --all")
