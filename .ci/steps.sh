# Named steps of a script, which may run in parallel. The time of each step is printed when the script exits.

step_logs=$(mktemp -d)

step() { # name, command; each line of output is prefixed with the name
  local name=$1 started=$SECONDS
  shift
  (
    trap 'record_time "$name" "$started"' EXIT
    "$@"
  ) 2>&1 | tee "$step_logs/$name.log" | sed -u "s/^/[$name] /"
  touch "$step_logs/$name.passed" # `set -e` ends the step before this line if it failed
}

passed() { # name
  [ -e "$step_logs/$1.passed" ]
}

record_time() { # name, start time in seconds
  local stat=/proc/$BASHPID/stat # fields 16 and 17: the CPU time of the shell's children, in 1/100 s
  awk -v name="$1" -v started="$2" -v ended="$SECONDS" \
    '{ printf "%6d s %6d s %8d s  %s\n", started, ended - started, ($16 + $17) / 100, name }' "$stat" >>"$step_logs/costs"
}

machine_cpu_seconds() { # since boot
  awk '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / 100) }' /proc/stat
}

print_times() {
  local log busy=$(($(machine_cpu_seconds) - busy_before))
  echo "=== where the time went ==="
  for log in "$step_logs"/*.log; do # the tables of tests/support/costs.py
    sed -n "/^=* costs =*$/,/^=/ s/^ /[$(basename "$log" .log)] /p" "$log"
  done
  echo "   start     wall        CPU"
  sort -n "$step_logs/costs"
  echo "$SECONDS s in total. The machine used $busy s of CPU, for which its $(nproc) cores need at least $((busy / $(nproc))) s."
}

busy_before=$(machine_cpu_seconds)
trap print_times EXIT
