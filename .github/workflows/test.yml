# All tests, as root by sudo: they make network namespaces and write nftables rules. A hosted runner is a machine of its
# own, so nothing else is in their way. A self-hosted one needs sudo without a password and a kernel on which doctor
# reports nothing missing.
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
      - run: scripts/provision build run
      - name: what this kernel allows
        shell: bash
        run: |
          cargo build --bins --examples
          sudo target/debug/playdead doctor | tee -a "$GITHUB_STEP_SUMMARY"
      - run: .ci/run
