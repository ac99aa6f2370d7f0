# Formatting, lints, and a build of the crate from its packaged files.
name: check
on: [push, pull_request]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: scripts/lint
      - run: cargo package --locked
