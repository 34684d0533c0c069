package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// behind is a node that learns what others have written only when it proposes
// or asks for a fresh state.
type behind struct {
	*httpapitest.Cluster
	state atomic.Pointer[fsm.State]
}

// State implements httpapi.Cluster.
func (b *behind) State() *fsm.State { return b.state.Load() }

// Propose implements httpapi.Cluster: the accepting node has applied the write
// when it answers.
func (b *behind) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	defer b.catchUp()
	return b.Cluster.Propose(ctx, cmd)
}

// StrongState implements httpapi.Cluster.
func (b *behind) StrongState(ctx context.Context) (*fsm.State, error) {
	if _, err := b.Cluster.StrongState(ctx); err != nil {
		return nil, err
	}
	return b.catchUp(), nil
}

func (b *behind) catchUp() *fsm.State {
	b.state.Store(b.Cluster.State())
	return b.state.Load()
}

// newLagging returns the API of a node, and that of one which is behind it.
func newLagging(t *testing.T, change ...func(*httpapi.Config)) (a, b *api, lag *behind) {
	t.Helper()
	a = newAPI(t)
	lag = &behind{Cluster: a.cluster}
	lag.catchUp()
	b = newAPI(t, append(change, func(c *httpapi.Config) { c.Cluster = lag })...)
	return a, b, lag
}

