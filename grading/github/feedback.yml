# For the repositories of students, as .github/workflows/tests.yml: the tests under public seeds,
# after each push. It only informs: students can change this file.
name: Tests
on: [push, workflow_dispatch]
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target
          key: labs-${{ hashFiles('Cargo.lock') }}
      - name: 3A, 20 seeds
        run: cargo lab test 3a --seeds 20
