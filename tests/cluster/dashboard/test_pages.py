"""The pages of a busy fleet: their errors and accessibility, and the tasks that an operator finishes in them."""

import hashlib
import re
import ssl

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.testbed import tools, web
from tests.testbed.processes import run

from .browser import PICTURES
from .fleet import attempt, dev_cluster, each, image, populate, slow_image

pytestmark = pytest.mark.full(shard=4)

PAGES = ["/", "/stuck", "/rollouts", "/firmware", "/images", "/cluster", "/events", "/doctor"]
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me"
STATE = "[data-section=head] .chip"


@pytest.fixture(scope="module")
def cluster(pytestconfig):
    # The manual's pictures show only the racks.
    with dev_cluster(machines=0 if pytestconfig.option.screenshots else 760) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def free(cluster):
    """Fills the racks, and returns free nodes. Each test takes others."""
    return populate(cluster, racks=10, in_rack=24)


@pytest.fixture
def dashboard(cluster, free):
    return cluster.url("dashboard")


def test_every_page(browser):
    """No complaint and no barrier, dark, light and on a phone."""
    of_node = [f"/nodes/r01-n01{it}" for it in ("", "/maintenance", "/rebuild", "/edit")]
    for scheme, width in [("light", 1440), ("dark", 1440), ("light", 390)]:
        page = browser.page(color_scheme=scheme, viewport={"width": width, "height": 900})
        for path in [*PAGES, *of_node, "/enroll", "/images/add"]:
            page.goto(path)
            page.wait_for_timeout(600)
            wider = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
            assert wider <= 0, f"{path} is {wider} px wider than a screen of {width} px"
            found = Axe().run(page).response["violations"]
            serious = [f"{it['id']}: {it['help']}: {[n['target'] for n in it['nodes'][:3]]}" for it in found]
            assert not serious, f"{path} {scheme} {width}: {serious}"
        page.context.close()
    browser.assert_calm()


def test_deployment(browser, cluster, free):
    """Started by keyboard on the page, and followed there until it is active, without loading the page again."""
    page, node = browser.page(), free[0]
    page.goto("/")
    page.keyboard.press("/")
    page.keyboard.type(node)
    page.get_by_role("link", name=node, exact=True).click()
    page.get_by_role("link", name="Deploy…").press("Enter")
    expect(page.get_by_role("heading", name=f"Deploy {node}?")).to_be_visible()
    page.locator("[name=image]").fill(f"file://{image(cluster)}")
    page.get_by_label("SSH public keys").fill(KEY)
    page.get_by_role("button", name=f"Deploy {node}").press("Enter")
    page.wait_for_url(re.compile(r"/nodes/[0-9a-f-]+$"))
    page.evaluate("window.same = true")
    expect(page.locator("[data-section=head] .chip").first).to_have_text(re.compile("active"))
    assert page.evaluate("window.same"), "the page was loaded again"
    page.get_by_text("deploy.write_image done").first.click()
    expect(page.locator("details[open] pre").first).to_contain_text("node.step_completed")
    page.context.close()
    browser.assert_calm()


def test_work(browser, cluster):
    """A node is enrolled and edited, an image is added, and nodes of two pages are selected and acted on."""
    page = browser.page(viewport={"width": 1440, "height": 900})
    page.goto("/")
    page.get_by_role("link", name="Enroll a node…").click()
    page.get_by_label("Name", exact=True).fill("zz-new")
    page.get_by_label("Hardware type").select_option("fake")
    page.get_by_role("button", name="Enroll and verify").click()
    expect(page.locator("[data-section=head] .chip").first).to_have_text(re.compile("manageable"))
    page.get_by_role("link", name="Edit…").click()
    page.get_by_label("Resource class").fill("platinum")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("platinum").first).to_be_visible()

    page.goto("/images")
    page.get_by_role("link", name="Add an image…").click()
    page.get_by_label("URL").first.fill(f"file://{image(cluster)}")
    page.get_by_label("Name").fill("added-here")
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page.get_by_text("added-here").first).to_be_visible(timeout=30_000)

    page.goto("/")
    page.wait_for_selector("#map[data-shown]")
    page.locator("#list th[data-key=name] a").click()
    expect(page.locator("#list tbody tr").first).to_contain_text("zz-new")
    page.get_by_label("Select zz-new").check()
    page.get_by_role("link", name="Next").click()
    expect(page.locator("#listed")).to_contain_text("101 to 200 of")
    page.locator("#list tbody input").first.check()
    expect(page.locator("#listed")).to_contain_text("2 selected")
    page.get_by_label("Action for the selected nodes").select_option("maintenance")
    page.get_by_role("button", name="Continue…").click()
    page.get_by_role("button", name="Set maintenance 2 nodes").click()
    page.locator("#search").fill("zz-new")
    expect(page.locator("#list tbody tr").first).to_contain_text("maintenance")
    page.context.close()
    browser.assert_calm()


