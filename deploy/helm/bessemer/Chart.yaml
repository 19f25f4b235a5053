apiVersion: v2
name: bessemer
description: Bare metal provisioning, with a gRPC API and Ironic's REST API
type: application
version: 0.5.0
appVersion: 0.5.0
# For StatefulSet start ordinals and the pod index label.
kubeVersion: ">=1.28.0-0"
keywords: [bare-metal, ironic, metal3]
