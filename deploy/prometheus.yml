# For compose.yaml; prometheus-local.yml is for the README's commands.
# Every process serves its metrics on port 9100 of its own container.
global:
  scrape_interval: 5s

rule_files:
  - prometheus-alerts.yml

scrape_configs:
  - job_name: codeconvoy
    dns_sd_configs:
      # Each name has the addresses of all its containers: `docker compose up -d --scale isort=3` starts three.
      - type: A
        port: 9100
        refresh_interval: 5s
        names:
          - orchestrator
          - projector
          - detector
          - git
          - merge
          - runner
          - pyupgrade
          - isort
          - unused-imports
          - simplify
          - comprehensions
          - returns
          - tidy
          - lint-reviewer
          - api-tester
          # Of the profile `models`.
          - generator
          - reviewer
          - tester
          - merger
          - planner
          # Of the profile `agents`.
          - claude-code
          - codex
          # Of the profile `tickets`.
          - tickets
