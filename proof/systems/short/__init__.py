"""One short case for each advertised feature against its real counterpart. .ci/run runs them on every change.

Each case walks the feature's main path and is judged by another project's client. Faults and special cases belong
to the other packages, which scripts/long-checks runs.
"""
