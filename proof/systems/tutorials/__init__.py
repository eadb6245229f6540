"""Follows the tutorials and the examples of the concept pages as a reader would, and compares the output.

The code and the commands come from the pages themselves. page.py says how a page must word its steps.
"""
