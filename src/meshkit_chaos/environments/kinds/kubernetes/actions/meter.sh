# Prints the CPU and memory counters of the pod whose cgroup matches $1, and of its containers, until the pod is gone.
# Each line is one sample: the node's uptime, then `directory/file:[key ]value` for each counter. Needs find, grep and sleep.
pod=$1 root=${2:-/host/cgroup}
files="cpu.stat cpuacct.usage memory.events.local memory.failcnt memory.memsw.failcnt memory.current memory.usage_in_bytes memory.stat"

groups=
for group in $(find "$root" -maxdepth 8 -type d -name "*pod$pod*" -prune 2>/dev/null); do
  for file in $files; do
    [ -e "$group/$file" ] && groups="$groups $group" && break
  done
done

counters() {
  for group in $groups; do
    cd "$group" 2>/dev/null || continue
    paths=
    for file in $files; do paths="$paths ./$file */$file"; done
    grep -s -H -E '^((usage_usec|nr_throttled|max|inactive_file) )?[0-9]+$' $paths
  done
}

trap 'exit 0' TERM INT
while read -r now _ </proc/uptime && sample=$(counters; true) && [ -n "$sample" ]; do
  echo "$now" $sample
  sleep 0.25
done
echo "no cgroup of the pod is visible under $root"
