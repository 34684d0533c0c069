#!/usr/bin/bash
# A client of the linked services api and db, for processes and containers alike.
#
#   links_client.sh once   calls both, and fails if one of them does
#   links_client.sh loop   calls both until it is stopped, for 20 minutes at most

# call prints "ok" and the versions that have responded, or "failed" and why.
call() {
  local api db
  api=$(curl -sS --fail --max-time 120 "${API_URL:?}/" 2>&1)
  db=$(redis-cli -h "${DB_HOST:?}" -p "${DB_PORT:?}" config get dbfilename 2>&1)
  db=${db#dbfilename$'\n'}

  if [[ $api != api-v? || $db != db-v? ]]; then
    echo "failed: ${api//$'\n'/ }; ${db//$'\n'/ }"
    return 1
  fi
  echo "ok $api $db at $API_HOST"
}

if [[ $1 == once ]]; then
  call
  exit
fi

while ((SECONDS < 1200)); do
  call
  sleep 0.2
done
