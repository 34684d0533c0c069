#!/bin/sh
# Packs the data directory of a node for TestOldData. The binary is that of de9b90c, built with
# the versions of internal/testing/release/pinned.sum in its go.mod:
#   e2e/testdata/olddata.sh /tmp/release/bin/paceline e2e/testdata/olddata.tar.gz
set -eu

binary=$1 archive=$2
dir=$(mktemp -d)
export PACELINE_ENDPOINTS=127.0.0.1:17700
"$binary" agent --name n1 --data-dir "$dir/n1" --port-base 17700 --log-level warn &
trap 'kill $! 2>/dev/null; wait; rm -rf "$dir"' EXIT

p() { "$binary" "$@" >/dev/null; }
until p keyspace create orders --shards 16 2>/dev/null; do sleep 0.1; done
p keyspace create regions --strategy range --splits h,p
until p kv put orders/first 1 2>/dev/null; do sleep 0.1; done
for n in 1 2 3 4 5 6 7 8 9; do p kv put "orders/key-$n" "value-$n"; done
p kv put orders/key-1 changed
p kv delete orders/key-2
p kv put orders/kept soon --ttl 200000h
p kv put orders/expired late --ttl 1s
p kv put regions/germany berlin
p kv put regions/spain madrid
p template create web --command @sample
p group create web --template web --min 0 --max 3
sleep 1
kill $!
wait $!
tar -C "$dir" --owner 0 --group 0 -czf "$archive" n1
