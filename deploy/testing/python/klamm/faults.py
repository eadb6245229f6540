"""Faults on demand, through the HTTP API of a broker that was started with them.

    fault = broker.faults.error("NOT_ENOUGH_REPLICAS", request="Produce", times=2)
    ...
    assert fault.hits == 2
"""

import json
import urllib.error
import urllib.request
from collections.abc import Mapping
from typing import Any, TypedDict, Unpack

# Longer than any call of the API takes.
_ANSWER_SECONDS = 660


class FaultError(RuntimeError):
    """A fault was refused, was not hit in time, or could not be brought about."""


class Requests(TypedDict, total=False):
    """The requests that a fault hits: those that meet all the conditions that are given."""

    request: str
    """Kafka's name of their kind, such as `Produce`, `Fetch` or `OffsetCommit`."""
    topic: str
    """A topic that they name."""
    client_id: str
    """Their `client.id`."""
    times: int
    """How many are hit. The default is 1."""
    skip: int
    """How many pass first."""


class Faults:
    """The faults of the cluster whose API is at `url`."""

    def __init__(self, url: str) -> None:
        self.url = url.rstrip("/")

    def error(self, error: str, **requests: Unpack[Requests]) -> Fault:
        """Answers with the error of this name, such as `NOT_ENOUGH_REPLICAS`, without carrying the request out."""
        return self._inject(effect="error", error=error, **requests)

    def delay(self, seconds: float, **requests: Unpack[Requests]) -> Fault:
        """Carries the request out, and answers late."""
        return self._inject(effect="delay", delay_ms=round(seconds * 1000), **requests)

    def lose_response(self, **requests: Unpack[Requests]) -> Fault:
        """Carries the request out, by default a `Produce`, and closes its connection in place of the response."""
        return self._inject(effect="lose-response", **requests)

    def disconnect(self, **requests: Unpack[Requests]) -> Fault:
        """Closes the request's connection, without carrying it out."""
        return self._inject(effect="disconnect", **requests)

    def clear(self) -> None:
        """Removes all faults. Stopped nodes stay stopped."""
        _call("DELETE", f"{self.url}/faults")

    def cut_connections(self, client_id: str | None = None) -> int:
        """Cuts the open connections of one client id or of all, and returns their number."""
        return int(self._post("cut-connections", client_id=client_id)["connections"])

    def rebalance(self, group: str, client_id: str | None = None) -> int:
        """Makes a group's members, or those of one client id, lose their partitions. Returns their number."""
        return int(self._post("rebalance", group=group, client_id=client_id)["members"])

    def move_leader(self, topic: str, partition: int, to: int | None = None) -> int:
        """Makes node `to` lead a partition, or any other node. Returns the new leader."""
        return int(self._post("move-leader", topic=topic, partition=partition, to=to)["leader"])

    def fence_producer(self, transactional_id: str) -> None:
        """Fences a transactional producer, and aborts its transaction."""
        self._post("fence-producer", transactional_id=transactional_id)

    def stop_node(self, node: int) -> None:
        """Stops a node, which keeps its data and its port. Nodes count from 1."""
        self._post("stop-node", node=node)

    def start_node(self, node: int) -> None:
        """Starts a stopped node."""
        self._post("start-node", node=node)

    def _inject(self, **fields: object) -> Fault:
        return Fault(f"{self.url}/faults/{self._post('faults', **fields)['id']}")

    def _post(self, path: str, **fields: object) -> Any:
        return _call("POST", f"{self.url}/{path}", fields)


class Fault:
    """A fault that waits for requests."""

    def __init__(self, url: str) -> None:
        self._url = url

    @property
    def hits(self) -> int:
        """How many requests it has hit. A hit counts before the client can notice it."""
        return int(_call("GET", self._url)["hits"])

    def wait(self, timeout: float = 30) -> None:
        """Returns once it has hit all its requests. Raises `FaultError` after `timeout` seconds."""
        _call("POST", f"{self._url}/wait", {"timeout_ms": round(timeout * 1000)})

    def remove(self) -> int:
        """Removes it, and returns its hits."""
        return int(_call("DELETE", self._url)["hits"])


def _call(method: str, url: str, fields: Mapping[str, object] | None = None) -> Any:
    request = urllib.request.Request(url, None if fields is None else json.dumps(fields).encode(), method=method)
    # A proxy of the machine could not reach a port on 127.0.0.1.
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request, timeout=_ANSWER_SECONDS) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as refusal:
        with refusal:
            raise FaultError(json.load(refusal)["message"]) from None
