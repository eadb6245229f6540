"""The steps of the browser test."""

import importlib
import re
import time
from argparse import Namespace
from pathlib import Path
from urllib.parse import quote

from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from console.guarded import GuardedStage
from console.stage import MARKUP, ODD_NAME, SECRET, Stage

FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]
ODD_NAME_SHOWN = MARKUP + r"\u{1b}[31m\u{202e}"
# Each page's name, its address, and a text that it has to show.
PAGES = [
    ("application", "/streams/word-count", "Subtopology 1"),
    ("streams", "/streams", "word-count"),
    ("broker", "/brokers/1", "log.dirs"),
    ("topics", "/topics", "shipments"),
    ("new-topic", "/new-topic", "Replicas"),
    ("records", "/topics/orders", "Older records"),
    ("avro", "/topics/payments", "1999"),
    ("protobuf", "/topics/shipments?q=carrier", "rail"),
    ("record", "/topics/comments/records/0/0", ODD_NAME_SHOWN),
    ("no-match", "/topics/comments?key=" + quote(MARKUP), "No matching records"),
    ("readers", "/topics/orders/readers", "billing"),
    ("settings", "/topics/orders/settings", "7 d"),
    ("produce", "/topics/orders/produce", "JSON to latest schema"),
    ("produce-avro", "/topics/payments/produce", "payments-value, version 1"),
    ("delete", "/topics/orders/delete", "cannot be undone"),
    ("groups", "/groups", ODD_NAME_SHOWN),
    ("odd-group", "/groups/" + quote(ODD_NAME, safe=""), "comments"),
    ("reset", "/groups/billing/reset?to=shift&at=-10", "read again: 30"),
    ("transactions", "/transactions", "Ongoing"),
    ("transaction", "/transactions/checkout-1", "refunds"),
    ("connectors", "/connectors", "1 failed task"),
    ("connector", "/connectors/archive", "Error in task 0"),
    ("acls", "/acls", ODD_NAME_SHOWN),
    ("users", "/users", "No SCRAM users"),
    ("quorum", "/quorum", "Caught up"),
    ("missing", "/topics/absent", "Not found"),
    ("partitions", "/topics/orders/partitions", "Partition 2"),
    ("group", "/groups/warehouse", "Stable"),
    ("overview", "/", "1 connector has failed"),
]


def shows(page: Page, text: str) -> None:
    expect(page.locator("main")).to_contain_text(text)


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name, exact=True)


def link(page: Page, name: str) -> Locator:
    return page.get_by_role("link", name=name, exact=True).first


def field(page: Page, name: str) -> Locator:
    return page.locator(f"[name={name}]:visible")


def loaded(target: Locator) -> Locator:
    """Waits for an element of a new page, and for that page's script, which may come later."""
    expect(target).to_be_visible()
    target.page.wait_for_load_state()
    return target


def unfold(page: Page, name: str) -> None:
    """Opens a panel of the search line."""
    page.locator(".finder summary", has_text=name).click()


def tab_to(target: Locator, text: str = "\n") -> None:
    """Reaches an element with the Tab key alone, and types."""
    expect(target).to_be_visible()
    for _ in range(60):
        if target.and_(target.page.locator(":focus")).count():
            target.page.keyboard.type(text)
            return
        target.page.keyboard.press("Tab")
    raise AssertionError(f"the keyboard does not reach {target}")


def skip_to(target: Locator, text: str = "\n") -> None:
    """The same on a new page, by way of the link that skips the navigation."""
    expect(target).to_be_visible()
    tab_to(link(target.page, "Skip to the content"))
    tab_to(target, text)