def test_without_scripts(browser, free):
    """Pages and forms work as they are."""
    page, node = browser.page(java_script_enabled=False), free[1]
    for path in PAGES:
        page.goto(path)
    page.goto("/")
    page.locator("#search").fill(node)
    page.get_by_role("button", name="Search").click()
    page.get_by_role("link", name=node, exact=True).click()
    page.get_by_role("link", name="Set maintenance…").click()
    page.get_by_label("Reason").fill("by hand")
    page.get_by_role("button", name="Set maintenance").click()
    chip = page.locator(".chip", has_text="maintenance: by hand")
    expect(chip).to_be_visible()
    page.get_by_role("link", name="End maintenance…").click()
    page.get_by_role("button", name="End maintenance").click()
    expect(chip).to_have_count(0)
    page.context.close()
    browser.assert_calm()


def test_keyboard(browser):
    """The map is walked by arrow keys, says where it is, and opens a node."""
    page = browser.page()
    page.goto("/")
    page.wait_for_selector("#map[data-shown]")
    canvas = page.locator("#cells canvas").first
    canvas.focus()
    first = page.locator("#pointed").inner_text()
    page.keyboard.press("ArrowRight")
    expect(page.locator("#pointed")).not_to_have_text(first, use_inner_text=True)
    page.keyboard.press("Enter")
    page.wait_for_url(re.compile("/nodes/"))
    page.get_by_role("button", name="Dark or light").click()
    assert page.evaluate("document.documentElement.dataset.theme") in ("dark", "light")
    page.context.close()
    browser.assert_calm()


def self_signed_bmc(cluster):
    """Starts sushy-tools with one fake system. Returns its address and its fingerprint."""
    tools.packages("openssl:openssl")
    certificate, key, port = cluster.dir / "bmc.pem", cluster.dir / "bmc.key", cluster.port("bmc")
    run(*"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bmc".split(), "-out", certificate, "-keyout", key)
    options = ["--fake", "-i", cluster.host, "-p", str(port), "--ssl-certificate", certificate, "--ssl-key", key]
    cluster.serve("bmc", [tools.sushy_emulator(), *options], {"TMPDIR": str(cluster.dir)})
    cluster.wait_until(lambda: web.is_listening(port), "the BMC to listen")
    return cluster.address("bmc"), hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate.read_text())).hexdigest()


def search(page, text):
    page.goto("/")
    page.wait_for_selector("#map[data-shown]")
    page.locator("#search").fill(text)
    return page.locator("#list tbody tr")


