#!/usr/bin/env bash
# Stands in for systemctl on a machine of host.sh. For the unit paceline, it restarts the node. For other units, which
# must be of the type oneshot, it runs the Exec lines of their files. `systemctl default` starts those that are enabled.
set -euo pipefail
shopt -s nullglob

# /etc has the real machine's enabled units too, so the host keeps its own list.
readonly enabled=/var/lib/enabled-units active=/run/active-units

# restart_node gives the node the unit's variables, user, capabilities, umask and directories, and follows root.conf.
restart_node() {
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
    curl -fs -o /dev/null http://127.0.0.1:7700/readyz && return
    sleep 0.05
  done
  return 1
}

# setting UNIT KEY prints the values of a key in a unit's file, or in that of its template.
setting() {
  local name=${1/@*./@.} instance=${1#*@} file
  file=/etc/systemd/system/$name
  [[ -e $file ]] || file=/lib/systemd/system/$name
  sed -n "s/%i/${instance%.*}/g; s/^$2=//p" "$file"
}

# execute UNIT KEY runs a unit's commands. They write to a log, because a daemon would keep the caller's pipes open.
execute() {
  local commands
  commands=$(setting "$1" "$2")
  sh -ec "$commands" >>"${NODE_LOG%.log}-units.log" 2>&1 </dev/null
}

start() {
  [[ ! -e $active/$1 ]] || return 0
  execute "$1" ExecStart
  install -D /dev/null "$active/$1"
}

stop() {
  [[ -e $active/$1 ]] || return 0
  execute "$1" ExecStop || true # a unit stops even if its command fails
  rm "$active/$1"
}

unit=${!#}
case $* in
'enable --now paceline' | 'restart paceline') restart_node ;;
daemon-reload) ;;
default)
  for file in "$enabled"/{sysinit,multi-user}.target/*; do
    start "${file##*/}"
  done
  ;;
"enable $unit" | "enable --now $unit")
  target=$(setting "$unit" WantedBy)
  install -D /dev/null "$enabled/$target/$unit"
  [[ $2 != --now ]] || start "$unit"
  ;;
"disable --now $unit")
  rm -f "$enabled"/*/"$unit"
  stop "$unit"
  ;;
"restart $unit")
  stop "$unit"
  start "$unit"
  ;;
"reload $unit") execute "$unit" ExecReload ;;
*)
  echo "the stand-in does not support: systemctl $*" >&2
  exit 1
  ;;
esac
