"""Records, schemas, connectors and masks, with markup in every name and value."""

import csv
import json
import re
from pathlib import Path
from urllib.parse import quote

from playwright.sync_api import Locator, Page, expect

from console.stage import MARKUP, SECRET
from console.walk import Walk, button, field, link, loaded, shows, unfold

# Subjects and connectors take no slash in every worker and registry, but all other markup.
NAME = "\"'><img src=x onerror=alert(1)>"
ADDRESS = quote(NAME, safe="")
COUNTRIES = ["DE", "AT", "FR", "CH"]
MONEY = {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}


def invoice_schema(*more: dict[str, object]) -> str:
    amount = {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}
    fields = [{"name": "amount", "type": amount, "doc": MARKUP}, {"name": "fee", "type": "Money"}, *more]
    return json.dumps({"type": "record", "name": "Invoice", "fields": fields})


def setting(page: Page, name: str) -> Locator:
    return page.locator(f'[name="s.{name}"]')


def records_by_fields(walk: Walk) -> None:
    page, stage = walk.page, walk.stage
    sale = '%d|{"id": %d, "amount": %d.50, "country": "%s", "email": "%s@example.org", "zip": "01067", %s: %s}\n'
    odd = json.dumps(MARKUP)
    sales = (sale % (n % 9, 2**53 + n, n, COUNTRIES[n % 4], "buyer", odd, odd) for n in range(400))
    stage.run("produce sales --create -K |", text="".join(sales))
    condition = 'amount > 100 and country = "DE"'
    assert len(stage.run("consume sales -e --filter", condition).splitlines()) == 75
    assert stage.run("consume sales -e -f %o --filter", f"id = {2**53 + 1}") == "1"
    assert stage.run("consume sales -e -f %o, --max-read 109 --filter", condition) == "100,104,108,"

    page.goto("/topics/sales")
    field(page, "find").fill(condition)
    page.keyboard.press("Enter")
    expect(page.locator("#progress")).to_contain_text("50 shown")
    walk.inspect(page, "condition")
    unfold(page, "Options")
    walk.inspect(page, "options")
    link(page, "All fields").click()
    expect(page.locator("#records th")).to_contain_text(["amount", "zip", MARKUP])
    loaded(page.locator("#records td.key").first).click()
    expect(page.locator(".unfolded")).to_contain_text(f'"id": {2**53 + 396}')
    walk.inspect(page, "columns")
    unfold(page, "Export")
    with page.expect_download() as download:
        link(page, "Export CSV").click()
    rows = list(csv.reader(Path(download.value.path()).read_text(encoding="utf-8-sig").splitlines()))
    assert len(rows) == 76, rows
    assert rows[1][3:] == ["'1", f"'{2**53 + 100}", "100.50", "DE", "buyer@example.org", "'01067", MARKUP], rows[1]
    with page.expect_download() as download:
        link(page, "Export JSON lines").click()
    stage.run("produce sales-copy --create --json", text=Path(download.value.path()).read_text())
    assert stage.run("consume sales-copy -e -n 1").startswith(f'{{"id":{2**53 + 100},"amount":100.50,')
    link(page, "Send again…").click()
    walk.inspect(page, "send-again")
    button(page, "Send").click()
    shows(page, "The record was written.")

    # The first step of this search is made to end early, so the script has to fetch the second.
    page.goto("/topics/sales?filter=amount<2&max=8")
    shows(page, "paused at")
    walk.inspect(page, "paused")
    rest = link(page, "Search further").get_attribute("href") or ""
    step = page.request.get(page.url).text().replace('id="progress"', f'id="progress" data-href="{rest}"')
    page.route("**/first-step", lambda route: route.fulfill(body=step.replace("max=8", ""), content_type="text/html"))
    page.goto("/first-step")
    expect(page.locator("#progress")).to_contain_text("2 shown, all 401 offsets searched")
    expect(page.locator("a.record")).to_have_count(2)
    expect(page.locator("#records .empty, [rel=next]")).to_have_count(0)
    walk.visit([("bad-condition", "/topics/sales?filter=" + quote(MARKUP), "invalid at character")])


def change_events(walk: Walk) -> None:
    page = walk.page
    walk.stage.run("produce shop.public.orders --create -K | -Z null", text=change_lines())
    page.goto("/topics/shop.public.orders")
    expect(page.locator("#records th")).to_contain_text(["Change", "id", "customer", "status", "total", "ordered"])
    expect(page.locator("#records .badge")).to_have_text(["delete", "update", "insert", "snapshot"])
    expect(page.locator("#records ins")).to_have_text(["paid"])
    walk.inspect(page, "change-events")

    field(page, "find").fill("after.total = 12.5 and op = 'u'")
    page.keyboard.press("Enter")
    expect(page.locator("#progress")).to_contain_text("1 shown")
    loaded(page.locator("a.record")).click()
    expect(page.locator(".unfolded del")).to_have_text("new")
    walk.inspect(page, "change-event")

    page.goto("/new-connector?class=postgres-source")
    main = page.locator('[data-group="Main settings"]')
    for name in ["database.port", "table.include.list"]:
        expect(main.locator(f'[name="s.{name}"]')).to_be_visible()
    walk.inspect(page, "postgres-source")


