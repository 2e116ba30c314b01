# Each job creates a new Debian system on the runner, and tests there as an ordinary user
# (scripts/mk/platform.mk). The longer tests are in nightly.yml.
name: CI
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        suite: [bookworm, trixie]
    runs-on: ubuntu-26.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with: { go-version: "1.27", cache: false }
      - run: echo "GO_FOLDER=$(go env GOROOT)" >>"$GITHUB_ENV"
      - run: make platform-check SUITE=${{ matrix.suite }} WITH=ci GOALS="test test-all deb-lint"
  libraries:
    strategy:
      fail-fast: false
      matrix:
        suite: [bookworm, trixie]
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: make platform-check SUITE=${{ matrix.suite }}
  arm64:
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: make arm64-check
