apiVersion: v2
name: codeconvoy
description: A fleet of coding agents that work on one git repository and land their work on one branch
type: application
version: 0.11.0
appVersion: "0.11.0"
# From this version on, user namespaces and procMount, which sandboxes need, are enabled by default.
kubeVersion: ">=1.33.0-0"
keywords: [coding-agents, kafka, git]
