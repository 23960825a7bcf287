# The same scripts as a contributor runs. Most need root for network namespaces and mounts.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          # The tests of upgrades take earlier releases from the history.
          fetch-depth: 0
      - name: Let git read the checkout, which belongs to another user than the container's
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install the languages that scripts/setup needs
        uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: languages
          create-args: python=3.15 openjdk=25 maven=3.10 go=1.27 nodejs=26
      - name: Run the tests; at night and for a release all of them
        shell: bash -el {0}
        run: scripts/test ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '--all' || '' }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: test-logs
          path: target/test/

  # The seeds follow from the time, so each night has new ones. A failure prints the command that repeats it.
  search:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        options: ["--real-nodes", "--real-nodes --broker-faults", "--real-nodes --operator", "--real-nodes --advice", "--broker-data"]
    steps:
      - uses: actions/checkout@v7
      - run: scripts/suites/sim ${{ matrix.options }} --seed "$(date +%s)" --hours 1

  # The README's commands, without root and without scripts/setup.
  first-steps:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: cargo build --locked
      - run: scripts/demo
      - run: cargo test --locked

  # YAKt has only been type-checked for macOS, so a failure of this job does not fail the workflow.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: cargo build --locked
      - run: scripts/check-binary target/debug/yakt
      - run: scripts/demo
      - run: scripts/quorum up && scripts/quorum kill-leader && scripts/quorum leader && scripts/quorum down
      - run: cargo test --locked --no-fail-fast

  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories
