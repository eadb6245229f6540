"""The comparison of output refuses wrong output, and no block of a page escapes it."""

import unittest

from tutorials.page import Interrupt, Run, Write, agrees, steps


class Comparison(unittest.TestCase):
    def test_missing_and_further_lines_differ(self):
        self.assertTrue(agrees("a   b\n\nc", "a b\nc\n"))
        self.assertFalse(agrees("a\n", "a\nb\n"))
        self.assertFalse(agrees("a\nb\n", "a\n"))
        self.assertFalse(agrees("", "a\n"))

    def test_an_omission_within_a_line_does_not_hide_lines(self):
        self.assertTrue(agrees("passed in 2 s\n", "passed in …\n"))
        self.assertFalse(agrees("passed in 2 s\nerror\n", "passed in …\n"))
        self.assertTrue(agrees("x\ny\npassed\n", "…\npassed\n…\n"))
        self.assertFalse(agrees("x\nnot passed\n", "…\npassed\n…\n"))

    def test_only_the_order_of_partitions_is_free(self):
        shown = "partition 0 a\npartition 0 b\npartition 1 c\n"
        self.assertTrue(agrees("partition 0 a\npartition 1 c\npartition 0 b\n", shown))
        self.assertFalse(agrees("partition 0 b\npartition 0 a\npartition 1 c\n", shown))

    def test_two_members_are_not_one(self):
        shown = "0 m-3f1c9a2e…\n1 m-b87d04c6…\n"
        self.assertTrue(agrees("0 m-x\n1 m-y\n", shown))
        self.assertFalse(agrees("0 m-x\n1 m-x\n", shown))


class Steps(unittest.TestCase):
    def test_prose_says_what_to_do_with_a_block(self):
        page = (
            "Save this as\n`a.py`:\n\n```python\ncode\n```\n\nStart it in terminal 3.\n\n```sh\nserve\n```\n\n"
            "Press Ctrl-C in terminal 3. Then:\n\n```sh\nask\n```\n\n```text\nanswer\n```\n"
        )
        expected = [Write("a.py", "code\n", False), Run("serve\n", 3), Interrupt(3), Run("ask\n", None, "answer\n")]
        self.assertEqual(steps(page), expected)

    def test_code_without_a_file_and_output_without_a_command_are_refused(self):
        for language in ["python", "text"]:
            with self.assertRaises(ValueError):
                steps(f"Look:\n\n```{language}\nx\n```\n")
