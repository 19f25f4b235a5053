"""Streams leave a real member whose process has stopped, but whose connections stay open."""

import unittest
from concurrent.futures import ThreadPoolExecutor

from bessemer import AsyncClient, Client
from bessemer.v1.cluster_pb2 import BackupRequest
from bessemer.v1.node_pb2 import CreateNodeRequest

from .clients import SECONDS, Driven
from .fleet import Fleet


class FrozenMember(unittest.TestCase):
    def test_streams_fail_over(self):
        with Fleet(members=3) as fleet, ThreadPoolExecutor(4) as pool:
            fleet.start_all()
            writer = fleet.enter_context(Client(fleet.urls[1:], **fleet.options))
            writer.nodes.CreateNode(CreateNodeRequest(spec={"driver": "fake"}))
            clients = Client(fleet.urls, **fleet.options), Driven(AsyncClient(fleet.urls, **fleet.options))
            watches = [fleet.enter_context(it).watch(types=["node.created"], timeout=SECONDS) for it in clients]

            fleet.freeze(fleet.members[0])
            events = [pool.submit(next, watch) for watch in watches]
            backups = [pool.submit(it.cluster.Backup, BackupRequest(), timeout=SECONDS) for it in clients]
            node = writer.nodes.CreateNode(CreateNodeRequest(spec={"driver": "fake"}))
            for event, backup in zip(events, backups, strict=True):
                self.assertEqual(event.result(SECONDS).subject, f"node/{node.metadata.id}")
                self.assertTrue(list(backup.result(SECONDS)))
