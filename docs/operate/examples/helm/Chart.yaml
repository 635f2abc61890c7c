apiVersion: v2
name: onggi
description: A self-hosted, S3-compatible object store with a drive on top
version: 0.3.0-dev
kubeVersion: ">=1.27.0-0"
