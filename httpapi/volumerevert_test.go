package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// wipedDisks have lost their directories while isWiped is set.
type wipedDisks struct {
	httpapitest.Disks
	isWiped bool
}

func (d *wipedDisks) Volumes(ctx context.Context) ([]client.NodeVolumes, []string) {
	if d.isWiped {
		return []client.NodeVolumes{{Node: "n2"}}, nil
	}
	return d.Disks.Volumes(ctx)
}

func TestARevertNeedsAPreconditionAndTheDirectory(t *testing.T) {
	const revert = "/v1/groups/db/revert-volumes"
	disks := &wipedDisks{}
	a := newAPI(t, func(c *httpapi.Config) { c.Volumes = disks })
	c := a.cluster
	disks.Cluster = c

	c.Node(fsm.Node{Name: "n2"})
	c.VolumeGroup("db")
	want[any](t, a.do(http.MethodPost, "/v1/groups/db/deploy", `{"template":{"backup":{"dump":["/dump"],"restore":["/load"]}}}`), 200)
	c.RunOnVolumes("db", "db-1", "n2")
	original := a.volume().ID
	c.Must(fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: "db", Replaces: original}}})
	c.RunOnVolumes("db", "db-2", "n2")
	c.Must(fsm.FinishLoad{Group: "db"})

	problem(t, a.do(http.MethodPost, revert, ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodPost, revert, "", `If-Match: "1"`), 412, fsm.StaleRevision)
	disks.isWiped = true
	problem(t, a.do(http.MethodPost, revert, "", anyRevision), 409, fsm.Conflict)
	disks.isWiped = false

	for range 2 { // a repeated request must not undo the first
		after := want[client.List[client.Volume]](t, a.do(http.MethodPost, revert, "", anyRevision, "Idempotency-Key: once"), 202)
		if v := after.Items[0]; v.ID != original || !v.Copies[0].Earlier.Default {
			t.Fatalf("after the revert: %+v", v)
		}
	}

	isReverted := func(e client.Event) bool { return e.Type == "volume.reverted" }
	if !slices.ContainsFunc(c.Changes(), func(set fsm.ChangeSet) bool { return slices.ContainsFunc(httpapi.EventsOf(set), isReverted) }) {
		t.Error("there is no event")
	}
}
