apiVersion: v2
name: ferroplane
description: Many isolated, lightweight Kubernetes-style control planes in one binary
type: application
version: 0.1.0
appVersion: "0.1.0"
keywords: [kcp, control-plane, multi-tenancy]
