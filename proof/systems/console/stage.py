"""A cluster with something to show on every page of the console."""

import json
import os
import signal
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from harness.launcher import KLAMM, Process, address, clean_environment, run

WORD_COUNT = Path(os.environ.get("KLAMM_STREAMS_EXAMPLES", Path(KLAMM).parent / "examples"), "word_count").absolute()
MARKUP = "\"'></textarea><script>alert(1)</script><img src=x onerror=alert(1)>"
ODD_NAME = MARKUP + "\x1b[31m\u202e\n/../?#%"
SECRET = "never-on-a-page"
ITEMS = ["rope", "helmet", "harness", "wetsuit", "carabiner"]
AVRO = '{"type": "record", "name": "Payment", "fields": [{"name": "cents", "type": "long"}]}'
PROTOBUF = 'syntax = "proto3"; message Shipment { string carrier = 1; }'


def orders(numbers: range) -> str:
    values = ({"order": n, "item": ITEMS[n % 5], "quantity": n % 3 + 1, "paid": n % 2 == 0} for n in numbers)
    return "".join(f"customer-{n % 17}|{json.dumps(value)}\n" for n, value in zip(numbers, values))


class Stage(ExitStack):
    """Ends its processes on exit."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.processes: dict[str, Process] = {}
        self.environment = clean_environment()
        self.console = self.guarded_console = ""
        # The password of all users of the main console; empty if it has no login.
        self.password = ""

    def run(self, words: str, *more: str, text: str = "") -> str:
        command = [KLAMM, *words.split(), *more]
        return run(
            *command, text=text, folder=self.folder, environment=self.environment, seconds=60, keeps_newlines=True
        )

    def start(self, name: str, words: str, program: Path | None = None, more: Sequence[str] = ()) -> Process:
        command = [program or KLAMM, *words.split(), *more]
        return self.keep(
            name, Process(self.folder / f"{name}.log", command, environment=self.environment, has_input=True)
        )

    def keep(self, name: str, process: Process) -> Process:
        self.processes[name] = self.enter_context(process)
        self.callback(process.end)
        return process

    def wait_for(self, name: str, pattern: str = r"https?://[\d.:]+(?=\D)") -> str:
        return self.processes[name].wait_for(pattern)

    def set_up(self, bootstrap: str | None) -> None:
        self.environment["KLAMM_BOOTSTRAP"] = bootstrap = bootstrap or self.start_broker()
        streams = self.start("streams", bootstrap, WORD_COUNT)
        self.start_services()
        self.console = self.wait_for("console")
        self.fill()
        # The example would leave its group after its last result.
        self.wait_for("streams", r"\w: 1\n")
        streams.send_signal(signal.SIGSTOP)

    def start_services(self) -> None:
        self.start("registry", "registry --listen 127.0.0.1:0")
        self.start("connect", "connect --listen 127.0.0.1:0 --set klamm.restart.enable=false")
        self.environment["KLAMM_REGISTRY"] = self.wait_for("registry")
        self.environment["KLAMM_CONNECT_URL"] = self.wait_for("connect")
        self.start("console", "console --listen 127.0.0.1:0")

    def start_broker(self, *more: str, listeners: str = "") -> str:
        """Starts a broker with an open listener, and one with TLS and SCRAM for the console inside it."""
        self.run("cert dev certs")
        plain, guarded, controller = address(), address(), address()
        settings = f"""
            process.roles=broker,controller node.id=1 controller.quorum.voters=1@{controller}
            listeners=OPEN://{plain},USERS://{guarded},CONTROLLER://{controller}{listeners}
            listener.security.protocol.map=OPEN:PLAINTEXT,USERS:SASL_SSL,CONTROLLER:PLAINTEXT
            controller.listener.names=CONTROLLER inter.broker.listener.name=OPEN
            sasl.enabled.mechanisms=SCRAM-SHA-256 super.users=User:ANONYMOUS
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            offsets.topic.replication.factor=1 offsets.topic.num.partitions=3
            transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1
            transaction.state.log.num.partitions=3 group.initial.rebalance.delay.ms=0
            klamm.console.listener=https://127.0.0.1:0"""
        flags = [word for setting in [*settings.split(), *more] for word in ("-s", setting)]
        self.start("broker", "start -c certs/node.properties -d data", more=flags)
        self.guarded_console = self.wait_for("broker")
        return plain

    def fill(self) -> None:
        self.run("topic create orders --partitions 3")
        self.run("produce orders -K | -H source=shop", text=orders(range(300)))
        for topic, file, schema, value in [
            ("payments", "payment.avsc", AVRO, '{"cents": 1999}'),
            ("shipments", "shipment.proto", PROTOBUF, '{"carrier": "rail"}'),
        ]:
            (self.folder / file).write_text(schema)
            self.run(f"produce {topic} --create --schema {file}", text=value)
        odd = {"key": ODD_NAME, "value": json.dumps({MARKUP: ODD_NAME}), "headers": {ODD_NAME: ODD_NAME}}
        self.run("produce comments --create --json", text=json.dumps(odd))
        self.run("group reset-offsets billing --topic orders --to-offset 40 --execute")
        self.run("group reset-offsets --topic comments --to-earliest --execute", ODD_NAME)
        self.start("consumer", "consume orders --group warehouse --from-beginning")
        self.run("acl add --producer --topic orders --allow checkout")
        self.run("acl add --operation read --deny guest --group", ODD_NAME)
        # The sink fails until its folder exists.
        sink = f"name=archive connector.class=FileStreamSink topics=orders file=archive/orders db.password={SECRET}"
        sink += " key.converter=StringConverter value.converter=StringConverter"
        self.run("connect create -s " + " -s ".join(sink.split()), "-s", f"note={MARKUP}")
        self.keep_producing()

    def open_transaction(self) -> None:
        options = "--property transactional.id=checkout-1 --property transaction.timeout.ms=600000"
        producer = self.start("transaction", f"produce refunds --create --transactional {options}")
        assert producer.stdin
        producer.stdin.write(b"pending\n")

    def keep_producing(self) -> None:
        pipe, stopped = self.start("producer", "produce orders -K | -H source=shop").stdin, threading.Event()

        def write() -> None:
            first = 300
            while pipe and not stopped.wait(0.25):
                count = 2 + first // 70 % 5
                pipe.write(orders(range(first, first + count)).encode())
                first += count

        thread = threading.Thread(target=write)
        thread.start()
        self.callback(thread.join)
        self.callback(stopped.set)
