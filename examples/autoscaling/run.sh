#!/bin/sh
# The reference example: an nginx group that scales on CPU, by curl alone. See examples/autoscaling/README.md.
#
#   paceline dev --docker --trust-deployers &
#   examples/autoscaling/run.sh
#
# API is a node's address, IMAGE an image that serves HTTP on port 80, and PACELINE_TOKEN a token if the node needs one.
set -eu

API=${API:-http://127.0.0.1:7700}
IMAGE=${IMAGE:-nginx:latest}

# call METHOD PATH [BODY] prints the response, and fails if it is an error.
call() {
  curl -sS --fail-with-body --max-time 60 -X "$1" "$API/v1/$2" \
    ${PACELINE_TOKEN:+-H "Authorization: Bearer $PACELINE_TOKEN"} \
    ${3:+-H 'Content-Type: application/json' -d "$3"}
}

# await TEXT waits until the group's status has a text, for up to five minutes: the nodes may have to pull the image.
await() {
  tries=0
  while :; do
    status=$(call GET groups/web-servers/status) || true
    case $status in *"$1"*) return ;; esac

    tries=$((tries + 1))
    if [ "$tries" -ge 300 ]; then
      echo "the status never had $1: $status" >&2
      exit 1
    fi
    sleep 1
  done
}

echo '1. A template'
call PUT templates/web-server '{
  "image": "'"$IMAGE"'",
  "resources": {"cpu": 0.25, "memoryMiB": 128, "storageGiB": 1},
  "environment": {"ENVIRONMENT": "production", "LOG_LEVEL": "info"},
  "networking": {"containerPort": 80},
  "healthCheck": {"type": "http", "path": "/", "port": 80}
}'

echo '2. A group of 2 to 10 instances in three zones'
call PUT groups/web-servers '{
  "template": "web-server", "minSize": 2, "maxSize": 10, "desired": 3, "zones": ["a", "b", "c"]
}'

echo '3. One more instance'
call POST groups/web-servers/instances '{}'

# An idle nginx is below 30%. The cooldown keeps the size for five minutes after each change.
echo '4. Two policies'
call PUT groups/web-servers/policies/scale-up '{
  "metric": "cpu", "operator": "greater", "threshold": 70, "evaluationPeriods": 2,
  "direction": "up", "adjustment": 1, "cooldown": "5m"
}'
call PUT groups/web-servers/policies/scale-down '{
  "metric": "cpu", "operator": "less", "threshold": 30, "evaluationPeriods": 3,
  "direction": "down", "adjustment": 1, "cooldown": "5m"
}'
await '"healthy":4,'

echo '5. Three CPU samples of 85%, which add the fifth instance'
for _ in 1 2 3; do
  call POST groups/web-servers/metrics '{"samples": [{"metric": "cpu", "value": 85}]}'
  sleep 1
done
await '"healthy":5,'

echo '6. The status'
call GET groups/web-servers/status

echo '7. The scaling history'
call GET groups/web-servers/activities