// TestPatchBehind: the second of two patches keeps what the first has changed,
// also at a node that has not seen the first.
func TestPatchBehind(t *testing.T) {
	a, b, _ := newLagging(t)
	for i := range 20 {
		first := a.do("PATCH", "/v1/groups/web", fmt.Sprintf(`{"maxSize":%d}`, 10+i))
		want[fsm.Group](t, first, 200)
		tag := first.Header().Get("ETag")
		g := want[fsm.Group](t, b.do("PATCH", "/v1/groups/web", fmt.Sprintf(`{"labels":{"round":"%d"}}`, i), "If-Match: "+tag), 200)
		if g.MaxSize != 10+i || g.Labels["round"] != fmt.Sprint(i) {
			t.Fatalf("the second patch has undone the first: %+v", g)
		}
		problem(t, b.do("PATCH", "/v1/groups/web", `{"maxSize":1}`, "If-Match: "+tag), 412, fsm.StaleRevision)
	}
	// What is right for the newer group must not be refused for the older one.
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"maxSize":100}`), 200)
	want[fsm.Group](t, b.do("PATCH", "/v1/groups/web", `{"minSize":50,"desired":50}`), 200)
}

// TestPatchAnsweredElsewhere: a patch that is sent again to a node which is
// behind gets its first answer, although its condition no longer holds.
func TestPatchAnsweredElsewhere(t *testing.T) {
	a, b, _ := newLagging(t)
	tag := a.do("GET", "/v1/groups/web", "").Header().Get("ETag")
	headers := []string{"If-Match: " + tag, "Idempotency-Key: p"}
	first := a.do("PATCH", "/v1/groups/web", `{"maxSize":9}`, headers...)
	want[fsm.Group](t, first, 200)
	for _, node := range []*api{b, a} {
		again := node.do("PATCH", "/v1/groups/web", `{"maxSize":9}`, headers...)
		want[fsm.Group](t, again, 200)
		if got := again.Header().Get("ETag"); got != first.Header().Get("ETag") || again.Header().Get(client.HeaderSuperseded) != "" {
			t.Errorf("ETag %s, want %s; %v", got, first.Header().Get("ETag"), again.Header())
		}
	}
	problem(t, b.do("POST", "/v1/groups/web/scale", `{"desired":4}`, "Idempotency-Key: p"), 422, fsm.KeyReused)
}

// TestKeyOfAnotherRequest: a write whose Idempotency-Key was used for another one
// is refused, at any node, and not answered as if it had been done.
func TestKeyOfAnotherRequest(t *testing.T) {
	other := `{"template":"web","minSize":0,"maxSize":9}`
	for _, first := range []struct{ method, path, body string }{
		{"PATCH", "/v1/groups/web", `{"maxSize":6}`},
		{"PATCH", "/v1/groups/other", `{"maxSize":7}`},
		{"PUT", "/v1/groups/web", other},
	} {
		t.Run(first.method+first.path, func(t *testing.T) {
			a, b, _ := newLagging(t)
			want[fsm.Group](t, a.do("PUT", "/v1/groups/other", other), 201)
			if w := a.do(first.method, first.path, first.body, "Idempotency-Key: k"); w.Code != 200 {
				t.Fatal(w.Code, w.Body)
			}
			before, _ := a.cluster.State().Groups.Get("web")
			for _, node := range []*api{b, a} {
				p := problem(t, node.do("PATCH", "/v1/groups/web", `{"maxSize":7}`, "Idempotency-Key: k"), 422, fsm.KeyReused)
				if !strings.Contains(p.Hint, "own Idempotency-Key") {
					t.Errorf("the hint is %q", p.Hint)
				}
				problem(t, node.do(first.method, first.path, first.body, "Idempotency-Key: k", `If-Match: "1"`), 422, fsm.KeyReused)
				if w := node.do(first.method, first.path, first.body, "Idempotency-Key: k"); w.Code != 200 {
					t.Errorf("the first write, sent again: %d %s", w.Code, w.Body)
				}
			}
			if g, _ := a.cluster.State().Groups.Get("web"); g.Revision != before.Revision {
				t.Errorf("a refused write has changed the group: %+v", g)
			}
		})
	}
}

// TestRetriedWriteKeepsItsRevision: a write that is sent again is answered with
// the revision that it made, so that its client cannot overwrite what others
// have written since.
func TestRetriedWriteKeepsItsRevision(t *testing.T) {
	for _, c := range []struct {
		name, method, path, body, other string
		status                          int
	}{
		{"create a template", "PUT", "/v1/templates/job", jobTemplate, `{"driver":"process","command":"@sample"}`, 201},
		{"create a group", "PUT", "/v1/groups/new", `{"template":"web","minSize":0,"maxSize":1}`, `{"template":"web","minSize":0,"maxSize":2}`, 201},
		{"replace a group", "PUT", "/v1/groups/web", `{"template":"web","minSize":0,"maxSize":6}`, `{"template":"web","minSize":0,"maxSize":7}`, 200},
		{"patch a group", "PATCH", "/v1/groups/web", `{"maxSize":6}`, `{"maxSize":7}`, 200},
		{"patch a template", "PATCH", "/v1/templates/web", `{"pricePerHour":6}`, `{"pricePerHour":7}`, 200},
		{"patch a policy", "PATCH", "/v1/groups/web/policies/busy", `{"threshold":60}`, `{"threshold":65}`, 200},
		{"write session data", "PUT", "/v1/groups/shared/sessions/anna/data", "A", "B", 201},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b, _ := newLagging(t)
			a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "shared", Template: "web", MaxSize: 1, Service: &fsm.Service{
				Hosts: []string{"shared.test"}, Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared},
			}}})
			first := a.do(c.method, c.path, c.body, "Idempotency-Key: k")
			again := b.do(c.method, c.path, c.body, "Idempotency-Key: k")
			if first.Code != c.status || again.Code != c.status || first.Body.String() != again.Body.String() {
				t.Errorf("answered %d %s, then %d %s", first.Code, first.Body, again.Code, again.Body)
			}
			theirs := a.do(c.method, c.path, c.other).Header().Get("ETag")
			again = b.do(c.method, c.path, c.body, "Idempotency-Key: k")
			mine := again.Header().Get("ETag")
			if again.Code != c.status || mine != first.Header().Get("ETag") || mine == theirs || again.Header().Get(client.HeaderSuperseded) != "true" {
				t.Errorf("sent again after another write of ETag %s: %d, %v", theirs, again.Code, again.Header())
			}
			if row := want[struct{ Revision uint64 }](t, again, c.status); fmt.Sprintf("%q", fmt.Sprint(row.Revision)) != mine {
				t.Errorf("the body has revision %d, the ETag is %s", row.Revision, mine)
			}
			problem(t, b.do(c.method, c.path, c.body, "If-Match: "+mine), 412, fsm.StaleRevision)
		})
	}
}

// TestRetriedWriteOfWhatIsGone: what was written is removed before the write is
// sent again. It was applied, so that is no error, and it is not written anew.
func TestRetriedWriteOfWhatIsGone(t *testing.T) {
	a, b, _ := newLagging(t)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/job", jobTemplate, "Idempotency-Key: k"), 201)
	for range 2 {
		if w := a.do("DELETE", "/v1/templates/job", "", "Idempotency-Key: d"); w.Code != 204 {
			t.Fatalf("delete: %d %s", w.Code, w.Body)
		}
	}
	w := b.do("PUT", "/v1/templates/job", jobTemplate, "Idempotency-Key: k")
	if w.Code != 204 || w.Header().Get(client.HeaderSuperseded) != "true" || a.cluster.State().Templates.Has("job") {
		t.Errorf("sent again: %d %v", w.Code, w.Header())
	}
	_, url := live(t, b)
	c := connect(t, url, "")
	_, err := c.PutTemplate(t.Context(), fsm.Template{Name: "job", Driver: "process", Command: "@sample", Labels: map[string]string{"team": "a"}}, client.WithIdempotencyKey("gone"))
	must(t, err)
	a.cluster.Must(fsm.DeleteTemplate{Template: "job"})
	_, err = c.PutTemplate(t.Context(), fsm.Template{Name: "job", Driver: "process", Command: "@sample", Labels: map[string]string{"team": "a"}}, client.WithIdempotencyKey("gone"))
	if client.CodeOf(err) != fsm.NotFound {
		t.Errorf("the client returns a template that is gone: %v", err)
	}
}

// A request that release 0.1.0 has remembered, without its revision, gets a response without an ETag.
func TestRequestOfTheFirstRelease(t *testing.T) {
	c := httpapitest.NewAt("n1", fsm.LevelFirst)
	httpapitest.Web(c)
	_, err := c.Propose(fsm.WithRequestID(t.Context(), "k"), fsm.SetDesired{Group: "web", To: 4})
	must(t, err)
	c.Must(fsm.RaiseLevel{To: fsm.NewestLevel})

	w := newServerOn(t, c).do("POST", "/v1/groups/web/scale", `{"desired":4}`, "Idempotency-Key: k")
	if g := want[fsm.Group](t, w, 200); w.Header().Get("ETag") != "" || g.Revision != 0 {
		t.Errorf("revision %d, %v", g.Revision, w.Header())
	}
}

func TestPutOnlyIfItExists(t *testing.T) {
	a := newAPI(t)
	problem(t, a.do("PUT", "/v1/templates/job", jobTemplate, "If-Match: *"), 412, fsm.StaleRevision)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/job", jobTemplate), 201)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/job", jobTemplate, "If-Match: *"), 200)
}

// TestWritesBehind: nothing is refused because the asked node has not heard yet
// of what was acknowledged elsewhere.
func TestWritesBehind(t *testing.T) {
	const shared = `{"template":"web","minSize":0,"maxSize":3,"service":{"hosts":["new.test"],"stickiness":{"strategy":"shared"}}}`
	id := httpapitest.InstanceID(7)
	for _, c := range []struct {
		name, method, path, body, header string
		status                           int
	}{
		{"a policy", "PUT", "/v1/groups/new/policies/up", `{"metric":"cpu","operator":"greater","threshold":80,"direction":"up","adjustment":1}`, "", 201},
		{"a group that exists", "PUT", "/v1/groups/new", shared, "If-Match: *", 200},
		{"a patch", "PATCH", "/v1/groups/new", `{"maxSize":4}`, "", 200},
		{"a size", "POST", "/v1/groups/new/scale", `{"desired":1}`, "", 200},
		{"a delete", "DELETE", "/v1/groups/new", "", "If-Match: *", 202},
		{"session data", "PUT", "/v1/groups/new/sessions/a/data", "x", "", 201},
		{"session data that exists", "PUT", "/v1/groups/new/sessions/b/data", "x", "If-Match: *", 200},
		{"session data that goes", "DELETE", "/v1/groups/new/sessions/b/data", "", "", 204},
		{"a session's place", "POST", "/v1/groups/new/sessions/a/route", "", "", 200},
		{"samples", "POST", "/v1/groups/new/metrics", `{"samples":[{"metric":"cpu","value":1,"instance":"` + id + `"}]}`, "", 202},
		{"a heartbeat", "PUT", "/v1/instances/" + id + "/health", `{"status":"pass"}`, "", 200},
		{"the end of an instance", "DELETE", "/v1/instances/" + id, "", "", 202},
		{"a drain", "POST", "/v1/nodes/n7/drain", "", "", 200},
		{"a node that goes", "DELETE", "/v1/nodes/n7?force=true", "", "", 204},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b, _ := newLagging(t, func(c *httpapi.Config) { c.Heartbeats = &httpapitest.Hearts{} })
			want[fsm.Group](t, a.do("PUT", "/v1/groups/new", shared), 201)
			want[client.SessionDataInfo](t, a.do("PUT", "/v1/groups/new/sessions/b/data", "x"), 201)
			a.cluster.Node(fsm.Node{Name: "n7"})
			a.cluster.Run("new", id, "n1", "127.0.0.1:20007", fsm.Healthy)
			var headers []string
			if c.header != "" {
				headers = append(headers, c.header)
			}
			if w := b.do(c.method, c.path, c.body, headers...); w.Code != c.status {
				t.Errorf("%d, want %d: %s", w.Code, c.status, w.Body)
			}
		})
	}
}

// TestRefusalNeedsTheCluster: a node that cannot confirm its state does not say
// that something does not exist.
func TestRefusalNeedsTheCluster(t *testing.T) {
	a := newAPI(t)
	a.cluster.ReadError = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	problem(t, a.do("PATCH", "/v1/groups/none", `{}`), 503, fsm.NoLeader)
	problem(t, a.do("POST", "/v1/groups/none/metrics", `{"samples":[{"metric":"cpu","value":1}]}`), 503, fsm.NoLeader)
	problem(t, a.do("POST", "/v1/groups/none/sessions/a/route", ""), 503, fsm.NoLeader)
}

// TestIfMatchOfForeignTags: an ETag that this API did not make matches nothing,
// which is a failed precondition; something else than one ETag is a mistake.
func TestIfMatchOfForeignTags(t *testing.T) {
	a := newAPI(t)
	for tag, status := range map[string]int{
		`"abc"`: 412, `"0"`: 412, `""`: 412, `W/"x"`: 412, `"99999999999999999999"`: 412, `"18446744073709551615"`: 412,
		`abc`: 422, `7`: 422, `"1", "2"`: 422, `"`: 422,
	} {
		code := map[int]fsm.Kind{412: fsm.StaleRevision, 422: fsm.Invalid}[status]
		problem(t, a.do("PUT", "/v1/templates/web", jobTemplate, "If-Match: "+tag), status, code)
		problem(t, a.do("DELETE", "/v1/groups/web", "", "If-Match: "+tag), status, code)
	}
}

// halted is a node that has stopped applying the log: the leader answers for it.
type halted struct {
	*httpapitest.Cluster
	old *fsm.State
}

// State implements httpapi.Cluster.
func (h *halted) State() *fsm.State { return h.old }

// Propose implements httpapi.Cluster.
func (h *halted) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	res, err := h.Cluster.Propose(ctx, cmd)
	return fsm.Result{Index: res.Index, Replayed: true}, err
}

// TestWriteOfHaltedNode: such a node does not say what a write has left, least
// of all that it was removed since.
func TestWriteOfHaltedNode(t *testing.T) {
	a := newAPI(t)
	b := newAPI(t, func(c *httpapi.Config) { c.Cluster = &halted{a.cluster, a.cluster.State()} })
	problem(t, b.do("PUT", "/v1/templates/job", jobTemplate, "Idempotency-Key: k"), 504, fsm.UnknownOutcome)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/job", jobTemplate, "Idempotency-Key: k"), 201)
	problem(t, b.do("POST", "/v1/groups/web/scale", `{"desired":4}`), 504, fsm.UnknownOutcome)
}
