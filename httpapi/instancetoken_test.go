package httpapi_test

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// launchWithToken launches an instance as its node's agent does.
func launchWithToken(a *api, group, id string) (token string, hash []byte) {
	token, hash = fsm.NewInstanceToken(id, [16]byte{1, 2, 3})
	a.cluster.Must(
		fsm.LaunchInstances{Group: group, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Starting, TokenSHA256: hash}}})
	return token, hash
}

// newGuarded is an API with tokens, and a group "cart" whose sessions have data.
func newGuarded(t *testing.T, change ...func(*httpapi.Config)) *api {
	a := newAPI(t, append(change, func(c *httpapi.Config) {
		c.TokenFile, c.Heartbeats = tokenFile(t, goodTokens), &httpapitest.Hearts{}
	})...)
	a.cluster.Group("cart", &fsm.Service{Hosts: []string{"cart.test"}, Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}})
	return a
}

// Every route × what an instance may reach.
func TestAnInstanceMayDoNothingElse(t *testing.T) {
	a := newGuarded(t)
	token, _ := launchWithToken(a, "cart", "01MINE")
	launchWithToken(a, "cart", "01SIBLING")
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Owners: "cart"}})
	mine := strings.NewReplacer("{group}", "cart", "{instance}", "01MINE", "{session}", "s", "{template}", "web", "{policy}", "busy", "{node}", "n1", "{service}", "cart", "{keyspace}", "carts", "{shard}", "0")
	others := strings.NewReplacer("{group}", "web", "{instance}", "01SIBLING", "{session}", "s", "{keyspace}", "orders", "{shard}", "0")
	bodies := map[string]string{
		"protect-instance": `{"for":"1m"}`, "unprotect-instance": "",
		"send-heartbeat": `{"status":"pass"}`, "push-metrics": `{"samples":[{"metric":"queue","value":1}]}`,
		"get-keyspace": "", "get-keyspace-status": "", "list-shards": "", "get-shard": "", "get-shard-map": "",
		"lookup-key": "", "get-instance-shards": "", "release-shards": `{"shards":[]}`,
		"put-session-data": "x", "get-session-data": "", "delete-session-data": "",
	}
	opened := 0
	for _, r := range httpapi.Routes() {
		body, open := bodies[r.ID]
		if r.ID == "lookup-key" {
			r.Path += "?key=x"
		}
		w := a.do(r.Method, mine.Replace(r.Path), body, "Authorization: Bearer "+token)
		switch {
		case r.Access == httpapi.Public:
		case !open:
			problem(t, w, http.StatusForbidden, fsm.Forbidden)
		case w.Code/100 != 2 && !(r.ID == "get-session-data" && w.Code == http.StatusNotFound):
			t.Errorf("%s is closed to its own instance: %s", r.ID, w.Body)
		default:
			opened++
			p := problem(t, a.do(r.Method, others.Replace(r.Path), body, "Authorization: Bearer "+token), http.StatusForbidden, fsm.Forbidden)
			if !strings.Contains(p.Detail, "the token of instance 01MINE is limited to its own heartbeats") {
				t.Errorf("%s says %q", r.ID, p.Detail)
			}
		}
	}
	if opened != len(bodies) {
		t.Errorf("%d routes are open to instances, want %d", opened, len(bodies))
	}
}

func TestAnInstancesTokenEndsWithIt(t *testing.T) {
	a := newGuarded(t)
	token, _ := launchWithToken(a, "cart", "01MINE")
	other, _ := launchWithToken(a, "cart", "01OTHER")
	beat := func(token string) int {
		return a.do("PUT", "/v1/instances/01MINE/health", `{"status":"pass"}`, "Authorization: Bearer "+token).Code
	}
	if got := beat(token); got != 200 {
		t.Fatalf("the right token: %d", got)
	}
	guessed, _ := fsm.NewInstanceToken("01MINE", [16]byte{9})
	unknown, _ := fsm.NewInstanceToken("01NOBODY", [16]byte{1, 2, 3})
	without, _ := fsm.NewInstanceToken(httpapitest.InstanceID(1), [16]byte{1, 2, 3}) // was launched with no token
	for name, token := range map[string]string{
		"guessed": guessed, "of nobody": unknown, "of one that has none": without, "cut": token[:len(token)-1], "longer": token + "A",
		"prefix": "pli_", "no random part": "pli_01MINE_", "another's secret": strings.Replace(other, "01OTHER", "01MINE", 1) + "x",
	} {
		if got := beat(token); got != 401 {
			t.Errorf("%s: %d", name, got)
		}
	}
	a.cluster.Drain("01MINE", fsm.Healthy)
	if got := beat(token); got != 200 {
		t.Errorf("while it drains: %d", got)
	}
	a.cluster.Report("01MINE", fsm.Stopped, "")
	if got := beat(token); got != 401 {
		t.Errorf("after its end: %d", got)
	}
	a.cluster.Must(fsm.ForgetInstances{Instances: []string{"01MINE"}})
	if got := beat(token); got != 401 {
		t.Errorf("after it was forgotten: %d", got)
	}
}

// The first heartbeat may reach a node that has not heard of the launch.
func TestANodeThatIsBehindKnowsAnInstancesToken(t *testing.T) {
	lag := &behind{}
	a := newGuarded(t, func(c *httpapi.Config) {
		lag.Cluster = c.Cluster.(*httpapitest.Cluster)
		lag.catchUp()
		c.Cluster = lag
	})
	lag.catchUp()
	beat := func(id, token string) int {
		return a.do("PUT", "/v1/instances/"+id+"/health", `{"status":"pass"}`, "Authorization: Bearer "+token).Code
	}
	token, _ := launchWithToken(a, "cart", "01NEW")
	if got := beat("01NEW", token); got != 200 {
		t.Errorf("a new instance: %d", got)
	}
	token, _ = launchWithToken(a, "cart", "01NEWER")
	a.cluster.ReadError = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	if got := beat("01NEWER", token); got != 503 {
		t.Errorf("without a leader: %d", got)
	}
}

// Without tokens everybody may do everything, also who sends one.
func TestAnOpenAPITakesAnInstancesToken(t *testing.T) {
	a := newAPI(t)
	for _, path := range []string{"/v1/groups", "/v1/templates/web"} {
		if w := a.do("GET", path, "", "Authorization: Bearer pli_01NOBODY_AAAAAAAAAAAAAAAAAAAAAA"); w.Code != 200 {
			t.Errorf("%s: %s", path, w.Body)
		}
	}
}

// No answer and no event has a token or its hash, whoever asks.
func TestNoAnswerHasAToken(t *testing.T) {
	a := newGuarded(t)
	token, hash := launchWithToken(a, "cart", "01MINE")
	a.do("GET", "/v1/groups", "", "Authorization: Bearer "+token)
	encoded := base64.StdEncoding.EncodeToString(hash)
	path := strings.NewReplacer("{group}", "cart", "{instance}", "01MINE", "{session}", "s", "{template}", "web", "{policy}", "busy", "{node}", "n1", "{service}", "cart", "{keyspace}", "carts")
	for _, r := range httpapi.Routes() {
		if r.ID == "save-snapshot" { // is the state itself, for admins
			continue
		}
		if got := a.do(r.Method, path.Replace(r.Path), "", "Authorization: Bearer "+adminToken).Body.String(); strings.Contains(got, token) || strings.Contains(got, encoded) {
			t.Errorf("%s has the token or its hash: %s", r.ID, got)
		}
	}
	if log := a.log.String(); strings.Contains(log, token) || strings.Contains(log, encoded) {
		t.Errorf("the log has the token or its hash: %s", log)
	}
}
