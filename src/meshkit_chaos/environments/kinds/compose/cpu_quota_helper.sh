# Sets the CPU quota of the container with the id $1 to $2 microseconds (-1 for none), in cgroup v1 or v2.

for group in /cgroup/*/*"$1"* /cgroup/*/*/*"$1"* /cgroup/*/*/*/*"$1"*; do
  if [ -f "$group/cpu.cfs_quota_us" ]; then
    echo "$2" >"$group/cpu.cfs_quota_us"
  elif [ -f "$group/cpu.max" ]; then
    if [ "$2" = -1 ]; then echo max; else echo "$2"; fi >"$group/cpu.max"
  fi
done
