# Freezes the processes of the container $1 for $2 seconds, or until this is asked to end. With 0 seconds it only thaws them.
# Needs the node's processes in sight (hostPID), the capability KILL, and grep and sleep.
container=$1 seconds=$2 last_words=${3:-/dev/termination-log}

find_processes() {
  pids=
  for file in $(grep -l -F -e "$container" /proc/[0-9]*/cgroup 2>/dev/null); do
    file=${file%/cgroup}
    # CRI-O's monitor bears the container's id, too.
    grep -q -F conmon "$file/cgroup" 2>/dev/null || pids="$pids ${file#/proc/}"
  done
}
any_is() {
  for pid in $pids; do grep -q "^State:.[$1]" "/proc/$pid/status" 2>/dev/null && return 0; done
  return 1
}
end() {
  echo "$1"
  echo "$1" >"$last_words"
  exit "$2"
}
thaw() {
  find_processes
  kill -CONT $pids 2>/dev/null
  any_is T && end "still frozen" 1
  end "thawed" 0
}

trap thaw TERM INT
[ "$seconds" -gt 0 ] || thaw
find_processes
[ -n "$pids" ] || end "no process of the container is in sight" 1
# Again until none runs: one may have forked meanwhile.
tries=50
while any_is RSD; do
  [ $((tries -= 1)) -gt 0 ] || { echo "SIGSTOP does not stop it"; thaw; }
  kill -STOP $pids
  sleep 0.02
  find_processes
done
echo "frozen"
while [ $((seconds -= 1)) -ge 0 ] && any_is T && ! any_is RS; do
  sleep 1 &
  wait $!
done
thaw
