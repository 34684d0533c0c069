#!/usr/bin/env bash
# Stands in for `systemctl enable --now paceline` and `systemctl restart paceline` on a machine of
# host.sh. The node gets the unit's variables, user, capabilities, umask and directories, and follows root.conf.
set -euo pipefail

if [[ -e /run/node.pid ]]; then
  kill "$(</run/node.pid)"
  timeout 90 tail --pid "$(</run/node.pid)" -s 0.2 -f /dev/null
fi

user=paceline mode=700 capabilities=+net_bind_service variables=()
drop_in=/etc/systemd/system/paceline.service.d/root.conf
if [[ -e $drop_in ]]; then
  user=root mode=711
  capabilities+=$(sed -n 's/^CapabilityBoundingSet=//p' $drop_in | sed 's/ *CAP_/,+/g' | tr '[:upper:]' '[:lower:]')
  read -ra variables < <(sed -n 's/^Environment=//p' $drop_in)
fi

install -d -o $user -g $user -m $mode /var/lib/paceline
install -d -o $user -g $user -m 711 /run/paceline
mapfile -t -O ${#variables[@]} variables </etc/paceline/paceline.env

cd /
umask 077
# shellcheck disable=SC2086 # NODE_FLAGS is a list
setsid env "${variables[@]}" HOME=/var/lib/paceline RUNTIME_DIRECTORY=/run/paceline \
  setpriv --reuid $user --regid $user --init-groups --no-new-privs \
  --bounding-set "-all,$capabilities" --inh-caps +net_bind_service --ambient-caps +net_bind_service \
  paceline agent --data-dir /var/lib/paceline ${NODE_FLAGS-} >>"$NODE_LOG" 2>&1 </dev/null &
echo $! >/run/node.pid

# The unit's type is notify.
for _ in {1..2400}; do
  kill -0 $!
  curl -fs -o /dev/null http://127.0.0.1:7700/readyz && exit
  sleep 0.05
done
exit 1
