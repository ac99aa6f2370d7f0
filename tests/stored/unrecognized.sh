#!/usr/bin/env bash
# Faults of releases that do not exist yet.

source "$TESTS/kit/src/cluster.sh"
hosts 2
p() { playdead_in n1 "$@"; }
ping_peer() { ip netns exec n1 ping -c 1 -W 0.2 10.0.0.2; }

# disguise EXPRESSION: loads a real fault whose text was changed by sed.
disguise() { p dead-host 10.0.0.2 --proto ip --name new --for 1h --dry-run | sed "$1" | ip netns exec n1 nft -f -; }

test_a_fault_with_any_unrecognized_comment_is_listed_and_healed() {
  heal=("heal --everywhere" "heal --netns n1 new" "heal --netns n1 10.0.0.2")
  round=0
  for change in 's/1 dead-host/1 slow:100ms/' 's/1 dead-host/1 dead-process:linger/' 's/ both ip / both sctp /' \
    's/playdead 1 /playdead 2 /' 's/0ms"$/0ms more=1"/' 's/"playdead 1 .*/"playdead 3"/'; do
    disguise "$change"
    ends 1 ping_peer
    playdead status --json | jq -en 'input.faults | length == 1 and (.[0]
      | .active and (.unrecognized | startswith("playdead ")) and .peers[0].peer == "10.0.0.2" and .hits.to.packets > 0)'
    ends 3 playdead ${heal[round++ % 3]}; says "healed new" "has no readable record of its hits"
    prints_nothing ip netns exec n1 nft list tables
    eventually ping_peer
  done
}

test_an_unrecognized_fault_is_never_verified_renewed_or_replaced() {
  disguise 's/1 dead-host/1 slow:100ms/; s/comment "[0-9.]*"/comment "9.1.0"/'
  ends 0 p status; says "slow (UNRECOGNIZED)" "playdead 9.1.0"
  ends 1 p probe; says "playdead 9.1.0"
  ends 1 p renew new --for 1m; says "playdead 9.1.0"
  ends 1 p dead-host 10.0.0.9 --name new; says "playdead 9.1.0"
  ends 1 p unreachable 10.0.0.2 --replace; says "playdead 9.1.0"
  ends 0 p unreachable 10.0.0.2 --name other; says "new (slow 10.0.0.2) is also active"
  ends 0 p heal --no-require-hits other; says "new (slow 10.0.0.2) is also active"
  ends 0 playdead heal --no-require-hits; says "new is still active"
  ends 1 ping_peer
  echo '{"do":"heal"}' | p session | jq -en 'input.ok.document.healed[0].name == "new"'
  eventually ping_peer
}

test_unknown_metadata_fields_are_ignored() {
  disguise 's/chain meta_version/chain meta_colour/'
  p status --json | jq -en 'input.faults[0] | .kind == "dead-host" and .unrecognized == null and .version == null'
  ends 0 p renew new --for 2h
  ends 0 p dead-host 10.0.0.2 --name new --replace
  p status --json | jq -en --arg version "$(playdead --version)" '"playdead " + input.faults[0].version == $version'
}
