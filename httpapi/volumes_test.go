package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const (
	dataVolume  = "/v1/groups/db/volumes/data"
	anyRevision = "If-Match: *"
)

// newVolumeAPI has the nodes n1 to n3, and group db with a healthy instance on the volume data of n2.
func newVolumeAPI(t *testing.T) (*api, *httpapitest.Disks) {
	disks := &httpapitest.Disks{}
	a := newAPI(t, func(c *httpapi.Config) { c.Volumes = disks })
	disks.Cluster = a.cluster

	a.cluster.Node(fsm.Node{Name: "n2"})
	a.cluster.Node(fsm.Node{Name: "n3"})
	a.cluster.VolumeGroup("db")
	a.cluster.RunOnVolumes("db", "db-1", "n2")
	return a, disks
}

func (a *api) volume() client.Volume {
	return want[client.Volume](a.t, a.do(http.MethodGet, dataVolume, ""), 200)
}

func TestGivingUpDataNeedsAPrecondition(t *testing.T) {
	a, _ := newVolumeAPI(t)
	a.cluster.ReportVolumes("db", "gone")
	before := a.volume()

	for _, r := range []struct{ method, path, body string }{
		{http.MethodDelete, dataVolume, ""}, {http.MethodPost, dataVolume + "/abandon", ""}, {http.MethodPost, dataVolume + "/adopt", `{"node":"n2"}`},
	} {
		problem(t, a.do(r.method, r.path, r.body), 422, fsm.Invalid)
		problem(t, a.do(r.method, r.path, r.body, `If-Match: "1"`), 412, fsm.StaleRevision)
	}
	problem(t, a.do(http.MethodDelete, dataVolume+"?copy=", "", anyRevision), 422, fsm.Invalid)

	if after := a.volume(); after.Revision != before.Revision {
		t.Errorf("the volume has changed: %+v", after)
	}
}

