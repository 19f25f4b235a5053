"""Health endpoints, and Debian's Prometheus with the shipped configuration."""

import re
from typing import Any
from urllib.parse import quote

import guide
from host import Host
from lab import Lab, check_equal, eventually
from tests.testbed import web
from tests.testbed.checks import check

JOBS = {"bessemer-api": 9385, "bessemer-conductor": 9386, "bessemer-image-cache": 9390}


def start_prometheus(host: Host) -> None:
    for command in guide.INSTALL_PROMETHEUS, guide.CONFIGURE_PROMETHEUS, guide.RESTART_PROMETHEUS:
        host.follow(command)


def every_service_is_ready(lab: Lab) -> None:
    def is_ok(url: str) -> None:
        check_equal(web.request("GET", url, tls=lab.hosts[0].tls()).status, 200, url)

    for _, instance in _targets(lab):
        for path in "healthz", "readyz":
            eventually(is_ok, f"https://{instance}/{path}")


def prometheus_scrapes_every_service(lab: Lab) -> None:
    """Prometheus runs on the first host."""
    now = eventually(_query, lab, "time()")[1]

    def has_scraped() -> None:
        series = [each["metric"] for each in _query(lab, f"up == 1 and timestamp(up) > {now}")]
        check_equal({(each["job"], each["instance"]) for each in series}, _targets(lab), "targets that are up")
        check_equal(_query(lab, "up == 0 or ALERTS"), [], "targets that are down, and alerts")

    eventually(has_scraped)


def a_full_disk_is_reported(lab: Lab) -> None:
    full = lab.hosts[-1]

    def is_reported() -> None:
        # The alerts are pending. They would fire after five minutes.
        alerts = [each["metric"] for each in _query(lab, 'ALERTS{alertname=~".*DiskLow"}')]
        expected = {("BessemerMemberDiskLow", f"{full}:9385"), ("BessemerImageCacheDiskLow", f"{full}:9390")}
        check_equal({(each["alertname"], each["instance"]) for each in alerts}, expected, "alerts")
        report = lab.hosts[0].attempt(guide.DOCTOR.line()).stdout
        check(re.search("warning.* free", report, re.I), f"doctor does not warn:\n{report}")

    full.resize_disk("2G")
    try:
        eventually(is_reported)
    finally:
        full.resize_disk()


def _targets(lab: Lab) -> set[tuple[str, str]]:
    return {(job, f"{host}:{port}") for host in lab.hosts for job, port in JOBS.items()}


def _query(lab: Lab, expression: str) -> Any:
    response = web.request("GET", f"http://{lab.hosts[0]}:9090/api/v1/query?query={quote(expression)}")
    check_equal(response.status, 200, f"status of {response.body!r}")
    return response.json()["data"]["result"]
