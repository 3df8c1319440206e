apiVersion: v2
name: pegasus
description: One cluster of Pegasus, a strongly consistent, persistent key-value store
type: application
version: 0.5.0-dev
# Node ids are the pods' ordinals, from 1, which a pod learns from its label.
kubeVersion: ">=1.28.0-0"
home: https://github.com/pegasuskv/pegasus
