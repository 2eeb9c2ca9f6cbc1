# The checks that twenty public applications would report on GitHub for a pull request that changes source code.
# Model-labelled from the workflows of each repository at the given commit; none of them was run. Only the names of
# workflows and jobs come from there. A matrix is shortened to one or two of its jobs, and a run for the push is left
# out if it only repeats that for the pull request.
#
# Each workflow lists its jobs by their conclusions:
#
#              sound      broken
#   passes     success    success
#   tests      success    failure     its log has the failed test
#   sums_up    success    failure     its log has only an exit code
#   follows    success    skipped     it needs the tests
#   stops      success    cancelled   its matrix fails fast
#   skipped    skipped    skipped
#   may_fail   failure    failure     `continue-on-error`; assumed to fail
#
# The rules of these repositories are not in their files, so `required` is an assumption. Each is also tried without.

beetbox/beets@07f39c5204:
  required: ["Run tests (ubuntu-latest, 3.14)", Check docs]
  workflows:
    ci:
      passes: [Test base installation]
      tests: ["Run tests (ubuntu-latest, 3.14)", "Run tests (windows-latest, 3.14)"]
      follows: [Upload coverage report]
    lint:
      passes: [Get changed files, Check formatting, Check linting, Check types with mypy]
      skipped: [Check docs]
    changelog_reminder: {passes: [check_changes]}
    label-issues: {passes: [triage]}

caddyserver/caddy@0cf03d32f7:
  required: ["test (linux, 1.26)", lint (linux)]
  workflows:
    ci:
      passes: [goreleaser-check]
      tests: ["test (linux, 1.26)", "test (mac, 1.26)"]
      may_fail: [test (s390x on IBM Z)]
    cross-build: {passes: ["build (linux, 1.26)"], may_fail: ["build (aix, 1.26)"]}
    lint: {passes: [lint (linux), govulncheck, dependency-review]}
    scorecard: {passes: [Scorecard analysis]}
    auto-release-pr: {skipped: [Track Maintainer Approvals, Handle PR Closed Without Tag]}

crate-ci/typos@3bc303c295:
  required: [CI]
  workflows:
    ci:
      passes: [Check MSRV (ubuntu-latest), Check wasm (wasm), lockfile, Docs, rustfmt, clippy]
      tests: ["Test (ubuntu-latest, stable)", Coverage]
      stops: ["Test (windows-latest, stable)"]
      sums_up: [CI]
    committed: {passes: [Lint Commits]}
    pre-commit: {passes: [pre-commit]}
    test-action: {passes: [Spell Check with Typos (ubuntu-latest), Spell Check with Type w/History (ubuntu-latest)]}

filebrowser/filebrowser@833d908884:
  required: [Test, Validate Title]
  workflows:
    ci: {passes: [Lint Frontend, Test Frontend, Lint Backend, Build], tests: [Test], skipped: [Release]}
    lint-pr: {passes: [Validate Title]}

go-shiori/shiori@585ea341aa:
  required: [call-e2e / Tests]
  stricter: GitHub waits for a job that the failed test keeps from appearing. That failure goes to the agent.
  workflows:
    pull_request:
      passes:
        - call-lint / golangci
        - call-swagger-check / swagger-check
        - call-mkdocs-check / mkdocs-check
        - call-styles-check / styles-check
      tests: [call-test / Go unit tests (ubuntu-latest), call-test / Go unit tests (macos-latest)]
      stops: [call-test / Go unit tests (windows-latest)]
      may_fail: ["call-test / test-bsd (openbsd, x86-64, 7.7)"]
      follows:
        - call-e2e / Tests
        - call-gorelease / goreleaser
        - call-buildx / Build Docker
        - call-buildx-alpine / Build Docker

gotify/server@d543a8aad2:
  required: [gotify]
  workflows:
    build: {skipped: [gotify]}
    build on push: {tests: [gotify]}

healthchecks/healthchecks@29b5ec2510:
  required: ["test (postgres, 3.14)", test]
  workflows:
    tests: {tests: ["test (sqlite, 3.14)"], stops: ["test (postgres, 3.14)"]}
    coverage: {tests: [test]}
    mypy: {passes: [main]}

huginn/huginn@9faad4aeee:
  required: [ubuntu-22.04 mysql2 native-json-enabled]
  workflows:
    ci:
      tests: [ubuntu-22.04 mysql2 native-json-enabled, ubuntu-22.04 postgresql native-json-enabled]
      follows: [docker-build-huginn/huginn-amd64]
      skipped: ["docker-push-${{ matrix.docker_image }}", docker-build-huginn/huginn-test]

