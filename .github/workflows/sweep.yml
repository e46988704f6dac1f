# A sweep on 16 machines, started by hand: "Run workflow" on the page of Actions.
name: Sweep

on:
  workflow_dispatch:
    inputs:
      lab: {description: "Part of the labs", default: 3a-4c}
      seeds: {description: "Seeds of each test", default: "10000"}

permissions:
  contents: read

jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]
    runs-on: ubuntu-latest
    timeout-minutes: 350
    env:
      LAB: ${{ inputs.lab }}
      SEEDS: ${{ inputs.seeds }}
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v5
      - run: cargo lab sweep --lab "$LAB" --seeds "$SEEDS" --folder runs --part "$PART/16"
      - uses: actions/upload-artifact@v6
        with:
          name: part-${{ matrix.part }}
          path: runs

  merge:
    needs: part
    if: always()
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          path: runs
          pattern: part-*
          merge-multiple: true
      # Fails when a part is missing or a run has failed.
      - run: cargo lab merge runs
