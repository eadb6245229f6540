"""With the manual's timeouts, each library recovers while a broker stays frozen, and sooner than with its defaults."""

import sys
import unittest
from contextlib import ExitStack

from timeouts.freeze import Role, Trial, has_stock_timeouts

# Fencing the node takes about 11 s if it is also the active controller. franz-go may then wait 5 s for its next
# metadata request, which may be queued for another 6 s.
TUNED_PAUSE_SECONDS_MAX = 23


class FrozenBroker(unittest.TestCase):
    def assert_tuned_clients_recover_first(self, role):
        with ExitStack() as stack:
            trial = Trial(stack)
            node = trial.place(role)
            trial.start_clients()
            pauses = trial.freeze(node)

        # These figures are the source of the manual's table, so they bypass the harness's buffer.
        for name, events in pauses.items():
            shown = ", ".join(f"{event} {seconds:.0f} s" for event, seconds in events.items())
            print(f"\n  {name:20} {shown}; {len(trial.clients[name].failures)} failed", end="", file=sys.__stderr__)
        print({name: set(client.failures) for name, client in trial.clients.items()})

        for name, client in trial.clients.items():
            if not has_stock_timeouts(name):
                self.assertEqual([failure for failure in client.failures if failure.startswith("write")], [], name)
        for library in ["Java", "librdkafka", "franz-go"]:
            tuned, default = (max(pauses[f"{library}, {kind}"].values()) for kind in ["tuned", "default"])
            self.assertLess(tuned, min(default, TUNED_PAUSE_SECONDS_MAX), library)

    def test_a_frozen_leader(self):
        self.assert_tuned_clients_recover_first(Role(is_leader=True))

    def test_a_frozen_coordinator(self):
        self.assert_tuned_clients_recover_first(Role(is_coordinator=True))

    def test_a_frozen_leader_that_is_also_the_coordinator_and_the_active_controller(self):
        role = Role(is_leader=True, is_coordinator=True, is_controller=True)
        self.assert_tuned_clients_recover_first(role)
