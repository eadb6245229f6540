apiVersion: v2
name: klamm
description: A Klamm cluster, with an optional schema registry, Connect and console
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.28.0-0"
