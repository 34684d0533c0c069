package httpapi_test

import (
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
)

const (
	viewerToken   = "viewer-token-00001"
	operatorToken = "operator-token-001"
	deployerToken = "deployer-token-001"
	adminToken    = "admin-token-000001"
)

func tokenFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

const goodTokens = "# who may what\nviewer:" + viewerToken + "\noperator: " + operatorToken + "\ndeployer:" + deployerToken + "\nadmin:" + adminToken + "\n"

// access is who may use which route, written down a second time on purpose: a
// route that is new or has another level must be changed here as well.
var access = map[string]httpapi.Access{
	"index": httpapi.Public, "livez": httpapi.Public, "readyz": httpapi.Public, "openapi": httpapi.Public,
	"metrics":   httpapi.Viewer,
	"get-state": httpapi.Viewer, "whoami": httpapi.Viewer,
	"list-templates": httpapi.Viewer, "get-template": httpapi.Viewer, "put-template": httpapi.Deployer, "patch-template": httpapi.Deployer, "delete-template": httpapi.Deployer,
	"plan": httpapi.Operator, "apply": httpapi.Operator, "export": httpapi.Viewer,
	"list-groups": httpapi.Viewer, "get-group": httpapi.Viewer, "get-group-status": httpapi.Viewer,
	"get-why": httpapi.Viewer, "list-suspensions": httpapi.Viewer, "suspend-autoscaler": httpapi.Operator, "resume-autoscaler": httpapi.Operator,
	"suspend-scaling": httpapi.Operator, "resume-scaling": httpapi.Operator, "suspend-policy": httpapi.Operator, "resume-policy": httpapi.Operator,
	"put-group": httpapi.Deployer, "patch-group": httpapi.Deployer, "delete-group": httpapi.Deployer, "scale-group": httpapi.Operator, "retry-group": httpapi.Operator,
	"get-maintenance": httpapi.Viewer, "start-maintenance": httpapi.Operator, "end-maintenance": httpapi.Operator,
	"list-all-rollouts": httpapi.Viewer, "list-rollouts": httpapi.Viewer, "get-rollout": httpapi.Viewer,
	"get-group-image": httpapi.Viewer,
	"deploy-group":    httpapi.Deployer,
	"plan-deploy":     httpapi.Deployer,
	"rollback-group":  httpapi.Operator, "restart-group": httpapi.Operator, "pause-group": httpapi.Operator, "promote-group": httpapi.Operator, "resume-group": httpapi.Operator,
	"list-template-versions": httpapi.Viewer, "get-template-version": httpapi.Viewer, "diff-template-versions": httpapi.Viewer,
	"open-console": httpapi.Deployer, "open-group-console": httpapi.Deployer,
	"list-runs": httpapi.Viewer, "get-run": httpapi.Viewer, "stop-run": httpapi.Operator, "start-run": httpapi.Deployer, "retry-run": httpapi.Deployer, "accept-run": httpapi.Deployer,
	"list-policies": httpapi.Viewer, "get-policy": httpapi.Viewer, "put-policy": httpapi.Operator, "patch-policy": httpapi.Operator, "delete-policy": httpapi.Operator,
	"list-decisions": httpapi.Viewer, "list-activities": httpapi.Viewer, "push-metrics": httpapi.Operator,
	"list-instances": httpapi.Viewer, "list-group-instances": httpapi.Viewer, "get-instance": httpapi.Viewer,
	"launch-instance": httpapi.Operator, "launch-standalone-instance": httpapi.Deployer, "protect-instance": httpapi.Operator, "unprotect-instance": httpapi.Operator,
	"stop-instance": httpapi.Operator, "send-heartbeat": httpapi.Operator, "get-instance-logs": httpapi.Operator,
	"get-instance-output": httpapi.Operator,
	"list-access-log":     httpapi.Operator,
	"preview-drain":       httpapi.Operator, "list-instance-checks": httpapi.Viewer,
	"list-node-usage": httpapi.Viewer, "list-instance-usage": httpapi.Viewer, "list-keyspace-usage": httpapi.Viewer,
	"list-nodes": httpapi.Viewer, "get-node": httpapi.Viewer, "drain-node": httpapi.Operator, "undrain-node": httpapi.Operator,
	"get-node-metrics": httpapi.Viewer, "list-interpreters": httpapi.Viewer, "acknowledge-loss": httpapi.Admin,
	"list-set-aside": httpapi.Admin, "diff-set-aside": httpapi.Admin, "acknowledge-set-aside": httpapi.Admin, "delete-set-aside": httpapi.Admin,
	"get-drain-status": httpapi.Operator, "leave-node": httpapi.Admin, "remove-node": httpapi.Admin,
	"get-decision": httpapi.Viewer, "export-history": httpapi.Viewer, "import-history": httpapi.Operator,
	"list-audit": httpapi.Admin, "verify-audit": httpapi.Admin,
	"list-invitations": httpapi.Viewer, "create-invitation": httpapi.Admin, "delete-invitation": httpapi.Admin,
	"save-backup": httpapi.Admin, "confirm-backup": httpapi.Admin, "restore-backup": httpapi.Admin, "drill-backup": httpapi.Admin, "skip-dump": httpapi.Admin, "export-keys": httpapi.Viewer, "import-keys": httpapi.Viewer,
	"get-status": httpapi.Viewer, "get-cluster": httpapi.Viewer, "name-cluster": httpapi.Admin, "transfer-leadership": httpapi.Admin, "save-snapshot": httpapi.Admin, "restore-snapshot": httpapi.Admin,
	"list-services": httpapi.Viewer, "get-service": httpapi.Viewer, "discover-prometheus": httpapi.Viewer,
	"consul-health-service": httpapi.Viewer, "consul-catalog-service": httpapi.Viewer, "consul-catalog-services": httpapi.Viewer, "consul-agent-self": httpapi.Viewer,
	"consul-status-leader": httpapi.Viewer, "consul-status-peers": httpapi.Viewer, "consul-catalog-datacenters": httpapi.Viewer,
	"list-events": httpapi.Viewer, "get-traffic": httpapi.Viewer, "list-all-activities": httpapi.Viewer,
	"get-session-stats": httpapi.Viewer, "get-session": httpapi.Viewer, "route-session": httpapi.Operator, "delete-session": httpapi.Operator,
	"list-keyspaces": httpapi.Viewer, "get-keyspace": httpapi.Viewer, "get-keyspace-status": httpapi.Viewer, "list-shards": httpapi.Viewer, "lookup-key": httpapi.Viewer,
	"put-keyspace": httpapi.Deployer, "patch-keyspace": httpapi.Deployer, "delete-keyspace": httpapi.Deployer,
	"list-durable-turns": httpapi.Viewer, "save-durable-turn": httpapi.Deployer,
	"erase-durable-values": httpapi.Deployer, "find-erased-keys": httpapi.Viewer, "drop-durable-responses": httpapi.Deployer,

	"list-durable-indexes": httpapi.Viewer, "list-index-entries": httpapi.Viewer, "count-index-entries": httpapi.Viewer,
	"list-durable-keys": httpapi.Viewer, "get-durable-key": httpapi.Viewer, "count-durable-keys": httpapi.Viewer, "rank-durable-keys": httpapi.Viewer,
	"list-durable-messages": httpapi.Viewer, "list-durable-tasks": httpapi.Viewer, "list-durable-backlogs": httpapi.Viewer, "export-durable-keys": httpapi.Viewer, "change-durable-keys": httpapi.Deployer,
	"get-shard-map": httpapi.Viewer, "get-key-copies": httpapi.Viewer, "get-traffic-details": httpapi.Viewer,
	"get-keyspace-load": httpapi.Viewer, "get-key": httpapi.Viewer, "put-key": httpapi.Viewer, "delete-key": httpapi.Viewer, "list-keys": httpapi.Viewer, "recover-keyspace": httpapi.Admin, "salvage-stores": httpapi.Admin, "reshard-keyspace": httpapi.Operator, "plan-reshard": httpapi.Operator, "abort-reshard": httpapi.Operator, "get-reshard": httpapi.Viewer, "run-job": httpapi.Viewer,
	"get-instance-shards": httpapi.Viewer, "release-shards": httpapi.Operator, "get-shard": httpapi.Viewer, "pin-shard": httpapi.Operator, "unpin-shard": httpapi.Operator,
	"put-artifact": httpapi.Deployer, "keep-artifact": httpapi.Deployer, "list-artifacts": httpapi.Viewer, "delete-artifact": httpapi.Admin,
	"list-backup-schedules": httpapi.Admin, "get-backup-schedule": httpapi.Admin, "put-backup-schedule": httpapi.Admin,
	"patch-backup-schedule": httpapi.Admin, "delete-backup-schedule": httpapi.Admin, "run-backup-schedule": httpapi.Admin,
	"list-crons": httpapi.Viewer, "list-group-crons": httpapi.Viewer, "get-cron": httpapi.Viewer, "put-cron": httpapi.Deployer,
	"patch-cron": httpapi.Deployer, "delete-cron": httpapi.Deployer, "run-cron": httpapi.Deployer, "reset-cron": httpapi.Deployer,
	"test-notifier": httpapi.Admin,
	"list-pools":    httpapi.Viewer, "get-pool": httpapi.Viewer, "put-pool": httpapi.Admin, "patch-pool": httpapi.Admin,
	"delete-pool": httpapi.Admin, "undelete-pool": httpapi.Admin, "discard-pool-machine": httpapi.Admin,
	"list-certificates": httpapi.Viewer, "get-certificate": httpapi.Viewer, "renew-certificate": httpapi.Operator, "get-acme": httpapi.Viewer, "configure-acme": httpapi.Admin,
	"create-recovery-key": httpapi.Admin, "set-recovery-key": httpapi.Admin, "put-secret": httpapi.Admin, "list-secrets": httpapi.Viewer, "delete-secret": httpapi.Admin,
	"create-token": httpapi.Admin, "list-tokens": httpapi.Admin, "delete-token": httpapi.Admin, "reset-access": httpapi.Admin, "get-authority": httpapi.Public, "sign-in": httpapi.Viewer, "sign-out": httpapi.Viewer,
	"list-volumes": httpapi.Viewer, "get-volume": httpapi.Viewer, "move-volume": httpapi.Operator, "cancel-volume-move": httpapi.Operator,
	"delete-volume": httpapi.Admin, "abandon-volume": httpapi.Admin, "adopt-volume": httpapi.Admin, "revert-volumes": httpapi.Admin,
	"run-backtest": httpapi.Viewer, "advise-group": httpapi.Viewer, "get-cost": httpapi.Viewer, "list-costs": httpapi.Viewer,
	"send-to-durable-keys": httpapi.Deployer,
	"get-session-data":     httpapi.Operator, "put-session-data": httpapi.Operator, "delete-session-data": httpapi.Operator,
}

