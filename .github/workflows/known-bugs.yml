# Reproduces each bug in scripts/known-bugs on a fresh runner. scripts/test only validates them.
name: known-bugs
on:
  schedule:
    - cron: "17 4 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      bugs: ${{ steps.list.outputs.bugs }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: |
          bugs=$(jq -cn '$ARGS.positional | map(split("/")[-2])' --args scripts/known-bugs/*/bug.sh)
          echo "bugs=$bugs" >>"$GITHUB_OUTPUT"
  reproduce:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        bug: ${{ fromJSON(needs.list.outputs.bugs) }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: scripts/known-bug "$BUG"
        env:
          BUG: ${{ matrix.bug }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.bug }}
          path: target/known-bugs/