def change_lines() -> str:
    """Returns four events and a tombstone, as JsonConverter writes them."""
    decimal = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
    day = {"type": "int32", "name": "io.debezium.time.Date"}
    columns = [{**decimal, "field": "total"}, {**day, "field": "ordered"}]
    rows = [{"type": "struct", "fields": columns, "field": name} for name in ("before", "after")]
    first = {"id": 1, "customer": "Ada", "status": "new", "total": "BOI=", "ordered": 20000}
    second = {**first, "id": 2, "customer": MARKUP, "total": "AfQ="}

    def line(key: int, payload: dict[str, object] | None) -> str:
        wrapped_key = {"schema": {"type": "struct", "fields": []}, "payload": {"id": key}}
        value = payload and {"schema": {"type": "struct", "fields": rows}, "payload": {**payload, "source": {}}}
        return f"{json.dumps(wrapped_key)}|{json.dumps(value)}\n"

    return (
        line(1, {"before": None, "after": first, "op": "r"})
        + line(2, {"before": None, "after": second, "op": "c"})
        + line(1, {"before": first, "after": {**first, "status": "paid"}, "op": "u"})
        + line(2, {"before": second, "after": None, "op": "d"})
        + line(2, None)
    )


def data_first(walk: Walk) -> None:
    page = walk.page
    page.goto("/topics/orders")
    expect(page.locator("#records th")).to_contain_text(["order", "item", "quantity", "paid"])
    for width, height in [(390, 800), (1366, 768)]:
        page.set_viewport_size({"width": width, "height": height})
        first = page.locator("#records tbody tr").first.bounding_box()
        assert first and first["y"] < height / 3, (width, first)

    # The rows of the live tail have the columns of the table.
    newest = page.locator("#records tbody tr").first
    before = newest.text_content() or ""
    button(page, "Live tail").click()
    expect(newest).not_to_have_text(before)
    expect(newest.locator("td")).to_have_count(page.locator("#records th").count())

    page.goto("/topics/payments/produce")
    button(page, "Produce").click()
    shows(page, '"cents": 0')

    page.goto("/")
    expect(page.locator(".times")).to_have_count(3)
    assert len(set(page.locator(".times").all_text_contents())) == 1


def masked_fields(walk: Walk) -> None:
    stage = walk.stage
    person = {"name": MARKUP, "email": SECRET, "city": "Bonn"}
    stage.run("produce people --create -K | -H", f"user={SECRET}", text=f"{SECRET}|{json.dumps(person)}\nk|{SECRET}")
    (stage.folder / "masks.properties").write_text("personal.topics=people\npersonal.fields=email\n")
    stage.start("masked", "console --listen 127.0.0.1:0 --masks masks.properties")
    # The visitor is a super user, who sees the fields once any ACL applies to the rule's name.
    page = walk.open(stage.wait_for("masked"))
    page.goto("/topics/people?columns=name,email,city")
    page.locator("a.record").last.click()
    expect(page.locator(".unfolded")).to_contain_text('"email": "[masked]"')
    walk.inspect(page, "masked")
    stage.run("acl add --operation alter --topic /masks/personal --allow auditor")
    page.reload()
    shows(page, SECRET)
    page.close()


def schemas(walk: Walk) -> None:
    page = walk.page
    for subject, schema, references in [
        (NAME, json.dumps(MONEY), ""),
        ("invoices-value", invoice_schema(), f"Money={NAME}:1"),
    ]:
        page.goto("/new-schema")
        for name, value in {"subject": subject, "schema": schema, "references": references}.items():
            field(page, name).fill(value)
        button(page, "Register").click()
        shows(page, "The schema is registered.")
    link(page, "New version").click()
    field(page, "schema").fill(invoice_schema({"name": "note", "type": "string"}))
    button(page, "Check compatibility").click()
    shows(page, "would reject")
    walk.inspect(page, "schema-check")
    field(page, "schema").fill(invoice_schema({"name": "note", "type": "string", "default": MARKUP}))
    button(page, "Check compatibility").click()
    shows(page, "Compatible.")
    button(page, "Register").click()
    shows(page, "2 versions")

    walk.stage.run("produce invoices --create --schema latest", text=INVOICE)
    walk.stage.run("group reset-offsets --topic invoices --to-earliest --execute", NAME)
    page.goto("/topics/invoices?filter=amount>12.49")
    page.locator("a.record").click()
    link(page, "invoices-value, version 2").click()
    shows(page, "Name in the schema")
    walk.inspect(page, "schema")
    walk.visit(
        [
            ("schemas", "/schemas", NAME),
            ("schema-changes", "/schemas/invoices-value/changes", '"name": "note"'),
            ("schema-users", "/schemas/invoices-value/users", "Read by groups"),
            ("schema-referrers", f"/schemas/{ADDRESS}/users", "invoices-value, version 2"),
            ("registry-settings", "/schema-settings", "Nothing is checked"),
            ("schema-settings", f"/schemas/{ADDRESS}/settings", "Inherited"),
        ]
    )
    page.get_by_role("radio", name=re.compile("^FULL_TRANSITIVE")).check()
    button(page, "Save compatibility").click()
    expect(button(page, "Revert to inherited")).to_be_visible()


