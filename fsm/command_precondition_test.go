package fsm_test

import (
	"context"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func webAt(level int) (*fsmtest.Cluster, *fsm.Group) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "01"}, fsm.RaiseLevel{To: level})
	c.Template()
	return c, c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 5}}).Value.(*fsm.Group)
}

func TestPreconditionIsCheckedInApply(t *testing.T) {
	c, g := webAt(fsm.NewestLevel)
	scale := func(request string, revision uint64, to int) (fsm.Result, error) {
		p := fsm.Precondition{Table: fsm.TableGroups, Key: "web", Revision: revision}
		return c.Propose(fsm.WithRequestID(context.Background(), request), p.Guard(fsm.SetDesired{Group: "web", To: to}))
	}

	c.Must(fsm.RetryGroup{Group: "web"}) // changes only the status
	for _, step := range []struct {
		name, request string
		revision      uint64
		to, desired   int
		refusal       fsm.Kind
		replayed      bool
	}{
		{name: "the same settings", request: "a", revision: g.Revision, to: 2, desired: 2},
		{name: "a retry", request: "a", revision: g.Revision, to: 2, desired: 2, replayed: true},
		{name: "a stale revision", request: "b", revision: g.Revision, to: 3, desired: 2, refusal: fsm.StaleRevision},
		{name: "must not exist", request: "b", revision: 0, to: 3, desired: 2, refusal: fsm.Conflict},
		{name: "corrected, with the same key", request: "b", revision: fsm.AnyRevision, to: 3, desired: 3},
	} {
		res, err := scale(step.request, step.revision, step.to)
		now, _ := c.State().Groups.Get("web")
		if fsm.KindOf(err) != step.refusal || res.Replayed != step.replayed || now.Desired != step.desired {
			t.Errorf("%s: %v, replayed %t, desired %d", step.name, err, res.Replayed, now.Desired)
		}
	}

	if r, _ := c.State().Requests.Get("a"); r.Command != "SetDesired" {
		t.Errorf("the request is remembered as %s", r.Command)
	}
}

func TestEndedSuspensionDoesNotExist(t *testing.T) {
	c, _ := webAt(fsm.NewestLevel)
	absent := fsm.Precondition{Table: fsm.TableSuspensions, Key: "web/"}

	c.Must(fsm.SuspendScaling{Group: "web", Reason: "test"})
	if absent.Check(c.State(), c.State().Time()) == nil {
		t.Error("a suspension in force counts as absent")
	}
	c.Must(fsm.ResumeScaling{Group: "web"})
	if err := absent.Check(c.State(), c.State().Time()); err != nil {
		t.Error(err)
	}
}

func TestPreconditionNeedsItsLevelAndFormat(t *testing.T) {
	c, g := webAt(fsm.LevelOperations)
	cmd := fsm.Precondition{Table: fsm.TableGroups, Key: "web", Revision: g.Revision}.Guard(fsm.RetryGroup{Group: "web"})
	if err := c.State().CheckLevel(cmd); fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("the gate of level 11: %v", err)
	}

	guarded, err := fsm.Seal(cmd, "test", "")
	if err != nil {
		t.Fatal(err)
	}
	e := fsm.Entry{Time: start, Commands: []fsm.Envelope{{Name: "RetryGroup", Body: []byte("{}"), Client: fsm.Client{Route: "retry-group"}}, guarded}}
	raw := e.Encode()
	back, err := fsm.DecodeEntry(raw)
	if err != nil || !reflect.DeepEqual(back.Commands, e.Commands) || raw[2] != 4 {
		t.Errorf("format %d, %+v, %v", raw[2], back, err)
	}
}
