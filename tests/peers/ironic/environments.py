"""Installs the peers on first use. Each function returns the programs' directory of an environment."""

from pathlib import Path

from tests.testbed import tools

IRONIC = "ironic==39.0.0"


def ironic() -> Path:
    return tools.python(IRONIC, "python-ironicclient==6.3.0")


def tempest() -> Path:
    return tools.python("ironic-tempest-plugin==3.2.0", "tempest==47.0.0")


def keystone() -> Path:
    return tools.python("keystone==30.0.0")


def glance() -> Path:
    return tools.python("glance==33.0.0", "swift==2.38.3")


def nova() -> Path:
    tools.packages("genisoimage:genisoimage")
    return tools.python("nova==34.0.0", "openstacksdk==4.27.0")


def ansible() -> Path:
    # This release includes openstack.cloud 2.5.0, which fails with recent openstacksdk releases on any server.
    return tools.python("ansible==12.3.0", "openstacksdk==4.8.0")
