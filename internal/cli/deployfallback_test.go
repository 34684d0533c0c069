package cli_test

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/cli"
	"github.com/pacelinehq/paceline/internal/cli/exit"
)

// deployer returns a function that runs `paceline deploy -d` against a cluster. It returns the exit code and
// the writes that were sent. Without hasRoute, the node does not know the route, like one of an earlier release.
func deployer(t *testing.T, cluster *httpapitest.Cluster, hasRoute bool) func(args string) (int, string) {
	api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open})
	if err != nil {
		t.Fatal(err)
	}
	api.Start()

	var mu sync.Mutex
	var writes []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			mu.Lock()
			writes = append(writes, r.Method)
			mu.Unlock()
		}
		if !hasRoute {
			r.URL.Path = strings.Replace(r.URL.Path, "/deploy", "/unknown", 1)
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		_ = api.Shutdown(context.Background())
		server.Close()
	})

	env := map[string]string{"PACELINE_ENDPOINTS": server.URL, "PACELINE_LOGIN_FILE": t.TempDir() + "/login.json"}
	return func(args string) (int, string) {
		var out bytes.Buffer
		root := cli.New(cli.Options{Out: &out, Err: &out, Env: func(name string) string { return env[name] }})
		code := cli.Run(t.Context(), root, strings.Fields("deploy -d "+args))
		t.Logf("deploy %s: %s", args, &out)

		mu.Lock()
		defer mu.Unlock()
		sent := strings.Join(writes, " ")
		writes = nil
		return code, sent
	}
}

func TestDeployIsOneWriteUnlessTheClusterIsOlder(t *testing.T) {
	for name, k := range map[string]struct {
		level             int
		hasRoute, isOlder bool
	}{
		"upgraded":    {fsm.NewestLevel, true, false},
		"lower level": {fsm.LevelOperations - 1, true, true},
		"no route":    {fsm.LevelOperations - 1, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := httpapitest.NewAt("n1", k.level)
			deploy := deployer(t, cluster, k.hasRoute)
			for _, step := range []struct {
				args     string
				code     int
				fallback string
			}{
				{"shop --command @sample --env A=1 --min 2 --route", exit.OK, " PUT PUT"},
				{"shop --env B=2 --min 3", exit.OK, " PUT PATCH"},
				{"shop --env B=2 --stop-signal-all=false", exit.OK, " PATCH"},
				{"shop --secret A2=none", exit.NotFound, " PUT"},
				{"other --command @sample --route", exit.Conflict, " PUT PUT DELETE"},
			} {
				want := "POST"
				if k.isOlder {
					want += step.fallback
				}
				if code, sent := deploy(step.args); code != step.code || sent != want {
					t.Errorf("%s: exit code %d after %s, want %d after %s", step.args, code, sent, step.code, want)
				}
			}

			s := cluster.State()
			g, _ := s.Groups.Get("shop")
			template, _ := s.Templates.Get("shop")
			if g.Version != 2 || g.MaxSize != 3 || len(template.Environment) != 2 || s.Templates.Has("other") {
				t.Errorf("group %+v, template %+v", g, template)
			}
		})
	}
}
