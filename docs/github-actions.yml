# Copy this file to .github/workflows/failover.yml. Replace OWNER with the GitHub account that hosts your copy of
# playdead, main with a tag or commit, and curl, etcdctl, ./works.sh and ./service with your own programs.
name: failover
on: [push, pull_request]
permissions:
  contents: read
jobs:
  failover:
    runs-on: ubuntu-24.04 # includes Rust and passwordless sudo
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7

      - uses: OWNER/playdead@main

      - name: A client times out on a dead host
        run: |
          playdead dead-host 127.0.0.9 -- \
            sh -c 'timeout 10 curl -sS --max-time 3 http://127.0.0.9:8000/; test $? = 28'

      - name: Install etcd
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends etcd-server etcd-client

      # drill starts and removes its own cluster.
      - name: The service survives the loss of etcd
        run: playdead drill --etcd --out record --request ./works.sh -- ./service

      - name: Show the drill's summary
        if: always() && hashFiles('record/summary.md') != ''
        run: cat record/summary.md >>"$GITHUB_STEP_SUMMARY"

      - name: Upload the drill's record
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: drill-record
          path: record

      - name: Start an etcd cluster
        run: sudo playdead lab up --etcd 3

      # The client runs for a second, because a single put may finish before it has dialled etcd1.
      - name: An etcd client fails over to another member
        run: |
          sudo playdead dead-host etcd1 --node agent --inside -- \
            etcdctl --endpoints etcd1:2379,etcd2:2379,etcd3:2379 lock demo sleep 1

      - name: Remove the cluster
        if: always()
        run: sudo playdead lab down --purge
