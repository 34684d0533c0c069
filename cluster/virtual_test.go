package cluster_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// memoryDir is where Linux keeps files in memory.
const memoryDir = "/dev/shm"

// networks has the [cluster.Network] of each test that runs in virtual time.
var networks sync.Map

// virtual runs a test in virtual time. Its fleets share a network in memory, and keep their real files.
//
// Such a test only computes, so it must not call t.Parallel: it would starve the tests in real time.
// Those are the tests that use sockets themselves, and a few that put real sockets under load.
func virtual(t *testing.T, test func(*testing.T)) {
	// Virtual time does not shorten an fsync, and a node that is killed within this process needs none.
	if usage, err := disk.Usage(memoryDir); err == nil && usage.Free > 1<<30 {
		t.Setenv("GOTMPDIR", memoryDir) // for t.TempDir
	}

	synctest.Test(t, func(t *testing.T) {
		// Without a delay, busy writers would never wait, and the time would stand still.
		network := simnet.NewNetwork(uint64(incarnations.Add(1)))
		network.SetPath(harness.Loopback, harness.Loopback, simnet.Path{Delay: time.Millisecond, Jitter: time.Millisecond})
		networks.Store(t, network.Host(harness.Loopback))

		t.Cleanup(func() {
			networks.Delete(t)
			<-time.After(time.Minute) // memberlist's probes outlive their nodes, and time stops when the test ends
		})
		test(t)
	})
}

// runVirtual runs a subtest in virtual time.
func runVirtual(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { virtual(t, test) })
}

// networkOf returns the network of a test in virtual time. For other tests it returns nil, which means real sockets.
func networkOf(t testing.TB) cluster.Network {
	stored, _ := networks.Load(t)
	network, _ := stored.(cluster.Network)
	return network
}
