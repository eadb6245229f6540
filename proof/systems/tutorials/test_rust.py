"""The Rust tutorial, with the workspace's build of its program in place of the reader's own.

examples/tests/tutorial.rs checks that the page shows that program, and runs the page's test.
"""

from pathlib import Path

from harness.launcher import KLAMM
from tutorials.reader import Reader


class Rust(Reader):
    def run_to_end(self, script, shown):
        if script == "cargo build\n":
            example = Path(KLAMM).parent / "examples/tutorial"
            self.assertTrue(example.exists(), f"{example} is missing; run: cargo build --workspace --examples")
            (self.folder / "target/debug").mkdir(parents=True)
            (self.folder / "target/debug/orders").symlink_to(example)
        elif script != "cargo test\n":
            super().run_to_end(script, shown)

    def test_rust(self):
        self.follow("tutorials/rust.md")
