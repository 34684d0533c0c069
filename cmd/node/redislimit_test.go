package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
)

func TestTheUnitsOpenFilesDoNotLowerTheRedisLimit(t *testing.T) {
	const limitNOFILE, maxClients = 262_144, 10_000
	if got := node.RedisConnections(limitNOFILE); got < maxClients {
		t.Errorf("a port accepts only %d clients", got)
	}
}
