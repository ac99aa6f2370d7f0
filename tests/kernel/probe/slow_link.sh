#!/usr/bin/env bash
# `playdead probe` over a link whose round trip is longer than the interval between the probe's requests.

# tier: slow
test_a_stopped_process_acknowledges_the_last_request() {
  link client peer
  daemon /run/http-8080.log ip netns exec peer python3 -m http.server --bind 10.0.0.2 8080
  eventually ip netns exec client curl -s -o /dev/null http://10.0.0.2:8080
  kill -STOP "$daemon_pid"
  # curl's cached round trip time would shorten the probe's retransmission timeout.
  ip -n client tcp_metrics flush

  playdead slow --netns peer 10.0.0.1 --delay 100ms --privileged -- \
    "$PLAYDEAD" probe --netns client 10.0.0.2:8080 --only writing --timeout 2s --json >/run/probe.json
  jq -e '[.. | .outcome? | strings] | unique == ["acknowledged"]' /run/probe.json || fail "$(cat /run/probe.json)"
}
