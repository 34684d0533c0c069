package httpapi_test

import (
	"crypto/ed25519"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
)

// itemBodies returns the requests of a plan or an apply that write a resource, and that delete it.
func itemBodies(kind, name string, fields []byte) map[string]string {
	return map[string]string{
		http.MethodPut:    fmt.Sprintf(`{"items":[{"kind":%q,"name":%q,"fields":%s}]}`, kind, name, fields),
		http.MethodDelete: fmt.Sprintf(`{"items":[],"delete":[{"kind":%q,"name":%q}]}`, kind, name),
	}
}

// Every kind × every role and scope, through plan, apply and the kind's own routes.
func TestKindAccess(t *testing.T) {
	a := newClosed(t)
	type caller struct {
		role    httpapi.Access
		pattern string
	}
	tokens := map[caller]string{{role: httpapi.Admin}: asAdmin}
	for _, role := range []httpapi.Access{httpapi.Viewer, httpapi.Operator, httpapi.Deployer} {
		for pattern, groups := range map[string]string{"": `[]`, "*": `["*"]`, "shop-*": `["shop-*"]`} {
			tokens[caller{role, pattern}] = a.makeToken(fmt.Sprintf(`{"name":"t%d","role":%q,"groups":%s,"data":["*:rw"]}`, len(tokens), role, groups))
		}
	}

	for _, s := range kindtest.Samples() {
		if s.Kind.Level == 0 { // files do not describe it
			continue
		}
		writer := httpapi.Access(s.Writer)
		own := map[string]kindtest.Request{http.MethodPut: s.Create[len(s.Create)-1], http.MethodDelete: {Method: http.MethodDelete, Path: s.Path()}}

		for who, token := range tokens {
			mayWrite := rank[who.role] >= rank[writer] && who.pattern != "shop-*"
			mayPlan := mayWrite || (writer != httpapi.Admin && rank[who.role] >= rank[httpapi.Operator] && who.pattern != "shop-*")

			for method, body := range itemBodies(s.Kind.Name, s.Name, s.Fields) {
				expect := func(isAllowed bool, method, path, body string) {
					if w := a.do(method, path, body, token); (w.Code != http.StatusForbidden) != isAllowed {
						t.Errorf("%+v: %s %s %s: %d %s", who, method, path, body, w.Code, w.Body)
					}
				}

				expect(mayPlan, http.MethodPost, "/v1/plan", body)
				expect(mayWrite, http.MethodPost, "/v1/apply", body)
				if s.Kind.Prunable || method == http.MethodPut {
					r := own[method]
					expect(mayWrite, r.Method, r.Path, string(r.Body))
				}
			}
		}
	}
}

var copiedArtifact = fsm.DigestPrefix + strings.Repeat("a", 64)

// newWithCopy returns an API with the copy test-db of another team's group, and a token whose pattern matches it.
func newWithCopy(t *testing.T) (a *api, scoped string) {
	cluster := httpapitest.New("n1")
	a = newAPI(t, func(c *httpapi.Config) {
		c.Cluster, c.Status, c.TokenFile = cluster, cluster.Status, tokenFile(t, goodTokens)
	})
	a.cluster = cluster

	cluster.Node(fsm.Node{Name: "spare", ArtifactPlatform: "linux/amd64"})
	cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})
	cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans are signed with it
	cluster.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: copiedArtifact, Size: 1, MorePrograms: true}, Sent: true})
	cluster.Must(fsm.CreateCopy{
		Load: fsm.PlannedLoad{Group: "test-db", Files: true}, Attempt: "a", Backup: "b", Node: "spare", Unisolated: true, Group: fsm.Group{Name: "db"},
		Template: fsm.Template{
			Driver: "process", Command: "/db", Artifact: copiedArtifact,
			Volumes: []fsm.VolumeMount{{Name: "data"}}, Environment: map[string]string{"KEY": "confidential"},
		},
	})
	cluster.ReportVolumes("test-db", "")
	cluster.Must(fsm.FinishLoad{Group: "test-db"})
	cluster.Must(fsm.LaunchInstances{Group: "test-db", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: httpapitest.InstanceID(1), Node: "spare"}}})
	return a, a.makeToken(`{"name":"tests","role":"deployer","groups":["test-*"],"data":["test-*:rw"]}`)
}

func TestAPatternDoesNotReachACopy(t *testing.T) {
	a, scoped := newWithCopy(t)
	refuse := func(method, path, body string) {
		t.Helper()
		if w := a.do(method, path, body, scoped); w.Code != http.StatusForbidden {
			t.Errorf("%s %s %s: %d %s", method, path, body, w.Code, w.Body)
		}
	}

	names := strings.NewReplacer("{group}", "test-db", "{service}", "test-db", "{template}", "test-db", "{instance}", httpapitest.InstanceID(1))
	for _, r := range httpapi.Routes() {
		if path := names.Replace(r.Path); path != r.Path && rank[r.Access] >= rank[httpapi.Operator] {
			refuse(r.Method, none.Replace(path), "")
		}
	}
	refuse("POST", "/v1/groups/test-db/backtest", "")
	refuse("POST", "/v1/groups/test-db/advice", "")
	refuse("GET", "/v1/groups/test-db/cost", "")
	refuse("POST", "/v1/keyspaces/test-keys/jobs", `{"map":{"group":"test-db","path":"/map"},"reduce":"sum"}`)

	for kind, name := range map[string]string{"group": "test-db", "template": "test-db", "policy": "test-db/idle", "cron": "test-db/sweep"} {
		for _, body := range itemBodies(kind, name, []byte(`{"template":"test-db","maxSize":0}`)) {
			refuse("POST", "/v1/plan", body)
			refuse("POST", "/v1/apply", body)
		}
	}

	borrower := fmt.Sprintf(`{"driver":"process","command":"/spy","artifact":%q}`, copiedArtifact)
	refuse("PUT", "/v1/templates/test-spy", borrower)
	refuse("POST", "/v1/apply", itemBodies("template", "test-spy", []byte(borrower))[http.MethodPut])

	for token, isShown := range map[string]bool{scoped: false, asAdmin: true} {
		if w := a.do("GET", "/v1/templates/test-db", "", token); strings.Contains(w.Body.String(), "confidential") != isShown {
			t.Errorf("the value should be shown: %t; got %s", isShown, w.Body)
		}
	}
	problem(t, a.do("DELETE", "/v1/keyspaces/test-db", "", scoped), http.StatusNotFound, fsm.NotFound)
}

func TestAPlanSaysThatTheVolumesOfACopyAreDeleted(t *testing.T) {
	a, _ := newWithCopy(t)
	plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", itemBodies("group", "test-db", nil)[http.MethodDelete], asAdmin), http.StatusOK)

	said := strings.Join(plan.Items[0].Consequences, "; ")
	if !strings.Contains(said, "volume test-db/data is DELETED") || strings.Contains(said, "kept") {
		t.Errorf("the plan says: %s", said)
	}
}
