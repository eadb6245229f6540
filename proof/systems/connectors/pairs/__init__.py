"""The parts of test_pairs.py: the generated values, and the systems' own clients that read them back."""
