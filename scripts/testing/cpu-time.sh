# shellcheck shell=bash

# Prints the user and system time of the script's children that have ended, and of their descendants.
# Linux counts only processes that were waited for, so not those that die with their PID namespace.
print_cpu_ticks() {
  local fields
  read -ra fields <"/proc/$$/stat"
  echo $((fields[15] + fields[16]))
}
