apiVersion: v2
name: pontoon
description: A distributed, transactional key-value store for the clients of TiKV and etcd
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.27.0-0"
