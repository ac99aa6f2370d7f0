# Runs all tests except Kubernetes. A self-hosted runner needs passwordless sudo and a kernel that passes `playdead doctor`.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: scripts/provision build run
      - name: Check the kernel
        shell: bash
        run: |
          cargo build --bins --examples
          sudo target/debug/playdead doctor | tee -a "$GITHUB_STEP_SUMMARY"
      # GitHub's runners have only cgroup v2, on which the Kubernetes test cluster cannot start.
      - run: .ci/run --no-kubernetes
