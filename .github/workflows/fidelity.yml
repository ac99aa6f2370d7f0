# The whole fidelity matrix. scripts/test runs only a sample.
name: fidelity
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  fidelity:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: scripts/fidelity
      - run: scripts/fidelity --fallback
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: fidelity
          path: |
            target/fidelity/
            target/fidelity-fallback/
            target/fidelity-survivors/
            target/fidelity*.svg
            docs/evidence/fidelity.md
