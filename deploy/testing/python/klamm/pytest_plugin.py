"""The fixtures that pytest finds once this package is installed."""

from collections.abc import Iterator

import pytest

from . import Broker, Faults, Settings, start


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def klamm_settings() -> Settings:
    """The settings of `klamm_broker` and `klamm_cluster`. Override this fixture, or parametrize it, to change them."""
    return {}


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def klamm_broker(klamm_settings: Settings, request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new, empty Kafka broker for this test. pytest shows its log if the test fails."""
    yield from _serve(klamm_settings, request, nodes=1)


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def klamm_cluster(klamm_settings: Settings, request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new, empty cluster of three nodes for this test."""
    yield from _serve(klamm_settings, request, nodes=3)


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def klamm_faults(request: pytest.FixtureRequest) -> Faults:
    """Enables fault injection for this test's `klamm_cluster`, or for its `klamm_broker` if it has no cluster."""
    name = "klamm_cluster" if "klamm_cluster" in request.fixturenames else "klamm_broker"
    broker: Broker = request.getfixturevalue(name)
    return broker.faults


def _serve(settings: Settings, request: pytest.FixtureRequest, nodes: int) -> Iterator[Broker]:
    with start(settings, nodes=nodes, faults="klamm_faults" in request.fixturenames) as broker:
        yield broker
    print(broker.log, end="")
