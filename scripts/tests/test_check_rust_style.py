"""`scripts/check-rust-style` on a small project of its own."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parent.parent / "check-rust-style"


class Habits(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.write("scripts/text-errors.txt", "# A reason.\n\n")
        self.write("crates/a/Cargo.toml", "")
        shutil.copy(SCRIPT, self.root / "scripts")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def habits(self, *arguments):
        command = ["scripts/check-rust-style", *arguments]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)

    def found(self, code):
        self.write("crates/a/src/lib.rs", code)
        listed = self.habits("--list", "crates")
        self.assertEqual(listed.stderr, "")
        return [line.split()[-1] for line in listed.stdout.splitlines()]

    def test_each_habit_is_found_however_it_is_written(self):
        for code, habit in [
            ("fn f() { v.map(|it| it.0); }", "it"),
            ("fn f() { v.fold(0, move |sum, &(_, it)| sum + it); }", "it"),
            ("fn f() { let g = |it: &Vec<u8>| it.len(); }", "it"),
            ("fn f() { g('\"', |it| it); }", "it"),
            ("fn f() { let (a, mut b) = (g(1, 2), 3); }", "paired-let"),
            ("fn f() { let (a, b): (u8, u8) = (\n1,\n2,\n); }", "paired-let"),
            ("fn f() -> Result<Vec<(u8, u8)>, String> {}", "string-error"),
            ("fn f() -> std::result::Result<\n Box<dyn Fn() -> u8>,\n String,\n> {}", "string-error"),
            ("fn f() { v.collect::<Result<_, String>>(); }", "string-error"),
            ("fn f() { Ok::<_, String>(1); }", "string-error"),
        ]:
            with self.subTest(code):
                self.assertEqual(self.found(code), [habit])

    def test_lookalikes_comments_and_texts_do_not_count(self):
        for code in [
            "fn f() { v.map(|item| it(item)); let x = a | it | b; }",
            "// |it| it\n/* let (a, b) = (1, 2); */ const A: &str = r#\"\" (|it| \"#;",
            "fn f() { let (a, b) = pair(); let (c, d) = (e).split(); let (g,) = (h,); }",
            "fn f() { let (Some(a), Some(b)) = (c, d) else { return }; }",
            "fn f() -> Result<HashMap<u8, String>> {}\nfn g() -> Result<String, Error> {}",
        ]:
            with self.subTest(code):
                self.assertEqual(self.found(code), [])

    def test_tests_do_not_count_and_code_behind_them_does(self):
        self.write("crates/a/src/scripts/deep.rs", "fn f() { v.map(|it| it); }")
        tests = "#[cfg(test)]\nmod scripts;\n#[cfg(test)]\nmod tests { fn f() { v.map(|it| it); } }\n"
        tests += "#[cfg(all(test, unix))]\nfn h<A, B>() -> Result<u8, String> {}\n"
        self.assertEqual(self.found(tests), [])
        self.assertEqual(self.found(tests + "fn g() -> Result<(), String> {}"), ["string-error"])

    def refusal(self):
        run = self.habits()
        self.assertEqual(run.returncode != 0, bool(run.stderr))
        return run.stderr

    def test_each_habit_is_refused_with_its_place(self):
        self.assertEqual(self.refusal(), "")
        self.write("crates/a/src/lib.rs", "fn f() -> Result<(), String> {\ng(|it| 1);\nlet (a, b) = (1, 2); }")
        places = [f"crates/a/src/lib.rs:{place}" for place in ["1: string-error", "2: it", "3: paired-let"]]
        self.assertEqual(self.refusal().splitlines()[:-1], places)

    def test_the_list_allows_only_text_errors_and_only_in_its_paths(self):
        self.write("scripts/text-errors.txt", "crates/a/src/parse\ncrates/a/src/lib.rs\n")
        for file in ["parse/deep.rs", "lib.rs"]:
            self.write(f"crates/a/src/{file}", "fn f() -> Result<(), String> {}")
        self.assertEqual(self.refusal(), "")

        self.write("crates/a/src/parser.rs", "fn f() -> Result<(), String> {}")
        self.write("crates/a/src/parse/other.rs", "fn f() { g(|it| 1); }")
        self.assertIn("parser.rs:1: string-error", self.refusal())
        self.assertIn("parse/other.rs:1: it", self.refusal())

    def test_an_entry_that_is_not_needed_is_refused(self):
        self.write("scripts/text-errors.txt", "crates/a/src/lib.rs\n")
        self.write("crates/a/src/lib.rs", "fn f() -> Result<(), Error> {}")
        self.assertIn("crates/a/src/lib.rs has no text errors", self.refusal())
