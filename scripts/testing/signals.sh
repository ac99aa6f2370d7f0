# shellcheck shell=bash
# A CI service cancels a job by sending a signal only to the script that it has started. Bash does not pass that signal
# on, and runs no trap until its foreground command has ended.

# sudo runs as root, so only root may send it a signal.
terminate() { kill -TERM "$1" 2>/dev/null || sudo -n kill -TERM "$1" 2>/dev/null || true; }

# run_interruptible HANDLER COMMAND...: on a signal, calls HANDLER with the PID of the command, waits until the command
# has printed its report and ended, and exits with 130.
run_interruptible() {
  local handler=$1 child status=0 is_interrupted=no
  shift
  trap 'is_interrupted=yes' INT TERM HUP
  # A background job would otherwise pass on ignored signals.
  env --default-signal=INT,QUIT "$@" &
  child=$!
  [ "$is_interrupted" = yes ] || wait "$child" || status=$?

  if [ "$is_interrupted" = yes ]; then
    "$handler" "$child"
    # Each further signal ends `wait` early.
    while [ -e "/proc/$child" ]; do wait "$child" || true; done
    exit 130
  fi
  trap 'exit 130' INT TERM HUP
  return "$status"
}
