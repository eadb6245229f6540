"""`.ci/habits` on a small project of its own."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parent.parent / "habits"
HEAD = "crate it paired-let string-error\n"


class Habits(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.write(".ci/habits.txt", HEAD)
        self.write("crates/a/Cargo.toml", "")
        shutil.copy(SCRIPT, self.root / ".ci")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def habits(self, *arguments):
        return subprocess.run([".ci/habits", *arguments], cwd=self.root, capture_output=True, text=True, check=False)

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

    def test_a_count_may_only_fall(self):
        self.write(".ci/habits.txt", HEAD + "a 2 0 0\n")
        self.write("crates/a/src/lib.rs", "fn f() { g(|it| 1, |it| 2); }")
        self.assertEqual(self.habits().returncode, 0)

        self.write("crates/a/src/lib.rs", "fn f() { g(|it| 1); }")
        self.assertIn("--lower", self.habits().stderr)
        self.assertEqual(self.habits("--lower").returncode, 0)
        self.assertEqual(self.habits().returncode, 0)

        self.write("crates/a/src/lib.rs", "fn f() { g(|it| 1, |it| 2); }")
        for arguments in [(), ("--lower",), ()]:
            self.assertIn("a has 1 more of `it`", self.habits(*arguments).stderr)

    def test_a_new_crate_may_have_none(self):
        self.write("crates/a/src/lib.rs", "fn f() { let (a, b) = (1, 2); }")
        self.assertIn("a has 1 more of `paired-let`", self.habits().stderr)
