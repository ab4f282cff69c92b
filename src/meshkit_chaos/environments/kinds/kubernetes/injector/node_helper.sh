# Freezes or kills the processes of the container $1 with signals from its node. It takes the requests of process_helper.py.
# Needs hostPID, the capability KILL, and grep and sleep.
container=$1 timer= thaw_timer=
[ ${#container} -ge 32 ] || exit 2

send() {
  pids=
  for file in $(grep -l -F -e "$container" /proc/[0-9]*/cgroup 2>/dev/null); do
    file=${file%/cgroup}
    # The cgroup of CRI-O's monitor also has the container's id in its name.
    grep -q -F conmon "$file/cgroup" 2>/dev/null || pids="$pids ${file#/proc/}"
  done
  kill -s "$1" $pids 2>/dev/null
}

any_is() {
  for pid in $pids; do grep -q "^State:.[$1]" "/proc/$pid/status" 2>/dev/null && return 0; done
  return 1
}

after() { # seconds, command
  (
    sleep "$1" &
    trap 'kill $!; exit' TERM
    shift
    wait $! && "$@"
    sleep 86400 & # keeps this process id from being reused before the timer is cancelled
    wait $!
  ) >/dev/null 2>&1 &
}

freeze() {
  after "$1" send CONT
  thaw_timer=$!
  for _ in 1 2 3 4 5 6 7 8 9 10; do # a process may fork before it stops
    before=$pids
    send STOP
    if [ "$pids" = "$before" ] && ! any_is RS; then break; fi
  done
}

trap 'send CONT' EXIT
trap exit TERM
after "$2" kill $$
timer=$!
send 0
while read -r request command seconds; do
  echo "$request begins"
  case $command in
    check) if send 0; then echo freeze; else echo nothing; fi ;;
    end_in) kill $timer; after "$seconds" kill $$; timer=$! ;;
    freeze) [ -n "$thaw_timer" ] || freeze "$seconds" ;;
    thaw) send CONT; [ -z "$thaw_timer" ] || kill $thaw_timer; thaw_timer= ;;
    kill) send KILL ;;
  esac
  if [ "$command" = check ]; then :; elif any_is T && ! any_is RS; then echo frozen; else echo running; fi
  echo "$request ends with 0"
done
