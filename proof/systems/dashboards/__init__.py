"""Strimzi's and Confluent's public dashboards and alerts, evaluated by Prometheus against Klamm."""
