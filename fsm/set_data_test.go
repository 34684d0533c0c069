package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestWhichDataBlocksTheRestoreOfAMember(t *testing.T) {
	const first, second = "shop-db1", "shop-db2"
	outsider := func(name string) fsm.PutGroup {
		g := fsmtest.MemberGroup(name)
		g.Set = ""
		return fsm.PutGroup{Group: g}
	}
	remove := func(c *fsmtest.Cluster) {
		c.StopVolumeUsers(second)
		c.Must(fsm.DeleteGroup{Group: second}, fsm.RemoveGroup{Group: second})
	}

	// In the state alone, the first group is in no set, and the second does not exist.
	for name, tc := range map[string]struct {
		change    func(c *fsmtest.Cluster, alone *fsm.State)
		isBlocked bool
	}{
		"a member":                       {func(*fsmtest.Cluster, *fsm.State) {}, true},
		"a deleted member":               {func(c *fsmtest.Cluster, _ *fsm.State) { remove(c) }, true},
		"a snapshot from before the set": {func(c *fsmtest.Cluster, alone *fsm.State) { c.Must(restoreCommands(alone, 1)...) }, true},
		"a group that has left":          {func(c *fsmtest.Cluster, _ *fsm.State) { c.Must(outsider(second)) }, false},
		"a deleted member's data in a group outside the set": {func(c *fsmtest.Cluster, _ *fsm.State) {
			remove(c)
			c.Must(fsm.PutGroup{Group: outsider(second).Group, AdoptData: true})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTickingCluster()
			c.RunMemberOnVolumes(fsmtest.MemberTemplate(first), "n1", fsm.CheckPassing)
			c.Must(outsider(first))
			alone := c.State()

			c.Must(fsm.PutGroup{Group: fsmtest.MemberGroup(first)})
			c.RunMemberOnVolumes(fsmtest.MemberTemplate(second), "n2", fsm.CheckFailing)
			tc.change(c, alone)

			if err := c.State().CheckSetsOfRestore(c.State(), []string{first}); (err != nil) != tc.isBlocked {
				t.Errorf("got %v, want a refusal: %t", err, tc.isBlocked)
			}
		})
	}
}

func TestAMemberThatWasJustLaunchedBlocksARestore(t *testing.T) {
	const first, second = "shop-db1", "shop-db2"
	c := newTickingCluster()
	c.RunMemberOnVolumes(fsmtest.MemberTemplate(first), "n1", fsm.CheckPassing)
	c.Must(fsm.PutTemplate{Template: fsmtest.MemberTemplate(second)}, fsm.PutGroup{Group: fsmtest.MemberGroup(second)})
	if err := c.State().CheckSetsOfRestore(c.State(), []string{first}); err != nil {
		t.Errorf("before the launch: %v", err)
	}

	c.Must(fsm.LaunchInstances{Group: second, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "starting", Node: "n2"}}})
	if c.State().CheckSetsOfRestore(c.State(), []string{first}) == nil {
		t.Error("the restore is accepted beside a member that is starting")
	}
}

func TestMembersWaitUntilARestoredMemberIsLoaded(t *testing.T) {
	const first, second = "shop-db1", "shop-db2"
	c := newTickingCluster()
	for _, name := range []string{first, second} {
		c.Must(fsm.PutTemplate{Template: fsmtest.MemberTemplate(name)}, fsm.PutGroup{Group: fsmtest.MemberGroup(name)})
	}
	c.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Loads: []fsm.PlannedLoad{{Group: first, Files: true}}})

	if got := c.State().AwaitedDump(second); got != first {
		t.Errorf("the empty member waits for %q, want %s", got, first)
	}
}
