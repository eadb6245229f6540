"""Fault injection, through the HTTP API of a broker that was started with `faults=True`.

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
    """A fault was invalid, did not match enough requests in time, or could not be injected."""


class Requests(TypedDict, total=False):
    """Selects the requests that a fault affects. A request must match every condition that you specify."""

    request: str
    """The Kafka API name, such as `Produce`, `Fetch` or `OffsetCommit`."""
    topic: str
    """A topic that the request refers to."""
    client_id: str
    """The sender's `client.id`."""
    times: int
    """How many requests to affect. The default is 1."""
    skip: int
    """How many matching requests to let through first."""


class Faults:
    """Injects faults into the cluster whose fault injection API is at `url`."""

    def __init__(self, url: str) -> None:
        self.url = url.rstrip("/")

    def error(self, error: str, **requests: Unpack[Requests]) -> Fault:
        """Responds with this error, such as `NOT_ENOUGH_REPLICAS`, without processing the request."""
        return self._inject(effect="error", error=error, **requests)

    def delay(self, seconds: float, **requests: Unpack[Requests]) -> Fault:
        """Processes the request, and delays the response."""
        return self._inject(effect="delay", delay_ms=round(seconds * 1000), **requests)

    def lose_response(self, **requests: Unpack[Requests]) -> Fault:
        """Processes the request, by default a `Produce`, and closes the connection instead of responding."""
        return self._inject(effect="lose-response", **requests)

    def disconnect(self, **requests: Unpack[Requests]) -> Fault:
        """Closes the connection without processing the request."""
        return self._inject(effect="disconnect", **requests)

    def clear(self) -> None:
        """Removes all faults. Stopped nodes stay stopped."""
        _call("DELETE", f"{self.url}/faults")

    def cut_connections(self, client_id: str | None = None) -> int:
        """Closes all client connections, or only those of `client_id`. Returns how many were closed."""
        return int(self._post("cut-connections", client_id=client_id)["connections"])

    def rebalance(self, group: str, client_id: str | None = None) -> int:
        """Makes a group's members, or only those with `client_id`, lose their partitions. Returns the member count."""
        return int(self._post("rebalance", group=group, client_id=client_id)["members"])

    def move_leader(self, topic: str, partition: int, to: int | None = None) -> int:
        """Moves a partition's leadership to node `to`, or by default to any other node. Returns the new leader."""
        return int(self._post("move-leader", topic=topic, partition=partition, to=to)["leader"])

    def fence_producer(self, transactional_id: str) -> None:
        """Fences a transactional producer, and aborts its transaction."""
        self._post("fence-producer", transactional_id=transactional_id)

    def stop_node(self, node: int) -> None:
        """Stops a node, which keeps its data and its port. Node IDs start at 1."""
        self._post("stop-node", node=node)

    def start_node(self, node: int) -> None:
        """Starts a stopped node."""
        self._post("start-node", node=node)

    def _inject(self, **fields: object) -> Fault:
        return Fault(f"{self.url}/faults/{self._post('faults', **fields)['id']}")

    def _post(self, path: str, **fields: object) -> Any:
        return _call("POST", f"{self.url}/{path}", fields)


class Fault:
    """An injected fault, which waits for matching requests."""

    def __init__(self, url: str) -> None:
        self._url = url

    @property
    def hits(self) -> int:
        """The number of affected requests. It is updated before the client can observe the fault."""
        return int(_call("GET", self._url)["hits"])

    def wait(self, timeout: float = 30) -> None:
        """Waits until the fault has affected `times` requests. Raises `FaultError` after `timeout` seconds."""
        _call("POST", f"{self._url}/wait", {"timeout_ms": round(timeout * 1000)})

    def remove(self) -> int:
        """Removes the fault, and returns the number of affected requests."""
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
