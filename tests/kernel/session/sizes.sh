#!/usr/bin/env bash
# Large requests, under a cap on the session's memory.

source "$TESTS/kit/src/cluster.sh"

# repeat COUNT TEXT
repeat() { python3 -c 'import sys; print(int(sys.argv[1]) * sys.argv[2], end="")' "$@"; }

# survives MIB: a session with this much memory gets the lines of stdin while it holds a fault. Saves their replies.
survives() {
  {
    echo '{"do":"inject","kind":"dead-host","peers":["10.0.0.9"],"name":"db","require-hits":false}'
    cat
    echo '{"do":"counters","name":"db"}'
  } | prlimit --data=$(($1 << 20)) "$PLAYDEAD" session >all
  tail -n 1 all | jq -e '.ok.to_peer.packets == 0 and .ok.early_ends == null'
  sed '1d;$d' all >replies
}

# errors_are TEXT...: each reply must be a usage error that contains its text.
errors_are() {
  jq -se '[., $ARGS.positional] | transpose | all(.[1] as $text | .[0] | .code == 2 and (.error | contains($text)))' \
    replies --args "$@" || fail "$(cut -c -300 replies)"
}

test_the_reply_repeats_any_id() {
  for id in null '"a\tb"' 1.5 $'[1,\t{"a":\r2}]'; do echo "{\"do\":\"status\",\"id\":$id}"; done | survives 192
  jq -se 'all(has("id") and .ok.code == 0) and map(.id) == [null, "a\tb", 1.5, [1, {a: 2}]]' replies
}

# tier: slow
test_an_id_of_15_mib_takes_little_memory() {
  echo "[$(repeat 2240000 '{"":0},')0]" >objects
  echo "$(repeat 7000000 '[')$(repeat 7000000 ']')" >nested
  for id in objects nested; do
    echo "{\"do\":\"count\",\"name\":\"db\",\"heal\":false,\"id\":$(cat $id)}" | survives 192
    cmp replies <(echo "{\"id\":$(cat $id),\"ok\":[0,0]}")
  done
}

# tier: slow
test_too_many_values_are_refused_before_they_take_memory() {
  survives 192 <<END
{"id":7,"do":"capabilities","unknown":[$(repeat 1990000 '{"":0},')0]}
{"id":7,"do":"partition","groups":[[$(repeat 100001 '{"pid":1},')0]]}
{"id":7,"do":"status","netns":[$(repeat 7000000 0,)0]}
{"id":7,"do":"status","unknown":[$(repeat 70000 "$(repeat 100 '[')0$(repeat 100 ']'),")0]}
{"id":7,"do":"inject","kind":"dead-host","peers":"$(repeat 7000000 a,)a","unknown":0}
{"id":7,"do":"inject","kind":"dead-host","peers":"redis://$(repeat 3000000 a%2C)a","unknown":0}
END
  objects='limit of 100000 objects'
  entries='limit of 2000000 fields and list entries'
  errors_are "$objects" "$objects" "$entries" "$entries" "$entries" "$entries"
  jq -se 'all(.id == 7)' replies
}

# tier: slow
test_an_error_about_a_long_text_takes_little_memory() {
  survives 256 <<END
{"do":"status","$(repeat 7000000 'a ')":0}
{"do":"inject","kind":"$(repeat 7000000 'a ')"}
END
  errors_are 'unknown field' 'invalid fault kind'
}

# tier: slow
test_the_largest_requests_are_parsed_in_bounded_memory() {
  survives 768 <<END
{"do":"inject","kind":"dead-host","peers":[$(repeat 99999 '{"":0},')$(repeat 1899000 0,)0]}
{"do":"inject","kind":"dead-host","peers":[$(repeat 1999000 '"a",')"a"],"unknown":0}
{"do":"status","unknown":$(repeat 1000000 '[')$(repeat 1000000 ']')}
END
  errors_are 'expected each peer as a string' 'unknown field' 'recursion limit'
}
