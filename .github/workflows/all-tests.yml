# Every test except Kubernetes and Vagrant, including the extra tier that test.yml leaves out.
name: all-tests
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      # GitHub's runners have only cgroup v2, on which the Kubernetes test cluster cannot start.
      # Ubuntu 24.04 has no package of Vagrant.
      - run: scripts/test --all --no-kubernetes --no-vagrant
  # .ci/run gives the fresh system a copy of cargo-nextest. A new user's scripts/test has to install it.
  fresh:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: scripts/test-fresh --install-nextest
      - run: scripts/test-fresh --debian-13 --install-nextest
