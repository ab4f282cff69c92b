# Copies the helper's programs and their libraries from this system into the folder $1.
set -eu
PATH=$PATH:/usr/sbin:/sbin
mkdir -p "$1/bin"
for name in sh sleep nft tc; do
  program=$(command -v "$name")
  cp "$program" "$1/bin/"
  for library in $(ldd "$program" 2>/dev/null | grep -o '/[^ ]*'); do
    cp --parents --dereference "$library" "$1"
  done
done