func TestAdoptWeighsAllCopies(t *testing.T) {
	const other = "00000000000000aa"
	type copies = []client.VolumeDirectory // one without an ID has the volume's
	active := client.VolumeDirectory{Node: "n3", Generation: 1, State: "active"}
	earlier, later := time.Unix(1, 0), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC) // than all that the state knows

	for name, c := range map[string]struct {
		copies copies
		down   string
		doubt  string
	}{
		"a swapped disk":     {copies: copies{active}},
		"an unknown volume":  {copies: copies{{Node: "n3", ID: other, Generation: 1, State: "active"}}},
		"beside an old copy": {copies: copies{active, {Node: "n3", ID: other, Generation: 1, State: "retired"}}},
		"a newer copy":       {copies: copies{active, {Node: "n1", Generation: 5, State: "active"}}, doubt: "node n1 has a newer copy"},
		"a forgotten move":   {copies: copies{active, {Node: "n1", Generation: 5, State: "retired"}}, doubt: "node n1 has a newer copy"},
		"an unfinished move": {copies: copies{active, {Node: "n1", Generation: 5, State: "incoming"}}},
		"an emptied copy":    {copies: copies{{Node: "n3", Generation: 1, State: "active", Emptied: true}}, doubt: "it was emptied"},
		"a cloned disk":      {copies: copies{active, {Node: "n1", Generation: 1, State: "active"}}, doubt: "node n1 has another active copy"},
		"a held copy":        {copies: copies{{Node: "n3", Generation: 1, State: "held"}}, doubt: "cloned or reverted"},
		"beside a held copy": {copies: copies{active, {Node: "n1", Generation: 1, State: "held"}}, doubt: "node n1 has another active copy"},
		"other data":         {copies: copies{active, {Node: "n1", ID: other, Generation: 1, State: "active"}}, doubt: "node n1 has another active copy"},
		"a partial copy":     {copies: copies{{Node: "n3", Generation: 5, State: "incoming"}}, doubt: "has never been used"},
		"a forgotten adoption": {
			copies: copies{{Node: "n3", Generation: 5, State: "active"}, {Node: "n1", Generation: 1, State: "retired", AdoptedAt: later}},
			doubt:  "the copy on node n1 was adopted later",
		},
		"the last adoption": {copies: copies{
			{Node: "n3", Generation: 5, State: "active", AdoptedAt: later.Add(time.Hour)}, {Node: "n1", Generation: 1, State: "retired", AdoptedAt: later},
		}},
		"an earlier adoption": {copies: copies{{Node: "n3", Generation: 5, State: "active"}, {Node: "n1", Generation: 1, State: "retired", AdoptedAt: earlier}}},
		"a silent node":       {copies: copies{active}, down: "n1", doubt: "did not respond (n1)"},
	} {
		t.Run(name, func(t *testing.T) {
			a, disks := newVolumeAPI(t)
			a.cluster.StopVolumeUsers("db")
			a.cluster.ReportVolumes("db", "gone")
			if c.down != "" {
				a.cluster.Must(fsm.NodeDown{Node: c.down, Incarnation: 1, Term: fsmtest.Term})
			}
			for _, dir := range c.copies {
				dir.Group, dir.Name = "db", "data"
				if dir.ID == "" {
					dir.ID = a.volume().ID
				}
				disks.Add(dir)
			}

			body := `{"node":"n3"}`
			if c.doubt != "" {
				p := want[client.Problem](t, a.do(http.MethodPost, dataVolume+"/adopt", body, anyRevision), 409)
				if !strings.Contains(p.Detail, c.doubt) {
					t.Errorf("refused with %q, want %q", p.Detail, c.doubt)
				}
				body = `{"node":"n3","force":true}`
			}

			for range 2 { // a retry gets the same response
				v := want[client.Volume](t, a.do(http.MethodPost, dataVolume+"/adopt", body, anyRevision, "Idempotency-Key: once"), 200)
				if v.Node != "n3" || v.State != client.VolumeReady {
					t.Errorf("adopted: %+v", v)
				}
			}
		})
	}
}

// restartingDisks have a node that ignores adoptions, and reports the volume as held again.
type restartingDisks struct{ httpapitest.Disks }

func (d *restartingDisks) Volumes(ctx context.Context) ([]client.NodeVolumes, []string) {
	if _, v, _ := d.Cluster.State().LookupVolume("db", "data"); v.State == fsm.VolumeReady {
		d.Cluster.ReportVolumes("db", client.ReasonOldDisk)
	}
	return d.Disks.Volumes(ctx)
}

func TestAnIgnoredAdoptionFails(t *testing.T) {
	disks := &restartingDisks{}
	a := newAPI(t, func(c *httpapi.Config) { c.Volumes = disks })
	disks.Cluster = a.cluster

	a.cluster.Node(fsm.Node{Name: "n2"})
	a.cluster.VolumeGroup("db")
	a.cluster.RunOnVolumes("db", "db-1", "n2")
	disks.Add(client.VolumeDirectory{Group: "db", Name: "data", ID: a.volume().ID, Node: "n2", Generation: 1, State: "held"})

	for range 2 { // a retry gets the same response
		p := want[client.Problem](t, a.do(http.MethodPost, dataVolume+"/adopt", `{"node":"n2","force":true}`, anyRevision, "Idempotency-Key: once"), 409)
		if !strings.Contains(p.Detail, "missing again") {
			t.Errorf("refused with %q", p.Detail)
		}
	}
}

// slowDisks report every directory as held until a time.
type slowDisks struct {
	httpapitest.Disks
	until time.Time
}

func (d *slowDisks) Volumes(ctx context.Context) ([]client.NodeVolumes, []string) {
	found, silent := d.Disks.Volumes(ctx)
	if time.Now().After(d.until) {
		return found, silent
	}

	for _, n := range found {
		for k := range n.Directories {
			n.Directories[k].State = "held"
		}
	}
	return found, silent
}

func TestAnUnconfirmedAdoptionCanBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := &slowDisks{until: time.Now().Add(patience * 3 / 2)} // during the second request
		a := newAPI(t, func(c *httpapi.Config) { c.Volumes = disks })
		disks.Cluster = a.cluster

		a.cluster.Node(fsm.Node{Name: "n2"})
		a.cluster.VolumeGroup("db")
		a.cluster.RunOnVolumes("db", "db-1", "n2")
		a.cluster.ReportVolumes("db", client.ReasonOldDisk)
		disks.Add(client.VolumeDirectory{Group: "db", Name: "data", ID: a.volume().ID, Node: "n2", Generation: 1, State: "held"})

		const body = `{"node":"n2","force":true}`
		problem(t, a.do(http.MethodPost, dataVolume+"/adopt", body, anyRevision, "Idempotency-Key: once"), 503, fsm.Unavailable)
		adopted := a.volume()

		v := want[client.Volume](t, a.do(http.MethodPost, dataVolume+"/adopt", body, anyRevision, "Idempotency-Key: once"), 200)
		if v.State != client.VolumeReady || v.Revision != adopted.Revision {
			t.Errorf("the retry has left %+v, want revision %d", v, adopted.Revision)
		}
	})
}

func TestInstanceOnADownNodeIsNotHealthy(t *testing.T) {
	a, _ := newVolumeAPI(t)
	a.cluster.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term})

	st := want[client.GroupStatus](t, a.do(http.MethodGet, "/v1/groups/db/status", ""), 200)
	if st.Healthy != 0 || st.OnDownNodes != 1 || st.Converged || st.Instances[0].Health != fsm.Unknown {
		t.Errorf("group status: %+v", st)
	}

	counts := client.GroupCounts{Current: 1, Running: 1, OnDownNodes: 1}
	if g := want[client.List[client.GroupItem]](t, a.do(http.MethodGet, "/v1/groups", ""), 200).Items[0]; g.Status != counts {
		t.Errorf("group list: %+v", g)
	}
	if g := want[client.Status](t, a.do(http.MethodGet, "/v1/status", ""), 200).Groups[0]; g.GroupCounts != counts {
		t.Errorf("status: %+v", g)
	}

	for _, path := range []string{"/v1/instances?node=n2&", "/v1/instances?group=db&", "/v1/groups/db/instances?"} {
		if l := want[client.List[fsm.Instance]](t, a.do(http.MethodGet, path+"health=healthy", ""), 200); len(l.Items) > 0 {
			t.Errorf("%s: %+v", path, l.Items)
		}
	}
	tag := a.do(http.MethodGet, "/v1/instances/db-1", "").Header().Get("ETag")
	if again := a.do(http.MethodGet, "/v1/instances/db-1", "", "If-None-Match", tag); tag == "" || again.Code != http.StatusOK {
		t.Errorf("a read with the ETag %q got %d", tag, again.Code)
	}
	if i := want[fsm.Instance](t, a.do(http.MethodGet, "/v1/instances/db-1", ""), 200); i.HealthReason != client.HealthNodeDown {
		t.Errorf("instance: %+v", i)
	}

	metrics := a.do(http.MethodGet, "/metrics", "").Body.String()
	for _, line := range []string{
		`paceline_group_healthy{group="db"} 0`, `paceline_group_on_down_nodes{group="db"} 1`, `paceline_volume_info{group="db",node="n2",state="node_down",volume="data"} 1`,
	} {
		if !strings.Contains(metrics, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}

	u := want[client.StateUpdate](t, a.do(http.MethodGet, "/v1/state", ""), 200)
	if len(u.Volumes) != 1 || u.Volumes[0].State != client.VolumeNodeDown || u.Volumes[0].Bytes != nil {
		t.Errorf("state: %+v", u.Volumes)
	}
}