lldap/lldap@9cc54ab03c:
  required: [Code coverage]
  stricter: GitHub accepts a required job that was skipped because the tests have failed.
  workflows:
    rust: {passes: [pre_job, cargo clippy, cargo fmt], tests: [cargo test], follows: [Code coverage]}
    docker-build-static:
      passes:
        - pre_job
        - build-ui
        - build-bin (x86_64-unknown-linux-musl)
        - LLDAP database init test
        - LLDAP database migration test
        - Build Docker image (debian)
      skipped: [Create release artifacts]

miniflux/v2@106cdd09e1:
  required: [Unit Tests (ubuntu-latest), Integration Tests]
  workflows:
    tests: {passes: [Integration Tests], tests: [Unit Tests (ubuntu-latest)], stops: [Unit Tests (windows-latest)]}
    linters: {passes: [Javascript Linter, Golang Linters, Commit Linter]}
    build_binaries: {passes: [Build]}
    codeql-analysis: {passes: [Analyze (go), Analyze (javascript)]}

python-poetry/poetry@f467023368:
  required: [Status]
  workflows:
    tests:
      passes: [Detect changed files, Ubuntu (Python 3.14) / mypy, Ubuntu (Python 3.14) / pytest (poetry-plugin-export)]
      tests: [Ubuntu (Python 3.14) / pytest, Windows (Python 3.14) / pytest]
      skipped: [Check poetry.lock, Smoke-test build and install, Check fixtures (PyPI)]
      sums_up: [Status]

restic/restic@a80be1478a:
  required: [Analyze results]
  workflows:
    tests:
      passes: [Cross Compile for subset 0/3, lint, docker]
      tests: [Linux Go 1.26.x]
      stops: [Windows Go 1.26.x]
      sums_up: [Analyze results]
    codespell: {passes: [Check for spelling errors]}

searxng/searxng@9fea41204f:
  required: [Python 3.14]
  workflows:
    integration: {passes: [Theme], tests: [Python 3.13], stops: [Python 3.14]}
    documentation: {passes: [Release]}
    ai-policy: {skipped: [Check AI Policy]}

sharkdp/bat@2ba8db9c14:
  required: [all-jobs]
  workflows:
    CICD:
      passes:
        - Extract crate metadata
        - Ensure code quality
        - License checks
        - Run tests with system wide configuration
        - Documentation
        - cargo audit
      tests:
        - Minimum supported rust version
        - Run tests with updated syntaxes and themes
        - aarch64-unknown-linux-gnu (ubuntu-latest)
      skipped: [Publish to Winget]
      sums_up: [all-jobs]
    require-changelog-for-PRs: {passes: [Check for changelog entry]}

shlinkio/shlink@59c62a2ccc:
  required: [upload-coverage (8.4)]
  stricter: GitHub waits for a job that the failed test keeps from appearing. That failure goes to the agent.
  workflows:
    ci:
      passes: ["static-analysis (8.4, cs)", cli-tests / tests (8.4), api-tests / tests (8.4), db-tests (mysql) / db-tests (8.4)]
      tests: [unit-tests / tests (8.4)]
      stops: [unit-tests / tests (8.5)]
      follows: [upload-coverage (8.4), delete-artifacts]

sissbruecker/linkding@65813a7540:
  required: [Unit Tests]
  workflows:
    main: {passes: [E2E Tests], tests: [Unit Tests]}

starship/starship@6f33dcec91:  # This change also adds a dependency, which starts the audit.
  required: ["Test Suite (ubuntu-latest, stable)"]
  workflows:
    workflow:
      passes:
        - Rustfmt [Formatter]
        - Clippy [Linter] (ubuntu-latest)
        - Compile
        - Compile with no features enabled
        - Compile with all features enabled
        - Check if config schema is up to date
      tests: ["Test Suite (ubuntu-latest, stable)", "Test Suite (ubuntu-latest, nightly)"]
    format-workflow:
      passes: ["Dprint [Docs Formatter]", "Taplo [Preset schema validation]", Block Translated Changes, "Vitepress [Build]"]
    security-audit: {passes: [security_audit (bans licenses sources)], may_fail: [security_audit (advisories)]}
    spell-check: {passes: [Spell Check with Typos]}

thelounge/thelounge@2c511e667d:
  required: [Node on ubuntu-latest, Node on windows-latest]
  workflows:
    build: {passes: [Packaged install smoke test], tests: [Node on ubuntu-latest], stops: [Node on windows-latest]}

twpayne/chezmoi@38b49b6c70:
  required: [test-ubuntu-umask022, check]
  workflows:
    main:
      passes: [changes, codeql, misspell, test-release, test-website, check, lint-ubuntu-22.04]
      tests: [test-alpine, test-archlinux, test-macos, test-ubuntu-umask022, test-windows]
      skipped: [release, deploy-website]
    installer: {passes: [changes, misspell], skipped: [test-install-sh, test-install-ps1]}
    govulncheck: {passes: [govulncheck]}

umami-software/umami@c0ea3aefbe:
  required: [build]
  workflows:
    ci on push: {tests: [build]}