def test_enroll_and_delete(browser, cluster):
    page = browser.page(viewport={"width": 1440, "height": 900})
    address, fingerprint = self_signed_bmc(cluster)
    page.goto("/enroll")
    page.get_by_label("Name", exact=True).fill("pinned")
    page.get_by_label("BMC address").fill(address)
    page.get_by_label("BMC user name").fill("root")
    page.get_by_label("BMC password").fill("calvin")
    page.get_by_role("button", name="Enroll and verify").click()
    expect(page.get_by_role("alert")).to_contain_text(fingerprint)
    expect(page.get_by_label("BMC password")).to_have_value("calvin")
    assert "pinned" not in cluster.cli("node", "list")
    browser.review(page, "certificate")
    page.get_by_role("button", name="Pin and enroll").click()
    expect(page.locator(STATE).first).to_have_text(re.compile("manageable"))
    assert fingerprint in cluster.cli("node", "show", "pinned", "-o", "json")

    mac = re.search(r"(\w\w:){5}\w\w", cluster.cli("port", "list", "--node", "pinned"))[0]
    for text in [address, mac.upper().replace(":", "-")]:
        expect(search(page, text)).to_have_text([re.compile("pinned")])
        assert ">pinned<" in page.request.get("/", params={"q": text}).text()

    info = f"redfish_address={address}"
    cluster.cli("node", "create", "--name", "twin", "--driver", "redfish", "--driver-info", info)
    attempt(cluster, "node", "manage", "twin", "--wait")
    expect(search(page, "twin").locator(".chip.failed")).to_have_text([re.compile("enroll")])
    page.get_by_role("link", name="Doctor").click()
    expect(page.get_by_text("twin: node pinned has the same BMC")).to_be_visible()
    browser.review(page, "doctor")

    page.goto("/nodes/twin")
    expect(page.locator(".problem > p > code").first).to_have_text("HARDWARE")
    browser.review(page, "failed-node")
    for name in ["twin", "pinned"]:
        page.goto(f"/nodes/{name}")
        page.get_by_role("link", name="Delete…").click()
        page.get_by_role("button", name=f"Delete {name}").click()
        page.wait_for_url("/")
        assert name not in cluster.cli("node", "list")
    page.context.close()
    browser.assert_calm()


def test_deploy_a_selection(browser, cluster):
    for number in [1, 2, 10, 11]:
        port = f"02:be:77:00:00:{number:02}"
        cluster.cli("node", "create", "--name", f"lab{number}", "--driver", "fake", "--port", port)
    each(cluster, ["lab1", "lab2", "lab10"], "manage", "--wait")
    selected = image(cluster).with_name("selected.raw")
    selected.write_bytes(image(cluster).read_bytes())

    page = browser.page(viewport={"width": 1440, "height": 900})
    expect(search(page, "lab")).to_have_count(4)
    page.get_by_label("Select all that match").check()
    page.get_by_label("Action for the selected nodes").select_option("provide-and-deploy")
    page.get_by_role("button", name="Continue…").click()
    expect(page.get_by_text("lab1, lab2, lab10", exact=True)).to_be_visible()
    expect(page.get_by_text("lab11 (enroll)")).to_be_visible()
    page.get_by_label("Operating system").select_option(label="Debian 12 (amd64)")
    expect(page.locator("[name=checksum]")).to_have_value(re.compile("bookworm/latest/SHA512SUMS"))
    browser.review(page, "selection")

    page.locator("[name=image]").fill("http://127.0.0.1:1/os.raw")
    page.locator("[name=checksum]").fill("")
    page.get_by_label("SSH public keys").fill(KEY)
    page.get_by_label("Save these keys").check()
    submit = page.get_by_role("button", name="Provide and deploy 3 nodes")
    submit.click()
    expect(page.get_by_role("alert").locator("li")).to_have_text([re.compile("^Checksum is required")])
    expect(page.locator("[name=image]")).to_have_value("http://127.0.0.1:1/os.raw")
    assert "409" in browser.complaints.pop()
    browser.review(page, "selection-refused")
    page.locator("[name=image]").fill(f"file://{selected}")
    submit.click()
    page.wait_for_url("/")
    expect(search(page, "selected.raw").locator(".chip.active")).to_have_count(3)

    page.goto("/nodes/lab11/deploy")
    expect(page.get_by_label("SSH public keys")).to_have_value(KEY)
    page.context.close()
    browser.assert_calm()


def test_screenshots(browser, cluster, free, pytestconfig):
    """`scripts/test python tests/cluster/dashboard -k screenshots --screenshots=docs/img` renews the manual's."""
    directory, options = pytestconfig.option.screenshots or PICTURES, slow_image(cluster)
    for node in free[2:7]:
        cluster.cli("node", "deploy", node, *options)
    for name, path, scheme, width, height in [
        ("dashboard-fleet", "/", "light", 1440, 900),
        ("dashboard-node-dark", "/nodes/r01-n01", "dark", 1440, 900),
    ]:
        page = browser.page(color_scheme=scheme, viewport={"width": width, "height": height})
        page.goto(path)
        page.wait_for_timeout(2500)
        page.screenshot(path=f"{directory}/{name}.png")
        page.context.close()
    browser.assert_calm()