def connectors(walk: Walk) -> None:
    page, stage = walk.page, walk.stage
    stage.run("produce letters --create", text=f'{{"fine": 1}}\n{MARKUP}\n')
    walk.visit([("plugins", "/new-connector", "Write from topics")])
    expect(page.locator(".plugins h2", has_text="MongoDB")).to_have_count(1)
    page.locator(".plugins section", has_text="FileStreamSink").locator("summary").click()
    page.get_by_role("link", name=re.compile("FileStreamSink")).click()
    loaded(setting(page, "name")).fill(NAME)
    setting(page, "tasks.max").fill(MARKUP)
    expect(page.locator('[data-setting="tasks.max"] .messages')).to_contain_text(MARKUP)
    expect(setting(page, "tasks.max")).to_be_focused()
    walk.inspect(page, "new-connector")
    button(page, "Create").click()
    shows(page, "Nothing was saved.")
    page.locator("details:not([open])").evaluate_all("all => all.forEach(group => group.open = true)")
    for name, value in LETTERS.items():
        setting(page, name).fill(value)
    field(page, "further").fill(f"db.password={SECRET}\nvalue.converter.schemas.enable=false")
    expect(page.locator("#verdict")).to_contain_text("The settings are valid.")
    button(page, "Create").click()
    shows(page, "1 of 1")

    # A transform brings its own fields, and the secret survives the edit without ever being on a page.
    link(page, "Edit settings").click()
    page.locator('details:not([open]):has([name="s.transforms"]) summary').click()
    setting(page, "transforms").fill("route")
    setting(page, "transforms.route.type").fill("org.apache.kafka.connect.transforms.RegexRouter")
    setting(page, "transforms.route.regex").fill(".*")
    setting(page, "transforms.route.replacement").fill(MARKUP)
    button(page, "Test").click()
    shows(page, "The settings are valid")
    walk.inspect(page, "edit-connector")
    button(page, "Save").click()
    shows(page, "transforms.route.replacement")
    walk.inspect(page, "sink")
    stored = page.request.get(f"{stage.environment['KLAMM_CONNECT_URL']}/connectors/{ADDRESS}/config").json()
    assert (stored["db.password"], stored["transforms.route.replacement"]) == (SECRET, MARKUP), stored

    stage.run("consume letters-dead -n 1 --from-beginning")
    link(page, "Dead letters").click()
    shows(page, MARKUP)
    walk.inspect(page, "dead-letters")
    link(page, "Redrive…").click()
    walk.inspect(page, "send-back")
    button(page, "Send").click()
    shows(page, "The record was written.")
    headers, value = stage.run("consume letters -o 2 -n 1 -f %h|%s").split("|", 1)
    assert re.fullmatch(r"klamm.sent.from.letters-dead/0/0@\d+", headers) and value == MARKUP, (headers, value)

    page.goto(f"/connectors/{ADDRESS}")
    button(page, "Stop").click()
    shows(page, "0 of 0")
    expect(button(page, "Resume")).to_be_visible()
    link(page, "Offsets").click()
    button(page, "Change…").click()
    field(page, "offset").fill("1")
    button(page, "Change").click()
    expect(page.locator('[data-label="Next offset"]')).to_have_text("1")
    walk.inspect(page, "offsets")
    button(page, "Reset all offsets…").click()
    button(page, "Reset all offsets").click()
    shows(page, "No offsets")
    link(page, "Status").click()
    button(page, "Delete…").click()
    button(page, "Delete").click()
    shows(page, "It was deleted.")


INVOICE = json.dumps({"amount": "12.50", "fee": {"cents": 5}, "note": MARKUP})
LETTERS = {
    "tasks.max": "1",
    "topics": "letters",
    "file": "letters.txt",
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "errors.tolerance": "all",
    "errors.deadletterqueue.topic.name": "letters-dead",
    "errors.deadletterqueue.topic.replication.factor": "1",
    "errors.deadletterqueue.context.headers.enable": "true",
}
STEPS = [records_by_fields, change_events, data_first, masked_fields, schemas, connectors]