class Walk:
    def __init__(self, browser: Browser, stage: Stage, screenshots: Path | None) -> None:
        self.browser, self.stage, self.screenshots = browser, stage, screenshots
        self.faults: list[str] = []
        self.page = self.open(stage.console)

    def open(self, url: str, has_script: bool = True, user: str = "admin", zone: str = "UTC") -> Page:
        # The certificate of the guarded console comes from this run's own authority.
        page = self.browser.new_page(
            base_url=url, java_script_enabled=has_script, ignore_https_errors=True, timezone_id=zone
        )
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        page.on("console", lambda it: self.faults.append(it.text) if "Security Policy" in it.text else None)
        if self.stage.password and url == self.stage.console:
            page.goto("/")
            field(page, "user").fill(user)
            field(page, "password").fill(self.stage.password)
            button(page, "Log in").click()
            expect(button(page, "Log out")).to_be_visible()
        return page

    def inspect(self, page: Page, name: str) -> None:
        page.wait_for_load_state()
        assert page.locator("main script, [onerror]").count() == 0, f"{name} has markup of its data"
        assert SECRET not in page.content(), f"{name} shows a secret"
        for width in [390, 1280]:
            page.set_viewport_size({"width": width, "height": 800})
            assert page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} is wider than {width}"
            if self.screenshots:
                for scheme in ("dark", "light"):
                    page.emulate_media(color_scheme=scheme)
                    page.screenshot(path=self.screenshots / f"{name}-{width}-{scheme}.png", caret="initial")

    def every_page(self) -> None:
        self.stage.open_transaction()
        self.visit(PAGES)

    def visit(self, pages: list[tuple[str, str, str]]) -> None:
        for name, address, text in pages:
            self.page.goto(address)
            shows(self.page, text)
            self.inspect(self.page, name)

    def live_parts(self) -> None:
        page = self.page
        page.goto("/")
        link(page, "Broker 1").focus()
        rate = page.locator(".chart").first
        expect(rate.locator("strong")).to_have_text(re.compile("^[1-9]"))
        expect(rate).not_to_have_text(rate.text_content() or "")
        expect(link(page, "Broker 1")).to_be_focused()

        page.goto("/topics/comments")
        button(page, "Live tail").click()
        self.stage.run("produce comments", text='{"fresh":"<img src=x onerror=alert(1)>"}')
        shows(page, '{"fresh":"<img')
        tab_to(page.locator("a.record").first)
        expect(page.locator(".unfolded")).to_contain_text('"fresh": "<img')
        self.inspect(page, "tail")
        page.keyboard.press("/")
        expect(field(page, "find")).to_be_focused()

    def keyboard_without_script(self) -> None:
        page = self.open(self.stage.console, has_script=False)
        page.goto("/")
        tab_to(link(page, "Topics"))
        skip_to(link(page, "Create topic"))
        skip_to(field(page, "name"), "notes\n")
        shows(page, "The topic was created.")
        skip_to(link(page, "Produce record"))
        skip_to(field(page, "value"), "<b>needle")
        tab_to(button(page, "Produce"))
        shows(page, "The record was written.")
        assert self.stage.run("consume notes -e") == "<b>needle\n"
        self.stage.run("produce notes", text="hay\n" * 500)
        skip_to(link(page, "notes"))
        skip_to(field(page, "find"), "NEEDLE\n")
        shows(page, "<b>needle")

        tab_to(link(page, "Groups"))
        skip_to(link(page, "billing"))
        skip_to(link(page, "Reset offsets"))
        skip_to(field(page, "to"), "O")
        tab_to(field(page, "at"), "7\n")
        skip_to(button(page, "Reset 3 partitions"))
        shows(page, "The offsets were reset.")
        expect(page.locator("[data-label=Committed]")).to_have_text(["7"] * 3)

        page.goto("/transactions/checkout-1")
        skip_to(button(page, "Abort…"))
        tab_to(button(page, "Abort"))
        shows(page, "No open transaction")
        page.close()

    def changes(self) -> None:
        page = self.page
        page.goto("/topics/notes/settings")
        button(page, "Edit retention.ms").click()
        field(page, "value").fill("12h")
        self.inspect(page, "edit")
        button(page, "Save").click()
        shows(page, "43200000")

        page.goto("/groups/warehouse/reset?to=earliest")
        button(page, "Reset 3 partitions").click()
        expect(page.get_by_role("alert")).to_contain_text("Stop its consumers first")

        (self.stage.folder / "archive").mkdir()
        page.goto("/connectors/archive")
        for action, result in [("Restart failed", "1 of 1"), ("Pause", "Paused")]:
            button(page, action).click()
            shows(page, result)

        page.goto("/acls?q=guest")
        button(page, "Remove…").click()
        button(page, "Remove").click()
        shows(page, "The change was saved.")
        assert "guest" not in self.stage.run("acl list")
        self.add("/acls", {"principal": "analyst", "resource": "orders"})
        self.add("/users", {"user": "analyst", "password": SECRET})

    def add(self, address: str, values: dict[str, str]) -> None:
        self.page.goto(address)
        self.page.locator("summary").click()
        for name, value in values.items():
            field(self.page, name).fill(value)
        self.inspect(self.page, "add-" + address[1:])
        self.page.keyboard.press("Enter")
        expect(self.page.locator("table")).to_contain_text("analyst")

    def login(self) -> None:
        page = self.open(self.stage.guarded_console)
        page.goto("/topics?show=all")
        tab_to(field(page, "user"), "analyst")
        tab_to(field(page, "password"), "mistyped\n")
        shows(page, "rejected the login")
        self.inspect(page, "login")
        tab_to(field(page, "password"), SECRET + "\n")
        expect(page.locator("[data-label=Topic]")).to_have_text(["orders"])
        assert [cookie["secure"] for cookie in page.context.cookies()] == [True]
        link(page, "orders").click()
        shows(page, "customer-")
        link(page, "Settings").click()
        shows(page, "You need DESCRIBE_CONFIGS on the topic orders")
        self.inspect(page, "denied")
        button(page, "Log out").click()
        expect(button(page, "Log in")).to_be_visible()


def run(options: Namespace, chromium: str, folder: Path) -> None:
    began = time.monotonic()
    expect.set_options(timeout=30_000)
    with (GuardedStage if options.guarded else Stage)(folder) as stage, sync_playwright() as driver:
        stage.set_up(options.bootstrap_server)
        walk = Walk(driver.chromium.launch(executable_path=chromium, args=FLAGS), stage, options.screenshots)
        steps = [Walk.every_page, Walk.live_parts, Walk.keyboard_without_script, Walk.changes]
        steps += [Walk.login] if stage.guarded_console else []
        # Each file part_*.py has further STEPS, which fill the stage with what they need.
        # The steps of long_*.py run only if they are named.
        here = Path(__file__).parent
        for file in sorted(here.glob("part_*.py")) + sorted(here.glob("long_*.py") if options.only else []):
            steps += importlib.import_module(f"console.{file.stem}").STEPS
        unknown = set(options.only or []) - {step.__name__ for step in steps}
        assert not unknown, f"there are no such steps: {unknown}"
        for step in steps:
            if options.only and step.__name__ not in options.only:
                continue
            step(walk)
            assert not walk.faults, walk.faults
            print(f"{time.monotonic() - began:5.1f} s  ok  {step.__name__}", flush=True)
