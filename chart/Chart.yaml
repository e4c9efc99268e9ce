apiVersion: v2
name: dfs
description: S3 storage that heals itself, in one pod or in a cluster of pods
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.25.0-0"
