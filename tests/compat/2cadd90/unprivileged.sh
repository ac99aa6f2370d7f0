#!/usr/bin/env bash
# Command lines that need no sudo prefix since 2cadd90, and one that still does.

record dead-process 10.0.0.2:80 --netns n1 --name leased --for 10m --json
record status --netns n1 --json
record renew leased --for 20m --netns n1 --json
record probe 10.0.0.2:80 --netns n1 --only connect --timeout 30s --expect dead-process --json
record heal leased --netns n1 --json
record quorum --nodes playdead.toml --timeout 30s --json
record doctor --netns n1
record dead-host 10.0.0.2 --netns n1 --privileged -- true
