#!/usr/bin/env bash
# Command lines for release a590abc7. The nodes come from playdead.toml.

# A strict heal needs hits, and a fault to heal. The Ansible module puts the options first.
inject=(dead-process n2:80 --node n1 --name strict --for 10m --strict)
playdead "${inject[@]}"
not is_reachable 10.0.0.2
record heal strict --node n1 --strict --json
playdead "${inject[@]}"
record --json --strict heal strict --netns n1
record heal strict --node n1 --strict --json
for value in 1 true Yes ON '' 0 false No OFF 2; do PLAYDEAD_STRICT=$value record heal --node n1; done

# A held fault needs hits without --require-hits.
held=(dead-process n2:80 --node n1 --inside --name held --strict)
record "${held[@]}" -- true
record "${held[@]}" -- sh -c '! curl -so /dev/null 10.0.0.2'

record probe 10.0.0.2:80 --node n1 --only connect --timeout 30s --strict
record probe 10.0.0.2:81 --node n1 --only connect --timeout 30s --strict

record quorum --timeout 30s --strict --json
echo 'nodes.n1 = { netns = "n1", check = "tcp", client-port = 81 }' >closed.toml
record quorum --nodes closed.toml --timeout 30s --strict --json

# A strict scenario refuses a step that expects nothing.
echo 'steps = [{ run = { command = "true", background = true } }]' >open.toml
record run open.toml --dry-run
record run open.toml --dry-run --strict
