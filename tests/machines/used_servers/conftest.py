import pytest

from tests.testbed.vm.server import Server


@pytest.fixture
def server(server: Server) -> Server:
    """Its node boots the ramdisk from the network."""
    server.node_options.append("--boot-interface=ipxe")
    return server
