"""Runs the benchmark bmc_requests.py for its checks of the machine's state. Counts and times have no limit."""

import pytest

from .bmc_requests import PRODUCTS, measure

pytestmark = pytest.mark.full(shard=7)


@pytest.mark.parametrize("delay_seconds", [0, 2])
@pytest.mark.parametrize("product", PRODUCTS)
def test_machine_follows_each_phase(product, delay_seconds):
    measure(product, delay_seconds, trace=True)
