# The manual as a site: `make docs`. It loads nothing from other hosts, and needs only a static file server.
site_name: codeconvoy
site_description: Many coding agents on one git repository, and one branch with everybody's work
site_dir: build/site
use_directory_urls: false
extra_css: [site.css]

theme:
  name: material
  font: false # the theme's fonts come from Google
  icon: { logo: material/source-merge }
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: black }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: black }

plugins:
  - search: { separator: '[\s\-_.,:/`]+' } # so that "grace" finds CONVOY_GRACE_SECONDS

# Only what a forge renders too: the pages are also read as plain files.
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: { permalink: true }

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Start:
      - Overview: README.md
      - start/getting-started.md
      - start/tutorial.md
      - start/coding-agents.md
      - guides/container.md
  - Guides:
      - Goals on your machine:
          - guides/results.md
          - guides/large-request.md
          - guides/agents.md
          - guides/terminal.md
          - guides/gate.md
          - guides/slow-suite.md
          - guides/conflicts.md
          - guides/agent-teams.md
          - guides/toolchains.md
          - guides/models.md
          - guides/local-fleet.md
      - Tickets for a team:
          - guides/tickets.md
          - guides/pull-requests.md
          - guides/merging.md
      - A fleet on Kafka:
          - guides/submitting.md
          - guides/bulk-edits.md
          - guides/deployment.md
          - guides/shared-fleet.md
          - guides/runbook.md
      - Problems and upgrades:
          - guides/troubleshooting.md
          - guides/known-issues.md
          - guides/upgrading.md
      - Less common needs:
          - guides/campaigns.md
          - guides/groups.md
          - guides/mcp.md
          - guides/roles.md
          - guides/kubernetes.md
          - guides/pools.md
          - guides/retention.md
  - Reference:
      - reference/commands.md
      - reference/project.md
      - reference/settings.md
      - reference/json.md
      - reference/python-api.md
      - reference/glossary.md
      - reference/results.md
      - reference/agents.md
      - reference/board.md
      - reference/gate.md
      - reference/conflicts.md
      - reference/checkouts.md
      - reference/models.md
      - reference/tickets.md
      - reference/pull-requests.md
      - reference/merging.md
      - reference/job-file.md
      - reference/fleets.md
      - reference/metrics.md
      - reference/compatibility.md
      - reference/campaigns.md
      - reference/groups.md
      - reference/roles.md
  - Design:
      - design/architecture.md
      - design/guarantees.md
      - design/security.md
      - design/performance.md
      - design/untested.md
