#!/usr/bin/env bash
# Stands in for systemctl in TestNetworkCommand. It runs what the units of "paceline network" would.
set -euo pipefail

case $* in
'enable --now paceline-firewall.service') sh -ec "$(sed -n 's/^ExecStart=//p' /etc/systemd/system/paceline-firewall.service)" ;;
'restart wg-quick@paceline0.service') wg-quick up paceline0 >>/run/wg-quick.log 2>&1 ;;
'reload wg-quick@paceline0.service') wg syncconf paceline0 <(wg-quick strip paceline0) ;;
'disable --now wg-quick@paceline0.service') wg-quick down paceline0 ;;
daemon-reload | 'enable wg-quick@paceline0.service' | 'disable --now paceline-firewall.service') ;;
*)
  echo "unexpected: systemctl $*" >&2
  exit 1
  ;;
esac