func TestVolumeEvents(t *testing.T) {
	a, _ := newVolumeAPI(t)
	c := a.cluster
	c.Must(fsm.MoveVolumes{Group: "db", To: "n3"})
	c.FinishMove("db")
	c.ReportVolumes("db", "gone")
	old := a.volume().Copies[0]
	c.Must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: old.Node, ID: old.ID, Generation: old.Generation})
	c.ReportVolumes("db", "gone")
	c.Must(fsm.AbandonVolume{Group: "db", Volume: "data"})
	want[any](t, a.do(http.MethodPost, "/v1/groups/db/deploy?changeVolumes=true", `{"template":{"volumes":null}}`), 200)
	want[any](t, a.do(http.MethodDelete, dataVolume, "", anyRevision), 202)
	c.Must(fsm.ReportVolumes{Node: old.Node, NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: "db", ID: old.ID, Generation: old.Generation, Deleted: true}}})

	var got []string
	for _, set := range c.Changes() {
		for _, e := range httpapi.EventsOf(set) {
			if strings.Contains(e.Type, "volume") {
				got = append(got, strings.TrimPrefix(e.Type, "volume."))
			}
		}
	}
	if all := strings.Fields("created ready move_started moved missing adopted missing abandoned detached deleted copy_deleted"); !slices.Equal(got, all) {
		t.Errorf("events %q, want %q", got, all)
	}
}

func TestUnconfirmedNodeCallsNoDirectoryUnknown(t *testing.T) {
	a, disks := newVolumeAPI(t)
	disks.Add(client.VolumeDirectory{Group: "new", Name: "data", Node: "n3"})
	want[any](t, a.do(http.MethodGet, "/v1/groups/new/volumes/data", ""), 200)

	a.cluster.Unconfirmed.Store(true)
	problem(t, a.do(http.MethodGet, "/v1/groups/new/volumes/data", ""), 503, fsm.Unavailable)
	if l := want[client.List[client.Volume]](t, a.do(http.MethodGet, "/v1/volumes", ""), 200); len(l.Items) != 1 {
		t.Errorf("listed: %+v", l.Items)
	}
}

func TestConfirmedBackupProtectsAVolume(t *testing.T) {
	a, _ := newVolumeAPI(t)
	v := a.volume()
	if v.Backup.State != client.BackupUnprotected {
		t.Errorf("before a backup: %+v", v.Backup)
	}

	const state, savedAt = `paceline_volume_backup_info{group="db",state=%q,volume="data"} 1`, `paceline_volume_last_backup_timestamp_seconds{group="db",volume="data"} `
	metrics := a.do(http.MethodGet, "/metrics", "").Body.String()
	if !strings.Contains(metrics, fmt.Sprintf(state, client.BackupUnprotected)) || strings.Contains(metrics, savedAt) {
		t.Errorf("the metrics before a backup:\n%s", metrics)
	}

	problem(t, a.do(http.MethodPost, "/v1/backup/confirm", `{"volumeIds":["`+v.ID+`"]}`), 422, fsm.Invalid)
	a.do(http.MethodPost, "/v1/backup/confirm", `{"volumeIds":["`+v.ID+`"],"createdAt":"2200-01-01T00:00:00Z"}`)

	b := a.volume().Backup
	status := want[client.Status](t, a.do(http.MethodGet, "/v1/status", ""), 200)
	if b.State != client.BackupSaved || len(status.Volumes) != 1 || status.Volumes[0].Backup != b {
		t.Errorf("the volume has %+v, and the status %+v", b, status.Volumes)
	}

	metrics = a.do(http.MethodGet, "/metrics", "").Body.String()
	for _, line := range []string{fmt.Sprintf(state, client.BackupSaved), fmt.Sprint(savedAt, float64(b.SavedAt.Unix()))} {
		if !strings.Contains(metrics, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
}
