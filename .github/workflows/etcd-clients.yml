# Measures the tables of etcd-clients.md, etcd-services.md and elections.md in docs/evidence on fresh runners.
name: etcd-clients
on:
  schedule:
    - cron: "47 4 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - name: Drill the clients
        run: scripts/etcd-clients --runs 3 >>"$GITHUB_STEP_SUMMARY"
      - name: Repeat with real failures
        if: ${{ !cancelled() }}
        run: scripts/etcd-clients --real --runs 3 >>"$GITHUB_STEP_SUMMARY"
      - name: Lint the Rust example
        if: ${{ !cancelled() }}
        working-directory: examples/etcd/etcd-client
        run: cargo clippy --locked --examples --target-dir ../../../target/etcd-clients/etcd-client/build -- -Dwarnings
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: etcd-clients
          path: |
            docs/evidence/etcd-clients.md
            target/etcd-clients/records/
  services:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - name: Drill the services
        run: scripts/etcd-services >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: etcd-services
          path: |
            docs/evidence/etcd-services.md
            target/etcd-services/records/
  leaders:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        server: [etcd, redis, postgresql, zookeeper, consul, kube-apiserver]
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - name: Drill the leaders
        run: scripts/election-table --server ${{ matrix.server }} --all-real >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: election-table-${{ matrix.server }}
          path: |
            docs/evidence/elections.md
            target/election-table/records/
