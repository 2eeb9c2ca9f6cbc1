# For the fleet that the README's commands start on this machine. docs/guides/deployment.md has the command.
global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files:
  - prometheus-alerts.yml

scrape_configs:
  - job_name: codeconvoy
    static_configs:
      # List the --metrics-port of every process. The alerts can't count a runner that is missing here.
      - targets:
          - 127.0.0.1:9700 # convoy host orchestrator projector detector git merge runner
          - 127.0.0.1:9701 # convoy worker claude-code
          - 127.0.0.1:9702 # convoy worker codex
