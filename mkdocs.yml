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
      - start/project.md
  - Guides:
      - Run jobs:
          - guides/results.md
          - guides/reports.md
          - guides/attachments.md
          - guides/terminal.md
          - guides/team.md
          - guides/campaigns.md
          - guides/separate.md
          - guides/tickets.md
          - guides/merging.md
          - guides/groups.md
          - guides/gate.md
          - guides/several-projects.md
          - guides/weakened-tests.md
          - guides/conflicts.md
          - guides/branches.md
          - guides/pull-requests.md
          - guides/bulk-edits.md
          - guides/troubleshooting.md
          - guides/known-issues.md
      - Set up:
          - guides/toolchains.md
          - guides/models.md
          - guides/clouds.md
          - guides/extending.md
          - guides/mcp.md
          - guides/python.md
          - guides/submitting.md
      - Operate:
          - guides/local-fleet.md
          - guides/container.md
          - guides/deployment.md
          - guides/clones.md
          - guides/shared-fleet.md
          - guides/pools.md
          - guides/github-app.md
          - guides/kubernetes.md
          - guides/runbook.md
          - guides/retention.md
          - guides/upgrading.md
          - guides/upgrading-0.1.md
  - Reference:
      - reference/commands.md
      - reference/json.md
      - reference/python-api.md
      - reference/project.md
      - reference/job-file.md
      - reference/settings.md
      - reference/agents.md
      - reference/models.md
      - reference/roles.md
      - reference/checkouts.md
      - reference/results.md
      - reference/gate.md
      - reference/conflicts.md
      - reference/campaigns.md
      - reference/groups.md
      - reference/toolchains.md
      - reference/board.md
      - reference/pull-requests.md
      - reference/ci-checks.md
      - reference/merge-queue.md
      - reference/fleets.md
      - reference/metrics.md
      - reference/limits.md
      - reference/compatibility.md
      - reference/glossary.md
  - Design:
      - design/architecture.md
      - design/guarantees.md
      - design/security.md
      - design/performance.md
      - design/untested.md
