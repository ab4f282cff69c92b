# Named parts of a script, which may run side by side. However the script ends, it tells where its time went.

parts=$(mktemp -d)

part() { # name, command; its lines of output bear the name
  local name=$1 began=$SECONDS
  shift
  (
    trap 'note_cost "$name" "$began"' EXIT
    "$@"
  ) 2>&1 | tee "$parts/$name.log" | sed -u "s/^/[$name] /"
  touch "$parts/$name.passed" # `set -e` lets no failure get here
}

passed() { # name
  [ -e "$parts/$1.passed" ]
}

note_cost() { # name, the second in which it began
  local stat=/proc/$BASHPID/stat # its fields 16 and 17: hundredths of a second that the shell's children used
  awk -v name="$1" -v began="$2" -v ended="$SECONDS" \
    '{ printf "%6d s %6d s %8d s  %s\n", began, ended - began, ($16 + $17) / 100, name }' "$stat" >>"$parts/costs"
}

machine_busy() { # seconds of processor since it booted
  awk '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / 100) }' /proc/stat
}

tell_costs() {
  local log busy=$(($(machine_busy) - busy_before))
  echo "=== where the time went ==="
  for log in "$parts"/*.log; do # the tables of tests/costs.py
    sed -n "/^=* costs =*$/,/^=/ s/^ /[$(basename "$log" .log)] /p" "$log"
  done
  echo "   began    clock  processor"
  sort -n "$parts/costs"
  echo "$SECONDS s in all. The machine computed for $busy s, which its $(nproc) cores cannot do in less than $((busy / $(nproc))) s."
}

busy_before=$(machine_busy)
trap tell_costs EXIT
