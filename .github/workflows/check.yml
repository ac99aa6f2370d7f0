# Formatting, lints, a build of the crate from its packaged files, and action.yml.
name: check
on: [push, pull_request]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: scripts/lint
      - run: cargo package --locked
  action:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: ./
      - run: playdead dead-host 127.0.0.9 --strict -- sh -c 'curl -sm 3 127.0.0.9; test $? = 28'
