"""An operator finds, understands and retries the failures among 300 nodes."""

import contextlib
import hashlib
import http.server
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from .fleet import dev_cluster, each, image

pytestmark = pytest.mark.full(shard=4)

ROWS = "#list tbody tr"


@pytest.fixture
def cluster():
    with dev_cluster() as cluster:
        yield cluster


@pytest.fixture
def dashboard(cluster):
    return cluster.url("dashboard")


@contextlib.contextmanager
def server(files):
    """Serves `files`, and is also a BMC that refuses every login."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = files.get(self.path, b"")
            self.send_response(200 if body else 401 if self.path.startswith("/redfish") else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as running:
        threading.Thread(target=running.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{running.server_port}"
        running.shutdown()


def populate(cluster, url):
    """Ten racks of 30 nodes, of which 19 fail for three causes and 2 are in maintenance."""

    def run(line):
        cluster.cli(*line.split())

    def create(index):
        rack = f"r{index // 30}"
        driver = f"fake --driver-info disk_bytes={64 << 20}"
        if index >= 294:
            info = [f"address={url}", f"system_id=/redfish/v1/Systems/{index}", "username=a", "password=wrong"]
            driver = "redfish " + " ".join(f"--driver-info redfish_{pair}" for pair in info)
        options = {"r0": "--owner physics", "r8": "--property erase_minimum_level=purge"}.get(rack, "")
        run(
            f"node create --name {rack}-n{index % 30} --extra rack={rack} --resource-class compute "
            f"--port 02:be:55:00:{index >> 8:02x}:{index & 255:02x} --driver {driver} {options}"
        )

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(300)))
    run("node manage --select driver=fake --wait")
    run("node manage --select driver=redfish")
    run("node provide r[0-3]-n[0-19] --wait")
    run("node provide r8-n[0-3]")
    run(f"node deploy r[1-2]-n[0-11] --image {image(cluster)} --wait")
    checksum = hashlib.sha256(image(cluster).read_bytes()).hexdigest()
    run(f"node deploy r3-n[0-8] --image {url}/os.raw --checksum {checksum}")
    health = f"--health-url {url}/{{name}} --health-limit 5s --max-failed 100"
    run(f"rollout apply r3-n[10-12] --name patch --image {image(cluster)} {health}")
    run("node maintenance on r1-n[3-4] --reason fan")
    run("allocation create --name training --count 4 --owner physics --select extra.rack=r0")


def find(browser, page):
    page.goto("/")
    expect(page.locator("[data-state=attention] b")).to_have_text("21")
    expect(page.locator("[data-state=failed] b")).to_have_text("19")
    expect(page.locator("#causes tbody td:first-child")).to_have_text(["9", "6", "4"])
    page.locator("[data-state=attention]").click()
    page.locator("#group").select_option("extra.rack")
    expect(page.locator("#cells h3")).to_have_text([f"r{rack} · 30" for rack in range(10)])
    expect(page.locator(ROWS)).to_have_count(21)
    browser.review(page, "triage-attention")
    # Below ten groups, three causes and the counts of ten racks.
    assert page.locator("#list").bounding_box()["y"] < page.viewport_size["height"] * 0.65

    page.locator("[data-state='']").click()
    for text, count in [("IMAGE_SOURCE_REFUSED", 9), ("fan", 2), ("physics", 30), ("training", 4)]:
        page.locator("#search").fill(text)
        expect(page.locator(ROWS)).to_have_count(count)
    expect(page.locator(ROWS).first).to_contain_text("physics")
    expect(page.locator(ROWS).first).to_contain_text("training-")
    page.locator("#search").fill("")
    page.locator("#select").fill("extra.rack in (r1,r8)")
    page.keyboard.press("Enter")
    expect(page.locator("#listed")).to_have_text("60 of 60 nodes")
    expect(page.locator("#causes tbody td:first-child")).to_have_text(["4"])
    browser.review(page, "triage-selector")


def understand(browser, page):
    page.goto("/rollouts/patch")
    expect(page.locator(".head .chip.failed")).to_have_text("completed, 2 failed")
    expect(page.locator("main")).to_contain_text("1 of 3 succeeded")
    browser.review(page, "triage-rollout")
    page.goto("/nodes/r3-n0")
    expect(page.locator(".panel.problem b")).to_contain_text("404 Not Found")
    expect(page.locator("#operations tbody td:first-child")).to_have_text(["deploy", "provide", "manage"])
    browser.review(page, "triage-node")
    page.locator("#operations tbody tr", has_text="provide").get_by_role("link", name="Log").click()
    expect(page.locator("pre.log")).to_contain_text("erase")


def retry(browser, page, cluster):
    page.goto("/")
    page.get_by_role("button", name="Retry deployment (9)").click()
    browser.review(page, "triage-retry")
    # A colleague repairs one node while the confirmation is open.
    cluster.cli("node", "rebuild", "r3-n0", "--wait")
    # Another node changes hands, so its failed order is no longer its tenant's.
    cluster.cli("node", "set", "r3-n1", "--lessee", "biology")
    page.get_by_role("button", name="Rebuild 9 nodes").click()
    expect(page.locator("[data-state=active] b")).to_have_text("35")
    expect(page.get_by_role("button", name="Retry deployment")).to_have_count(0)
    assert "rebuild" not in cluster.cli("operation", "list", "--node", "r3-n1")
    cluster.cli("node", "rebuild", "r3-n1", "--wait")
    expect(page.locator("[data-state=active] b")).to_have_text("36")
    assert cluster.cli("operation", "list", "--node", "r3-n0").count("rebuild") == 1

    each(cluster, [f"r8-n{place}" for place in range(4)], "set", "--property", "erase_minimum_level=clear")
    page.get_by_role("button", name="Retry cleaning (4)").click()
    page.get_by_role("button", name="Manage 4 nodes").click()
    page.get_by_role("button", name="Provide 4 nodes").click()
    expect(page.locator("[data-state=available] b")).to_have_text("48")
    expect(page.locator("#causes tbody tr")).to_have_text([re.compile("401.*Retry manage")])


def test_triage(browser, cluster):
    files = {"/r3-n10": b"healthy"}
    with server(files) as url:
        populate(cluster, url)
        page = browser.page(viewport={"width": 1440, "height": 900})
        find(browser, page)
        phone = browser.page(color_scheme="dark", viewport={"width": 390, "height": 900})
        phone.goto("/?state=attention")
        browser.review(phone, "triage-phone")
        assert phone.evaluate("document.documentElement.scrollWidth") <= 390
        plain = browser.page(java_script_enabled=False)
        plain.goto("/?state=attention")
        expect(plain.locator(ROWS)).to_have_count(21)
        understand(browser, page)
        files["/os.raw"] = image(cluster).read_bytes()
        retry(browser, page, cluster)
    browser.chromium.close()
    browser.assert_calm()
