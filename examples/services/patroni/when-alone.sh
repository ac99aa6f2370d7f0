#!/bin/sh
# If the TTL outlasts the fault, always.sh sees no expiry and passes. This check then fails.
! ./is-primary.sh