// dataRoutes take a right to the data of a keyspace, whatever the role is.
var dataRoutes = map[string]string{
	"list-durable-turns": "read", "save-durable-turn": "write",
	"erase-durable-values": "write", "find-erased-keys": "read", "drop-durable-responses": "write",

	"list-durable-indexes": "read", "list-index-entries": "read", "count-index-entries": "read",
	"list-durable-keys": "read", "get-durable-key": "read", "rank-durable-keys": "read",
	"list-durable-messages": "read", "list-durable-tasks": "read", "list-durable-backlogs": "read", "export-durable-keys": "read", "change-durable-keys": "write",
	"get-key": "read", "get-key-copies": "read", "list-keys": "read", "export-keys": "read", "run-job": "read", "put-key": "write", "import-keys": "write", "delete-key": "write", "delete-keyspace": "write",
	"send-to-durable-keys": "write",
}

var (
	rank = map[httpapi.Access]int{httpapi.Public: 1, httpapi.Viewer: 2, httpapi.Operator: 3, httpapi.Deployer: 4, httpapi.Admin: 5}
	none = everyParam("none")
)

// everyParam replaces the parameters of a path that name something.
func everyParam(value string) *strings.Replacer {
	var pairs []string
	for _, name := range []string{"instance", "node", "service", "session", "token", "host", "invitation", "machine"} {
		pairs = append(pairs, "{"+name+"}", value)
	}
	for _, k := range fsm.ResourceKinds() {
		if param := path.Base(k.Path); strings.HasPrefix(param, "{") {
			pairs = append(pairs, param, value)
		}
	}
	return strings.NewReplacer(pairs...)
}

