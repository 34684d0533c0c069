package cluster_test

import (
	"sync"
	"testing"
)

// Each of three removals would leave a quorum. Together, and just after a voter's death, they must not take it.
func TestRemovalsAtOnceKeepAQuorum(t *testing.T) { virtual(t, testRemovalsAtOnceKeepAQuorum) }

func testRemovalsAtOnceKeepAQuorum(t *testing.T) {
	f := running(t, 5)
	leader, followers := f.leader(), f.followers()
	f.kill(followers[0])
	var wg sync.WaitGroup
	for _, n := range followers[1:] {
		wg.Go(func() { t.Log(n.name, leader.RemoveMember(within(t), n.name, true)) })
	}
	wg.Wait()
	mustPut(t, leader.Cluster, "still-there")
}
