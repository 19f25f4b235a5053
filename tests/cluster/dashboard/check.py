"""The dashboard in a real browser: no error on any page, a deployment from the page, accessibility, and how fast it is."""

import argparse
import os
import re
import time

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright
from tests.testbed.cluster import Cluster

from fleet import LIMIT_SECONDS, MBR, Fleet, SlowImage
from test_capacity import capacity
from test_triage import triage
from test_workflows import deploy_a_selection, enroll_and_delete

PAGES = ["/", "/stuck", "/rollouts", "/firmware", "/images", "/cluster", "/events", "/doctor"]
expect.set_options(timeout=LIMIT_SECONDS * 1000)


class Browser:
    """Fails on whatever a page complains of."""

    def __init__(self, playwright, url):
        self.url = url
        self.chromium = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        self.complaints = []

    def page(self, **options):
        page = self.chromium.new_context(base_url=self.url, **options).new_page()
        page.set_default_timeout(LIMIT_SECONDS * 1000)
        page.on("console", lambda it: it.type in ("error", "warning") and self.complaints.append(f"{page.url}: {it.text}"))
        page.on("pageerror", lambda error: self.complaints.append(f"{page.url}: {error}"))
        # What a page still waited for when it was left is nothing to complain of.
        page.on("requestfailed", lambda it: "ERR_ABORTED" in it.failure or self.complaints.append(f"{it.url}: {it.failure}"))
        return page

    def review(self, page, name):
        """Checks a page's accessibility, and saves a screenshot of it in target/dashboard."""
        found = Axe().run(page).response["violations"]
        assert not found, f"{name}: {[(it['id'], it['nodes'][0]['target']) for it in found]}"
        page.screenshot(path=f"target/dashboard/{name}.png", full_page=True)

    def assert_calm(self):
        assert not self.complaints, "\n".join(self.complaints)


def every_page(browser, node):
    """No complaint and no barrier, dark, light and on a phone."""
    for scheme, width in [("light", 1440), ("dark", 1440), ("light", 390)]:
        page = browser.page(color_scheme=scheme, viewport={"width": width, "height": 900})
        for path in [*PAGES, f"/nodes/{node}", f"/nodes/{node}/maintenance", f"/nodes/{node}/rebuild", f"/nodes/{node}/edit", "/enroll", "/images/add"]:
            page.goto(path)
            page.wait_for_timeout(600)
            wider = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
            assert wider <= 0, f"{path} is {wider} px wider than a screen of {width} px"
            found = Axe().run(page).response["violations"]
            serious = [f"{it['id']}: {it['help']}: {[n['target'] for n in it['nodes'][:3]]}" for it in found]
            assert not serious, f"{path} {scheme} {width}: {serious}"
        page.context.close()
    browser.assert_calm()


def deployment(browser, fleet, node):
    """Started by keyboard on the page, and followed there until it is active, without loading the page again."""
    page = browser.page()
    page.goto("/")
    page.keyboard.press("/")
    page.keyboard.type(node)
    page.get_by_role("link", name=node, exact=True).click()
    page.get_by_role("link", name="Deploy…").press("Enter")
    expect(page.get_by_role("heading", name=f"Deploy {node}?")).to_be_visible()
    page.locator("[name=image]").fill(f"file://{fleet.image}")
    page.get_by_label("SSH public keys").fill("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me")
    page.get_by_role("button", name=f"Deploy {node}").press("Enter")
    page.wait_for_url(re.compile(r"/nodes/[0-9a-f-]+$"))
    page.evaluate("window.same = true")
    expect(page.locator("[data-section=head] .chip").first).to_have_text(re.compile("active"))
    assert page.evaluate("window.same"), "the page was loaded again"
    page.get_by_text("deploy.write_image done").first.click()
    expect(page.locator("details[open] pre").first).to_contain_text("node.step_completed")
    page.context.close()
    browser.assert_calm()


def work(browser, fleet):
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
    page.get_by_label("URL").first.fill(f"file://{fleet.image}")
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