// accessOf returns the role that a route should need. Samples have those of the routes that every kind has.
func accessOf(id, method, route string) (need httpapi.Access, listed bool) {
	if need, listed := access[id]; listed {
		return need, true
	}

	for _, s := range kindtest.Samples() {
		switch isOne := route == s.Kind.Path; {
		case method == http.MethodGet && (isOne || route == path.Dir(s.Kind.Path)):
			return httpapi.Access(s.Reader), true
		case isOne:
			return httpapi.Access(s.Writer), true
		}
	}
	return "", false
}

// Every route × every role.
func TestRouteAccess(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) })
	callers := map[httpapi.Access]string{
		httpapi.Public: "", httpapi.Viewer: viewerToken, httpapi.Operator: operatorToken, httpapi.Deployer: deployerToken, httpapi.Admin: adminToken,
	}
	seen := map[string]bool{}
	for _, r := range httpapi.Routes() {
		seen[r.ID] = true
		need, listed := accessOf(r.ID, r.Method, r.Path)
		if !listed || need != r.Access || rank[r.Access] == 0 || dataRoutes[r.ID] != string(r.Data) {
			t.Errorf("%s %s (%s) is for %q with data %q, expected %q, %q", r.Method, r.Path, r.ID, r.Access, r.Data, need, dataRoutes[r.ID])
			continue
		}
		if r.Data != "" { // in a token file, operators have the right to all data
			if rank[need] < rank[httpapi.Operator] {
				need = httpapi.Operator
			}
		}
		for caller, token := range callers {
			var headers []string
			if token != "" {
				headers = append(headers, "Authorization: Bearer "+token)
			}
			w := a.do(r.Method, none.Replace(r.Path), "", headers...)
			switch {
			case rank[caller] >= rank[need]:
				if w.Code == 401 || w.Code == 403 {
					t.Errorf("%s as %s: %d", r.ID, caller, w.Code)
				}
			case caller == httpapi.Public:
				problem(t, w, 401, fsm.Unauthorized)
			default:
				problem(t, w, 403, fsm.Forbidden)
			}
		}
	}
	for id := range access {
		if !seen[id] {
			t.Errorf("route %s is gone", id)
		}
	}
}

