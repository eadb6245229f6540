"""The pages of moves, the balancer's plan, mirrors, tiers, backups and tables, with real work to show."""

from playwright.sync_api import Page, expect

from console.stage import MARKUP, Stage, orders
from console.walk import Walk, link
from harness.launcher import address, start_node
from harness.waiting import until

# Topics cannot have markup in their names, and neither can a folder have all of MARKUP.
ODD_FOLDER = "<img src=x onerror=alert(1)>"


def start_cluster(stage: Stage) -> str:
    """Starts two brokers with a remote tier, a Connect worker and a console. Returns the console's address."""
    first, second, controller = address(), address(), address()
    (stage.folder / "tier").mkdir()
    shared = f"""
        controller.quorum.voters=1@{controller} controller.listener.names=CONTROLLER
        offsets.topic.replication.factor=1 offsets.topic.num.partitions=1
        transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1
        transaction.state.log.num.partitions=1 group.initial.rebalance.delay.ms=0
        remote.log.storage.system.enable=true klamm.remote.store=folder klamm.remote.folder={stage.folder}/tier
        rlmm.config.remote.log.metadata.topic.replication.factor=1 rlmm.config.remote.log.metadata.topic.min.isr=1
        rlmm.config.remote.log.metadata.topic.num.partitions=1 klamm.balance.disk.max.percent=99
        remote.log.manager.task.interval.ms=500 log.retention.check.interval.ms=500 log.initial.task.delay.ms=0"""
    cluster = stage.run("random-uuid").strip()
    for node, own in [
        (1, f"process.roles=broker,controller listeners=PLAINTEXT://{first},CONTROLLER://{controller}"),
        (2, f"process.roles=broker listeners=PLAINTEXT://{second}"),
    ]:
        settings = f"node.id={node} log.dirs=data-{node} {own} {shared}"
        file = stage.folder / f"{node}.properties"
        file.write_text("\n".join(settings.split()))
        stage.keep(f"broker-{node}", start_node(file, cluster, environment=stage.environment))
    stage.environment["KLAMM_BOOTSTRAP"] = first
    for node in (1, 2):
        stage.wait_for(f"broker-{node}", "is ready")
    stage.start("connect", "connect --listen 127.0.0.1:0")
    stage.environment["KLAMM_CONNECT_URL"] = stage.wait_for("connect")
    stage.start("console", "console --listen 127.0.0.1:0")
    return stage.wait_for("console")


def wait_for_cell(page: Page, path: str, selector: str, text: str) -> None:
    """Reloads until an element has a text. Some facts are not renewed on a page that stays open."""

    def reload() -> str:
        page.goto(path)
        return str(page.locator("main").inner_text())

    def has_text(_: str) -> bool:
        return any(text in shown for shown in page.locator(selector).all_inner_texts())

    until(reload, has_text, what=f"{text!r} on {path}")


def copies(walk: Walk) -> None:
    (folder := walk.stage.folder / "copies").mkdir()
    with Stage(folder) as stage:
        stage.environment["KLAMM_REGISTRY"] = walk.stage.environment["KLAMM_REGISTRY"]
        page = walk.open(start_cluster(stage))

        def look(name: str, path: str, selector: str, text: str) -> None:
            wait_for_cell(page, path, selector, text)
            walk.inspect(page, f"full-{name}")

        stage.run("topic create ledger --replica-assignment 1,1,1,1,1,1")
        # Each partition is larger than the one fetch that a throttle lets through.
        stage.run("produce ledger -K |", text="".join(f"{key}|{'x' * 999}\n" for key in range(15_000)))
        look("balance", "/balance", "main", "A plan is ready")
        page.goto("/topics/ledger/partitions")
        link(page, "Partition").click()
        link(page, "Partition").click()
        expect(page.locator("[data-label=Partition] a").first).to_have_text("Partition 5")

        tiered = "-c remote.storage.enable=true -c segment.bytes=1MiB -c local.retention.bytes=1"
        stage.run(f"topic create clicks --replica-assignment 1 {tiered}")
        stage.run("produce clicks --property compression.type=none", text=f"{'x' * 999}\n" * 3000)
        (folder / "warehouse").mkdir()
        stage.run("topic create sales --replica-assignment 1")
        stage.run("produce sales -K |", text=orders(range(200)))
        table = f"-s iceberg.catalog.warehouse={folder}/warehouse -s commit.interval.ms=1000"
        stage.run(f"table create sales --format json --key-format text {table}")
        (folder / ODD_FOLDER).mkdir()
        stage.run("backup --once --to", str(folder / ODD_FOLDER))
        look("backups", "/backups", "h2", ODD_FOLDER)

        # Only this step sees that the console can read the progress which a real mirror records.
        (folder / "mm2.properties").write_text(
            f"clusters=A,B\nA.bootstrap.servers={walk.stage.environment['KLAMM_BOOTSTRAP']}\n"
            f"B.bootstrap.servers={stage.environment['KLAMM_BOOTSTRAP']}\nA->B.enabled=true\n"
            "topics=payments,comments\nreplication.factor=1\n"
        )
        stage.start("mirror", "mirror --exact")
        look("mirrors", "/mirrors", "[data-label=Lag]", "0")
        expect(page.locator("[data-label=Lag]")).to_have_text(["0", "0"])
        look("tiers", "/tiers", "[data-label='Only remote']", ",")
        look("table", "/topics/sales/table", "dd", "200")

        stage.start("move", "partition reassign --topic ledger --to 2 --throttle 1024 --execute")
        look("moves", "/moves", "[data-label=Replicas]", "1 → 2")
        stage.run("produce ledger --property", f"client.id={MARKUP}", text="marked")
        look("map", "/map", "main", "ledger")
        look("doctor", "/doctor", "main", "klamm ")
        page.close()


STEPS = [copies]
