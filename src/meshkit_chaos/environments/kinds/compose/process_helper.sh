# What a helper container runs in a member's process namespace: the lines that it is sent.
# It uses only shell built-ins, because the member's main process would inherit any child process that it left behind.

# Prints a line of /proc/PID/stat and a line of arguments for each process. The shell drops the separators of the arguments.
show() {
  for folder in /proc/[0-9]*; do
    read -r stat <"$folder/stat" || continue
    arguments=
    while read -r part || [ -n "$part" ]; do arguments=$arguments$part; done <"$folder/cmdline"
    printf '%s\n%s\n' "$stat" "$arguments"
  done 2>/dev/null
  true
}

# Sends the signal $1 to the process $2, if that is still the process which started at the time $3.
send() {
  signal=$1 pid=$2 started=$3
  read -r stat <"/proc/$pid/stat" || return 0
  set -- ${stat##*) }
  [ "${20}" != "$started" ] || kill -s "$signal" "$pid" || [ ! -e "/proc/$pid" ]
}

# Runs the line $2 of the request $1.
respond() {
  echo "$1 begins"
  eval "$2" 2>&1 </dev/null
  echo "$1 ends with $?"
}

if [ $# != 0 ]; then # a single request, by `docker exec`
  respond "$@"
  exit
fi
while read -r request line; do respond "$request" "$line"; done
