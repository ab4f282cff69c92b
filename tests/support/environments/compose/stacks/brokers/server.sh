# Serves /ready while at least $NEEDED of the $CONTROLLERS are ready.
mkdir -p /www
httpd -p "$PORT" -h /www
echo started
while :; do
  reached=0
  for controller in $CONTROLLERS; do
    timeout 1 busybox wget -qO- "http://$controller/ready" 2> /dev/null && reached=$((reached + 1))
  done
  if [ "$reached" -ge "$NEEDED" ]; then touch /www/ready; elif rm /www/ready 2> /dev/null; then echo lost the quorum; fi
  sleep 1
done