def without_scripts(browser, node):
    """Pages and forms work as they are."""
    page = browser.page(java_script_enabled=False)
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


def keyboard(browser):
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


def speed(browser, nodes):
    """First paint, the whole map, and how soon a change is seen, with a large fleet."""
    page = browser.page(viewport={"width": 1440, "height": 900})
    page.goto("/")
    page.wait_for_selector(f"#map[data-shown='{nodes}']")
    figures = page.evaluate("""() => ({
        paint: performance.getEntriesByName("first-contentful-paint")[0]?.startTime ?? NaN,
        whole: performance.now(), draw: Number(document.getElementById("map").dataset.milliseconds) })""")
    page.locator("#search").fill("machine-77")
    link = page.get_by_role("link", name="machine-77", exact=True)
    node = link.get_attribute("href")
    seen = []
    for action in ["maintenance", "end-maintenance"] * 5:
        page.evaluate("""([wanted, limit]) => { window.seen = new Promise((resolve, reject) => {
            setTimeout(() => reject(new Error("the page does not show the change")), limit);
            const look = () => {
                const line = [...document.querySelectorAll("#list tr")].find((it) => it.textContent.startsWith("machine-77"));
                if (line && line.textContent.includes("maintenance") === wanted) resolve(Date.now());
                else requestAnimationFrame(look);
            };
            look();
        }); }""", [action == "maintenance", LIMIT_SECONDS * 1000])
        time.sleep(0.4)
        asked = time.time()
        answer = page.request.post(f"{node}/{action}", headers={"origin": browser.url}, form={}, max_redirects=0)
        assert answer.status == 303, answer.text()
        seen.append(page.evaluate("window.seen") / 1000 - asked)
    seen.sort()
    print(f"{nodes} nodes: first paint {figures['paint']:.0f} ms, whole map by {figures['whole']:.0f} ms, drawn in "
          f"{figures['draw']:.0f} ms; a change is seen after {seen[len(seen) // 2] * 1000:.0f} ms, {seen[-1] * 1000:.0f} ms at worst")
    page.context.close()
    browser.assert_calm()


def screenshots(browser, fleet, free, directory):
    """Those of the documentation."""
    os.makedirs(directory, exist_ok=True)
    slow = SlowImage(MBR + os.urandom((64 << 20) - len(MBR)))
    for node in free[:5]:
        fleet.bessemer("node", "deploy", node, "--image", slow.url, "--checksum", slow.sha256)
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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=10_000, help="nodes of the large fleet")
    parser.add_argument("--screenshots", metavar="DIR", help="only write screenshots there")
    arguments = parser.parse_args()
    with sync_playwright() as playwright:
        fleet = Fleet(machines=0 if arguments.screenshots else 760)
        try:
            names, free = fleet.populate(racks=10, in_rack=24)
            browser = Browser(playwright, fleet.url)
            if arguments.screenshots:
                screenshots(browser, fleet, free, arguments.screenshots)
                return
            for check, given in [(every_page, (names[0],)), (deployment, (fleet, free[0])),
                                 (work, (fleet,)), (without_scripts, (free[1],)), (keyboard, ()),
                                 (enroll_and_delete, (fleet,)), (deploy_a_selection, (fleet,))]:
                check(browser, *given)
                print(f"{check.__name__}: fine")
        finally:
            fleet.close()
        fleet = Fleet()
        try:
            triage(Browser(playwright, fleet.url), fleet)
            print("triage: fine")
        finally:
            fleet.close()
        fleet = Fleet(machines=arguments.nodes)
        try:
            speed(Browser(playwright, fleet.url), arguments.nodes)
        finally:
            fleet.close()
    # Roles need TLS, which `bessemer dev` lacks. Playwright must stop first, because the cluster kills all children.
    with Cluster() as cluster, sync_playwright() as playwright:
        cluster.start_all()
        capacity(Browser(playwright, cluster.url("api/dashboard")), cluster)
        print("capacity: fine")


if __name__ == "__main__":
    main()
