#!/usr/bin/env bash
# Calls $TEST_FUNCTION of $TEST_FILE with this script's arguments. Started by shell.rs.

export TESTS=$REPOSITORY/tests
source "$TESTS/kit/src/script.sh"
# shellcheck source=/dev/null
source "$TEST_FILE"
"$TEST_FUNCTION" "$@"
echo "the test ran to its end"
