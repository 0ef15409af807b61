apiVersion: v2
name: cnosdb
description: A distributed time-series SQL database that speaks PostgreSQL
type: application
version: 0.6.0
appVersion: 0.6.0
# The sleep action of preStop is on by default from this version.
kubeVersion: ">=1.30.0-0"
