# Checks that take too long for every change, or whose result can change without one.
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # A release needs a pass of this job on its commit. The slow tests of real servers need GNU's
  # programs, so macOS has only the job in ci.yml, and the imitation in the step `macos`.
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
      - name: Rust
        run: rustup toolchain install stable --profile minimal --component rustfmt,clippy && rustup default stable
      # For the step `clients`.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # The step `newcomer` grades as the manual does, which needs a sandbox.
      - name: Allow user namespaces
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: All checks
        run: .ci/run full

  # `.ci/run full` tests the solutions in their handouts under one seed only.
  handouts:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - name: Rust
        run: |
          rustup toolchain install stable --profile minimal --component clippy
          rustup default stable
      - name: Handouts and their solutions
        run: make handout-check SEEDS=20

  # Fails when a planted bug escapes that maintenance/gallery/score.tsv lists as caught, and when a
  # harmless variant is blamed.
  gallery:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - name: Rust
        run: rustup toolchain install stable --profile minimal && rustup default stable
      - name: Gallery
        run: make gallery
      - name: Reports of the libraries' bugs
        run: make gallery BUG=gallery AUDIT=first
      - name: Grades of both tracks and of typical mistakes
        run: grading/check-mistakes

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories
