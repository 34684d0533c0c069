#!/bin/sh
# Records what a release computes from Raft logs, for TestReleaseLogs, and its texts. From the repository's root:
#   fsm/testdata/releases/record.sh 97b98e1
# It runs the release's own tests with a tap on Machine.Apply, and then record/, built against
# the release, which selects logs, adds refused commands, and notes the digest after each entry.
# A recording is never made again to let a test pass: it is what nodes in the field compute.
set -eu

source=$(go run ./fsm/testdata/releases/source "$1")
release=$(basename "$(dirname "$source")" | cut -c1-7)
here=$(cd "$(dirname "$0")" && pwd)
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cp -R "$source/." "$tree"
go test -vet=off ./fsm -run TestReleaseTexts -texts-of "$tree/fsm" -texts-to "$here/$release.texts"
cd "$tree"

mkdir record taps
cp "$here/record/main.go" record/
go build -o recorder ./record

sed -i 's/^func (m \*Machine) Apply(/func (m *Machine) untapped(/' fsm/machine.go
cp "$here/record/tap.go.txt" fsm/tap.go
# The tap allocates, which the test of a write's cost would count.
PACELINE_TAPS=$tree/taps go test -vet=off -short -skip TestCostOfAWrite ./fsm ./fsm/affinity ./scaling ./sharding

./recorder taps/* >recording
gzip -9n <recording >"$here/$release.jsonl.gz"
