"""Each alert of monitoring/alerts.yml fires for its real cause, in a real Prometheus that scrapes real processes.

The tests run in network and mount namespaces of their own, so they need root.
"""
