#!/usr/bin/env bash
# At EOF, a strict session of release a590abc7 judges the faults that it still holds.

inject='{"do":"inject","kind":"dead-host","peers":["10.0.0.9"],"name":"idle"}'
record session --netns n1 --strict <<<"$inject"
PLAYDEAD_STRICT=1 record session --netns n1 <<<"$inject"
