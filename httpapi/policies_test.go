package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// frozen is a node whose own state stays old even after it has proposed.
type frozen struct{ *behind }

// Propose implements httpapi.Cluster.
func (f frozen) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return f.Cluster.Propose(ctx, cmd)
}

// TestUnchangedPutOfOverlappingPolicy: step policies that overlap were valid at the first
// level. They can be put again unchanged, also through a node that is behind.
func TestUnchangedPutOfOverlappingPolicy(t *testing.T) {
	const path = "/v1/groups/web/policies/shrink"
	body := func(threshold int) string {
		return fmt.Sprintf(`{"metric":"cpu","operator":"less","threshold":%d,"direction":"down","adjustment":1}`, threshold)
	}

	cluster := httpapitest.NewAt("n1", fsm.LevelFirst)
	cluster.Template()
	cluster.Group("web", nil)
	put := func(name, body string) {
		p := fsm.Policy{Group: "web", Name: name}
		must(t, json.Unmarshal([]byte(body), &p))
		cluster.Must(fsm.PutPolicy{Policy: p, UsualCooldown: true})
	}
	put("grow", `{"metric":"cpu","operator":"greater","threshold":50,"direction":"up","adjustment":1}`)
	put("shrink", body(60))
	cluster.Must(fsm.RaiseLevel{To: fsm.NewestLevel})

	lag := &behind{Cluster: cluster}
	empty, upgraded := httpapitest.New("n1").State(), lag.catchUp()
	a := newAPI(t, func(c *httpapi.Config) { c.Cluster = frozen{lag} })
	stored, _ := upgraded.Policies.Get("web/shrink")
	etag := fmt.Sprintf(`"%d"`, stored.Revision)

	for _, tc := range []struct {
		name, path string
		threshold  int
		headers    []string
		status     int
	}{
		{"unchanged", path, 60, nil, http.StatusOK},
		{"its revision", path, 60, []string{"If-Match: " + etag}, http.StatusOK},
		{"another revision", path, 60, []string{`If-Match: "9999"`}, http.StatusPreconditionFailed},
		{"create only", path, 60, []string{"If-None-Match: *"}, http.StatusPreconditionFailed},
		{"changed", path, 61, nil, http.StatusUnprocessableEntity},
		{"another name", path + "2", 60, nil, http.StatusUnprocessableEntity},
	} {
		lag.state.Store(empty)
		w := a.do("PUT", tc.path, body(tc.threshold), tc.headers...)
		if w.Code != tc.status {
			t.Errorf("%s: status %d, want %d: %s", tc.name, w.Code, tc.status, w.Body)
		}
		if got := w.Header().Get("ETag"); tc.status == http.StatusOK && got != etag {
			t.Errorf("%s: ETag %s, want %s", tc.name, got, etag)
		}
	}

	// What this node remembers is no longer stored.
	cluster.Must(fsm.DeletePolicy{Group: "web", Policy: "shrink"})
	lag.state.Store(upgraded)
	problem(t, a.do("PUT", path, body(60)), http.StatusUnprocessableEntity, fsm.Invalid)
}
