"""The operations pages and the map, with markup in every name, below a proxy's path and for two clusters."""

from playwright.sync_api import expect

from console.stage import MARKUP
from console.walk import ODD_NAME_SHOWN, Walk, button, link, shows

PAGES = [
    ("brokers", "/brokers", "Least free"),
    ("broker-partitions", "/brokers/1?tab=partitions", "comments"),
    ("doctor", "/doctor", "klamm "),
    ("events", "/events", "Filter"),
    ("clients", "/clients", "Filter"),
    ("quotas", "/quotas", MARKUP),
    ("cost", "/cost", "set broker.rack"),
    ("balance", "/balance", "Nothing to move"),
    ("moves", "/moves", "No reassignments in progress"),
    ("mirrors", "/mirrors", "No exact mirrors"),
    ("tiers", "/tiers", "No tiered topics"),
    ("backups", "/backups", "No backups"),
    ("table", "/topics/comments/table", "No Iceberg table"),
    ("map", "/map", ODD_NAME_SHOWN),
]


def operations(walk: Walk) -> None:
    page = walk.page
    walk.stage.run("quota set producer_byte_rate=1MB --user", MARKUP)
    walk.stage.run("produce comments --property", f"client.id={MARKUP}", text="marked")
    walk.visit(PAGES)
    page.goto("/quotas")
    button(page, "Remove…").click()
    button(page, "Remove").click()
    shows(page, "No quotas yet")
    assert 'action=alter-quota path="/quotas"' in (walk.stage.folder / "console.log").read_text()

    page.goto("/topics?q=ments")
    link(page, "Topic").click()
    expect(page.locator("[data-label=Topic] a")).to_have_text(["shipments", "payments", "comments"])
    page.set_viewport_size({"width": 390, "height": 800})
    button(page, "Menu").click()
    link(page, "Doctor").click()
    expect(page.locator("h1")).to_have_text("Doctor")
    page.set_viewport_size({"width": 1280, "height": 800})


def clusters_below_a_path(walk: Walk) -> None:
    stage = walk.stage
    brokers = f"bootstrap.servers={stage.environment['KLAMM_BOOTSTRAP']}\n"
    (stage.folder / "eu.properties").write_text(brokers)
    (stage.folder / "us.properties").write_text(brokers + "klamm.console.read.only=true\n")
    flags = "--registry= --connect= --public-url http://localhost/kafka"
    stage.start("several", f"console -l 127.0.0.1:0 {flags} --cluster eu=eu.properties --cluster us=us.properties")
    page = walk.open(stage.wait_for("several"))
    page.goto("/kafka/login")
    link(page, "Topics").click()
    expect(link(page, "Create topic")).to_be_visible()
    page.locator(".clusters summary").click()
    walk.inspect(page, "clusters")
    link(page, "us").click()
    expect(page.locator(".identity")).to_contain_text("Read-only")
    expect(link(page, "orders")).to_have_attribute("href", "/kafka/clusters/us/topics/orders")
    expect(page.locator("[href^='/']:not([href^='/kafka/'])")).to_have_count(0)
    page.close()


STEPS = [operations, clusters_below_a_path]
