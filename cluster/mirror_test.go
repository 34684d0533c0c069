package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

func TestNodeWithAHangingDiskFollowsAndCatchesUp(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		runVirtual(t, role, func(t *testing.T) {
			f := running(t, 3, mayFail, func(c *cluster.Config) { c.Timing.DiskStall = 150 * time.Millisecond })
			followers := f.followers()
			faulty := followers[0]
			if role == "leader" { // the entry in which it hangs is replaced later
				faulty = f.leader()
			}
			testHangingDisk(t, f, faulty, followers[1])
		})
	}
}

func testHangingDisk(t *testing.T, f *fleet, faulty, healthy *node) {
	older := faulty.State()
	release := f.stall(faulty)
	mustPut(t, healthy.Cluster, "elsewhere")
	f.until("it has a copy", func() bool { return faulty.State().Templates.Has("elsewhere") })
	if faulty.Ready() == nil {
		t.Error("it is ready")
	}

	// Its Raft misses an election.
	f.eventually("a transfer", func() error {
		if name, _, _ := healthy.Leader(); name == healthy.name {
			return nil
		}
		return healthy.TransferLeadership(within(t), healthy.name)
	})
	f.eventually("its agent's write", func() error {
		_, err := faulty.Propose(within(t), put("here"))
		return err
	})
	if !faulty.State().Templates.Has("here") {
		t.Error("its state lacks its own write")
	}

	writeFromAPI := func() error {
		_, err := faulty.Propose(fsm.WithClient(within(t), fsm.Client{Route: "put-template"}), put("api"))
		return err
	}
	if err := writeFromAPI(); fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(fmt.Sprint(err), "stalled") {
		t.Errorf("a write of the API gives %v", err)
	}
	must(t, faulty.InstallSnapshot(older))
	if !faulty.State().Templates.Has("here") {
		t.Error("an older snapshot has replaced the copy")
	}
	if err := faulty.SnapshotNow(); err == nil {
		t.Error("the copy was saved as a snapshot")
	}

	release()
	f.eventually("a write of the API", writeFromAPI)
	f.eventually("a snapshot", faulty.SnapshotNow)
	if err := faulty.Err(); err != nil {
		t.Errorf("it has ended with %v", err)
	}
	f.allSee("elsewhere", "here", "api")
}
