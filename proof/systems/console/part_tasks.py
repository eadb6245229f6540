"""The five daily tasks of an administrator, and on a guarded stage also those of a developer."""

import json
import re
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from playwright.sync_api import Page, expect

from console.part_data import setting
from console.stage import SECRET
from console.walk import Walk, button, field, link, loaded, shows, unfold
from harness.waiting import until

VALIDATION = "-c confluent.value.schema.validation=true -c klamm.schema.validation.content=true"
ORDER_FIELDS = [{"name": "order_id", "type": "long"}, {"name": "email", "type": "string"}]


class Receiver(BaseHTTPRequestHandler):
    """Takes whatever an HTTP sink sends."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def order_schema(*more: dict[str, object]) -> str:
    return json.dumps({"type": "record", "name": "Order", "fields": [*ORDER_FIELDS, *more]})


@dataclass
class Day:
    """One person's tasks, on names that begin with `team`."""

    walk: Walk
    page: Page
    team: str

    def look(self, name: str) -> None:
        self.walk.inspect(self.page, f"{self.team}-{name}")

    def prepare(self) -> None:
        stage, team = self.walk.stage, self.team
        stage.run(f"topic create {team}.orders {VALIDATION if stage.password else ''}")
        (stage.folder / "order.avsc").write_text(order_schema())
        email = SECRET if team == "shop" else "buyer@example.org"
        for age, numbers in [("40m", range(300)), ("15m", range(300, 500))]:
            lines = "".join(json.dumps({"order_id": number, "email": email}) + "\n" for number in numbers)
            stage.run(f"produce {team}.orders --schema order.avsc --timestamp {age}", text=lines)
        stage.run(f"group reset-offsets {team}.billing --topic {team}.orders --to-offset 100 --execute")
        stage.run(f"produce {team}.clicks --create", text='{"page": 1}\nnot json 1\nnot json 2\nnot json 3\n')

    def find_an_order(self) -> None:
        page = self.page
        page.goto("/topics")
        link(page, f"{self.team}.orders").click()
        field(page, "find").fill("orderId = 7")
        page.keyboard.press("Enter")
        shows(page, "Did you mean order_id?")
        self.look("unknown-field")
        field(page, "find").fill("order_id = 7")
        page.keyboard.press("Enter")
        loaded(page.locator("a.record")).click()
        expect(page.locator(".unfolded")).to_contain_text("[masked]" if self.team == "shop" else "buyer@")
        self.look("order")

    def see_why_a_group_lags(self) -> None:
        link(self.page, "Groups").click()
        link(self.page, f"{self.team}.billing").click()
        expect(self.page.locator("polyline.past")).to_have_count(0)
        expect(self.page.locator(".chart strong").first).to_have_text("400")
        self.look("lag")

    def evolve_a_schema(self) -> None:
        page = self.page
        link(page, "Schemas").click()
        link(page, f"{self.team}.orders-value").click()
        link(page, "New version").click()
        field(page, "schema").fill(order_schema({"name": "note", "type": "string", "default": ""}))
        button(page, "Check compatibility").click()
        shows(page, "Compatible.")
        self.look("schema")
        button(page, "Register").click()
        shows(page, "2 versions")
        page.goto(f"/topics/{self.team}.orders/produce")
        field(page, "value").fill('{"order_id": 500, "email": "new", "note": "gift"}')
        button(page, "Produce").click()
        shows(page, "The record was written.")

    def create_a_connector(self, url: str) -> None:
        page, team = self.page, self.team
        link(page, "Connectors").click()
        link(page, "Create connector").click()
        shows(page, "Sends records to a URL.")
        expect(page.locator(".plugins section")).to_have_count(11)
        self.look("plugins")
        page.locator(".plugins section", has_text="JdbcSink").locator("summary").click()
        page.get_by_role("link", name=re.compile("JdbcSink.*Confluent")).click()
        expect(setting(page, "connection.user")).to_be_visible()
        self.look("jdbc")
        page.goto("/new-connector?class=http-sink")
        self.save_settings(
            "Create",
            {
                "name": f"{team}.sink",
                "topics": f"{team}.clicks",
                "connection.url": url,
                "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            },
            "value.converter.schemas.enable=false",
        )
        shows(page, f"It failed on the record at {team}.clicks, partition 0, offset 1.")
        self.look("failed-task")
        link(page, "Edit settings").click()
        queue = {
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": f"{team}.clicks-dead",
            "errors.deadletterqueue.topic.replication.factor": "1",
            "errors.deadletterqueue.context.headers.enable": "true",
        }
        self.save_settings("Save", queue)
        shows(page, "1 of 1")
        button(page, "Restart all").click()
        shows(page, "Connect accepted the request.")

    def save_settings(self, label: str, settings: dict[str, str], further: str = "") -> None:
        expect(button(self.page, label)).to_be_visible()
        self.page.locator("details:not([open])").evaluate_all("all => all.forEach(group => group.open = true)")
        for name, value in settings.items():
            setting(self.page, name).fill(value)
        field(self.page, "further").fill(further)
        expect(self.page.locator("#verdict")).to_contain_text("The settings are valid.")
        button(self.page, label).click()
        shows(self.page, "The change was saved.")

    def stop_after_dead_letters(self) -> None:
        page, stage = self.page, self.walk.stage
        until(lambda: f"{self.team}.clicks-dead" in stage.run("topic list"), what="the topic of dead letters")
        stage.run(f"consume {self.team}.clicks-dead -n 3 --from-beginning")
        # A stopped sink adds no letters, so the list stays as it is.
        button(page, "Stop").click()
        shows(page, "0 of 0")

    def replay_dead_letters(self, letters: str) -> None:
        page, stage = self.page, self.walk.stage
        page.goto(letters)
        expect(page.locator("[data-label=Error]").first).to_contain_text(re.compile(r"serialization error: \w"))
        self.look("dead-letters")
        link(page, "Edit…").click()
        field(page, "value").fill('{"page": 3}')
        self.look("edit-letter")
        expect(button(page, "Send")).to_be_in_viewport(ratio=1)
        if stage.password:
            expect(button(page, "Log out")).to_be_in_viewport(ratio=1)
        button(page, "Send").click()
        shows(page, "The record was written.")
        page.goto(letters)
        page.get_by_role("checkbox").last.check()
        button(page, "Redrive selected records").click()
        shows(page, "The dead-letter records were redriven.")
        page.get_by_role("button", name=re.compile(r"^Redrive all \d+…")).click()
        page.get_by_role("button", name=re.compile(r"^Redrive all \d+$")).click()
        expect(link(page, "Redrive…")).to_have_count(0)
        self.look("sent-letters")
        copies = stage.run(f"consume {self.team}.clicks -o 4 -e").splitlines()
        assert copies[:3] == ['{"page": 3}', "not json 1", "not json 2"], copies


def daily_tasks(walk: Walk) -> None:
    days = [Day(walk, walk.page, "ops")]
    if walk.stage.password:
        days.append(Day(walk, walk.open(walk.stage.console, user="ann"), "shop"))
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        for day in days:
            day.prepare()
            day.find_an_order()
            day.see_why_a_group_lags()
            day.evolve_a_schema()
            day.create_a_connector(f"http://127.0.0.1:{receiver.server_port}/")
            day.stop_after_dead_letters()
            place = "connectors/ops.sink" if day.team == "ops" else "topics/shop.clicks-dead"
            day.replay_dead_letters(f"/{place}/dead-letters")
            day.page.goto("/my-access")
            shows(day.page, f"{day.team}.billing")
            if walk.stage.password:
                shows(day.page, f"{day.team}.sink")
            day.look("my-access")
        receiver.shutdown()
    for day in days[1:]:
        only_her_own(day)


def only_her_own(day: Day) -> None:
    page = day.page
    assert "ops." not in page.content(), "her rights name another team's things"
    entries = [entry.get_attribute("href") or "" for entry in page.locator("#menu nav a").all()]
    assert {"/schemas", "/connectors"} <= set(entries) and "/acls" not in entries, entries
    for address in entries:
        response = page.goto(address)
        assert response and response.ok, f"her menu leads to a refusal at {address}"
        assert "ops." not in page.content(), f"{address} names another team's things"
    page.goto("/")
    day.look("overview")
    for address, right in [
        ("/schemas/ops.orders-value", "/subjects/ops.orders-value"),
        ("/connectors/ops.sink", "You need DESCRIBE_CONFIGS on the topic /connectors/ops.sink"),
        ("/topics/ops.orders", "You need READ on the topic ops.orders"),
    ]:
        page.goto(address)
        expect(page.get_by_role("alert")).to_contain_text(right)
    day.look("refusal")
    page.close()


def local_times(walk: Walk) -> None:
    walk.stage.run("topic create clock -c retention.ms=-1")
    walk.stage.run("produce clock --timestamp 2025-01-31T23:00:00Z", text="late")
    page = walk.open(walk.stage.console, zone="Asia/Kolkata")
    page.goto("/topics/clock?from=time")
    button(page, "Times: UTC").click()
    expect(button(page, "Times: local (+05:30)")).to_be_visible()
    unfold(page, "Options")
    field(page, "at").fill("2025-02-01 04:30")
    page.keyboard.press("Enter")
    expect(page.locator("a.record")).to_have_text("2025-02-01 04:30:00.000")
    expect(page.locator("#records th").first).to_have_text("Time (local)")
    walk.inspect(page, "local-times")
    page.close()


STEPS = [daily_tasks, local_times]
