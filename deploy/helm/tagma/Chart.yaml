apiVersion: v2
name: tagma
description: A Byzantine-fault-tolerant key-value store with an etcd-compatible API
home: https://github.com/tagma-db/tagma
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.29.0-0"
