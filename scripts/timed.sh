# Defines `timed NAME COMMAND ...`, which runs a step and prints how long it took; to be sourced.

timed() {
  local TIMEFORMAT="Step $1: %0lR by the clock; CPU %0lU user, %0lS system"
  time "${@:2}"
}
