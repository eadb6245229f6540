"""The data, nodes and commands of an earlier release beside this code. KLAMM_EARLIER names its binary."""

import os

# Only the last release is supported for a rollback. The data of older ones just has to open.
ROLLS_BACK = "KLAMM_FORWARD_ONLY" not in os.environ
