"""Health endpoints, and Debian's Prometheus with the shipped configuration."""

import re
from typing import Any
from urllib.parse import quote

from tests.testbed import web
from tests.testbed.checks import check

from .. import guide
from ..host import Host
from ..rack import Rack, check_equal, eventually

JOBS = {"bessemer-api": 9385, "bessemer-conductor": 9386, "bessemer-image-cache": 9390}


def start_prometheus(host: Host) -> None:
    for command in guide.INSTALL_PROMETHEUS, guide.CONFIGURE_PROMETHEUS, guide.RESTART_PROMETHEUS:
        host.follow(command)


def every_service_is_ready(rack: Rack) -> None:
    def is_ok(url: str) -> None:
        check_equal(web.request("GET", url, tls=rack.hosts[0].tls()).status, 200, url)

    for _, instance in _targets(rack):
        for path in "healthz", "readyz":
            eventually(is_ok, f"https://{instance}/{path}")


def prometheus_scrapes_every_service(rack: Rack) -> None:
    """Prometheus runs on the first host."""
    now = eventually(_query, rack, "time()")[1]

    def has_scraped() -> None:
        series = [each["metric"] for each in _query(rack, f"up == 1 and timestamp(up) > {now}")]
        check_equal({(each["job"], each["instance"]) for each in series}, _targets(rack), "targets that are up")
        check_equal(_query(rack, "up == 0 or ALERTS"), [], "targets that are down, and alerts")

    eventually(has_scraped)


def a_full_disk_is_reported(rack: Rack) -> None:
    full = rack.hosts[-1]

    def is_reported() -> None:
        # The alerts are pending. They would fire after five minutes.
        alerts = [each["metric"] for each in _query(rack, 'ALERTS{alertname=~".*DiskLow"}')]
        expected = {("BessemerMemberDiskLow", f"{full}:9385"), ("BessemerImageCacheDiskLow", f"{full}:9390")}
        check_equal({(each["alertname"], each["instance"]) for each in alerts}, expected, "alerts")
        report = rack.hosts[0].attempt(guide.DOCTOR.line()).stdout
        check(re.search("warning.* free", report, re.I), f"doctor does not warn:\n{report}")

    full.resize_disk("2G")
    try:
        eventually(is_reported)
    finally:
        full.resize_disk()


def _targets(rack: Rack) -> set[tuple[str, str]]:
    return {(job, f"{host}:{port}") for host in rack.hosts for job, port in JOBS.items()}


def _query(rack: Rack, expression: str) -> Any:
    response = web.request("GET", f"http://{rack.hosts[0]}:9090/api/v1/query?query={quote(expression)}")
    check_equal(response.status, 200, f"status of {response.body!r}")
    return response.json()["data"]["result"]
