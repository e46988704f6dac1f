# For the repositories of students, as .github/workflows/tests.yml: the tests under public seeds,
# after each push. It only informs: students can change this file.
name: Tests
on: [push, workflow_dispatch]
permissions:
  contents: read
env:
  # The parts of this assignment, such as 4 or 3a-3b. The workflow fails until staff fill them in.
  PARTS: ''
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
      - name: Test under 20 seeds
        run: cargo lab test "${PARTS:?name the parts of the assignment in this workflow}" --seeds 20
