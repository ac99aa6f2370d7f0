#!/usr/bin/env bash
# `playdead drill --max-gap`: whether a client keeps working without the peer.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# tier: slow
test_a_pinned_client_is_down_throughout_and_one_that_moves_passes() {
  options='--down 4s --notice-within 4s --jobs 5'
  drill 3 $options --max-gap 3s -- client 10.0.0.1 --timeout 0.7
  holds '[.rounds[1, 2, 3, 5]] | all(.down_throughout and .reasons == ["was down throughout the fault (--max-gap 3s)"])'
  holds '.rounds[4] | .result == "passed" and (.down_throughout | not)'

  playdead drill 10.0.0.1:7000 $options --max-gap 3s --settle 300ms --out record -- \
    stand-in busy 10.0.0.1,10.0.0.2 >table
  grep -Eq '^dead-process +([0-9.]+ s +){3}ok, failover ' table
  grep -q '^drill: passed \[' table
  jq -s '{rounds: map(select(.event == "round"))}' record/events.jsonl >drill.json
  holds '[.rounds[] | select(.kind != "no-fault")] |
    length == 5 and all(.errors > 0 and .moved_to == "10.0.0.2:7000" and (.down_throughout | not))'
}

# tier: slow
test_without_the_limit_the_table_shows_an_outage() {
  playdead drill 10.0.0.1:7000 --down 3s --notice-within 3s --settle 300ms --kinds dead-process -- \
    client 10.0.0.1 >table
  grep -Eq '^dead-process +([0-9.]+ s +){3}ok, down throughout ' table
  grep -q '^drill: passed.*--max-gap' table
  [ "$(wc -L <table)" -le 100 ]
}

test_a_service_that_needs_its_optional_cache_exceeds_the_limit() {
  drill 3 --down 3s --max-gap 3s --kinds dead-process --request http://localhost:8000/orders -- stand-in web 10.0.0.1
  each_fault '.result == "failed" and .down_throughout'
}

# tier: slow
test_a_service_may_answer_without_its_optional_cache() {
  drill 0 --down 3s --max-gap 3s --kinds dead-process --request http://localhost:8000/lenient --allow-offline -- \
    stand-in web 10.0.0.1
  each_fault '.offline and (.failed_over | not)'
}

# tier: slow
test_a_client_that_keeps_trying_the_dead_server_is_partly_down() {
  round_robin=(--down 4s --kinds dead-process -- stand-in round_robin '10.0.0.1,10.0.0.2')
  playdead drill 10.0.0.1:7000 --settle 300ms "${round_robin[@]}" >table
  grep -Eq '^dead-process +([0-9.]+ s +){3}ok, partly down ' table
  grep -q '^drill: passed, but partly down in dead-process; add --max-gap' table
  drill 3 --max-gap 3s "${round_robin[@]}"
  each_fault '.reasons == ["errors kept returning between the successes (--max-gap 3s)"]'
  PLAYDEAD_STRICT=1 drill 3 "${round_robin[@]}"
  each_fault '.reasons == ["errors kept returning between the successes (--strict)"]'
}

# tier: slow
test_the_default_limit_fails_a_hang_but_not_a_timeout_of_ten_seconds() {
  options=(--scope command --kinds hung-process)
  "$PLAYDEAD" drill 10.0.0.1:7000 --settle 300ms "${options[@]}" -- client 10.0.0.1 --timeout 10 >patient &
  drill 3 "${options[@]}" -- client 10.0.0.1
  each_fault '.hung and (.reasons[0] | test("--notice-within 15s"))'
  wait $! || fail "$(cat patient)"
}
