# What a helper container runs, in a member's network namespace: the lines that it is sent, until its time is over.
# Tables called meshkit_chaos_* and queues with the handle c4a0: are ours; nothing else is touched.

# The shell of BusyBox prefers its own tc, which cannot create queues.
for folder in /usr/sbin /sbin /usr/bin /bin; do
  if [ -x "$folder/tc" ]; then
    tc() { "$folder/tc" "$@"; }
    break
  fi
done

devices() {
  for path in /sys/class/net/*/operstate; do
    read -r state <"$path"
    path=${path%/*}
    if [ "$state" = up ]; then echo "${path##*/}"; fi
  done
}

remove_queues() {
  for device in $(devices); do
    case $(tc qdisc show dev "$device") in *"htb c4a0:"*) tc qdisc del dev "$device" root ;; esac
  done
}

remove_tables() {
  nft list tables | while read -r _ family name; do
    case $name in meshkit_chaos_*) nft delete table "$family" "$name" ;; esac
  done
}

show() {
  nft --json list ruleset inet || return
  for device in $(devices); do
    tc qdisc show dev "$device" && tc -statistics class show dev "$device"
  done
}

end_in() {
  if [ -n "$timer" ]; then kill "$timer"; fi
  (
    sleep "$1" &
    trap 'kill $!; exit' TERM
    wait $! && kill $$
  ) >/dev/null 2>&1 &
  timer=$!
}

trap 'remove_tables; remove_queues' EXIT
trap exit TERM
timer=
end_in "$1"
while read -r request line; do
  echo "$request begins"
  eval "$line" 2>&1 </dev/null
  echo "$request ends with $?"
done