func TestTokens(t *testing.T) {
	path := tokenFile(t, goodTokens)
	a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = path })
	status := func(authorization string) int {
		return a.do(http.MethodGet, "/v1/groups", "", "Authorization: "+authorization).Code
	}
	for sent, code := range map[string]int{
		"Bearer " + viewerToken: 200, "bearer " + adminToken: 200, "": 401, "Bearer ": 401, "Bearer wrong": 401,
		"Basic " + viewerToken: 401, viewerToken: 401, "Bearer " + viewerToken + "x": 401,
	} {
		if got := status(sent); got != code {
			t.Errorf("%q: %d, want %d", sent, got, code)
		}
	}
	// The role is the actor of what it does.
	a.do("POST", "/v1/groups/web/scale", `{"desired":4}`, "Authorization: Bearer "+operatorToken)
	for _, act := range a.cluster.State().Activities.Backward("web/") {
		if act.Actor != "operator" {
			t.Errorf("actor %q", act.Actor)
		}
		break
	}
	// A file that is no good leaves the tokens in force; a good one replaces them.
	must(t, os.WriteFile(path, []byte("viewer:short\n"), 0o600))
	if err := a.server.Reload(); err == nil || status("Bearer "+viewerToken) != 200 {
		t.Errorf("reload of a bad file: %v", err)
	}
	must(t, os.WriteFile(path, []byte(strings.Replace(goodTokens, viewerToken, "another-viewer-001", 1)), 0o600))
	if err := a.server.Reload(); err != nil || status("Bearer "+viewerToken) != 401 || status("Bearer another-viewer-001") != 200 {
		t.Errorf("reload of a good file: %v", err)
	}
}

func TestBadTokenFiles(t *testing.T) {
	a := newAPI(t)
	for name, text := range map[string]string{
		"empty": "", "no role": "token-without-role\n", "unknown role": goodTokens + "root:root-token-0000001\n",
		"public": goodTokens + "public:public-token-000001\n",
		"short":  goodTokens + "admin:short\n",
	} {
		_, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: a.cluster, Status: a.cluster.Status, TokenFile: tokenFile(t, text)})
		if fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: a.cluster, Status: a.cluster.Status, TokenFile: "/nonexistent"}); err == nil {
		t.Error("a token file that is not there is ignored")
	}
}
