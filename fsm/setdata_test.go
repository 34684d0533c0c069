package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
)

func TestVolumesRememberTheSetOfTheirDeletedGroup(t *testing.T) {
	const member = "shop-db1"
	remove := func(c *fsmtest.Cluster) {
		c.StopVolumeUsers(member)
		c.Must(fsm.DeleteGroup{Group: member}, fsm.RemoveGroup{Group: member})
	}
	outsider := fsmtest.MemberGroup(member)
	outsider.Set = ""

	for name, tc := range map[string]struct {
		change func(c *fsmtest.Cluster, before *fsm.State)
		want   fsm.SetName
	}{
		"deleted": {
			change: func(c *fsmtest.Cluster, _ *fsm.State) { remove(c) },
			want:   fsm.SetName{Project: "shop", Name: "db"},
		},
		"dropped by the restore of a snapshot": {
			change: func(c *fsmtest.Cluster, before *fsm.State) { c.Must(restoreCommands(before, 1)...) },
			want:   fsm.SetName{Project: "shop", Name: "db"},
		},
		"created again outside the set, and deleted": {
			change: func(c *fsmtest.Cluster, _ *fsm.State) {
				remove(c)
				c.Must(fsm.PutGroup{Group: outsider})
				remove(c)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTickingCluster()
			before := c.State()
			c.RunMemberOnVolumes(fsmtest.MemberTemplate(member), "n1", fsm.CheckPassing)

			tc.change(c, before)
			if s := c.State(); s.Groups.Has(member) || !s.VolumeSets.Has(member) {
				t.Fatal("want volumes without their group")
			}
			if got := c.State().SetOf(member); got != tc.want {
				t.Errorf("got %+v, want %+v", got, tc.want)
			}
		})
	}
}
