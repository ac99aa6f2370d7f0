# Runs the gate and the slow tier.
# A self-hosted runner needs passwordless sudo and a kernel that passes `playdead doctor`.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: .ci/run
      - name: Check the kernel
        if: ${{ !cancelled() && hashFiles('target/debug/playdead') != '' }}
        shell: bash
        run: sudo target/debug/playdead doctor | tee -a "$GITHUB_STEP_SUMMARY"
  slow:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      # GitHub's runners have only cgroup v2, on which the Kubernetes test cluster cannot start.
      - run: scripts/test --slow --no-kubernetes
