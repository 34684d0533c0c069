package cli_test

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// deployer returns a function that runs `paceline deploy -d` against a cluster. It returns the exit code and
// the writes that were sent.
func deployer(t *testing.T, cluster *httpapitest.Cluster) func(args string) (int, string) {
	return deployerAt(t, cluster, fsm.NewestLevel)
}

// deployerAt is deployer for a node whose status reports a feature level.
func deployerAt(t *testing.T, cluster *httpapitest.Cluster, level int) func(args string) (int, string) {
	status := func() client.ClusterStatus {
		st := cluster.Status()
		st.FeatureLevel = level
		return st
	}
	api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: status, Open: httpapitest.Open})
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

func TestDeployIsOneWrite(t *testing.T) {
	cluster := httpapitest.New("n1")
	deploy := deployer(t, cluster)
	for _, step := range []struct {
		args string
		code int
	}{
		{"shop --command @sample --env A=1 --min 2 --route", exit.OK},
		{"shop --env B=2 --min 3", exit.OK},
		{"shop --env B=2 --stop-signal-all=false", exit.OK},
		{"shop --secret A2=none", exit.NotFound},
		{"other --command @sample --route", exit.Conflict},
	} {
		if code, sent := deploy(step.args); code != step.code || sent != http.MethodPost {
			t.Errorf("%s: exit code %d after %s, want %d after one POST", step.args, code, sent, step.code)
		}
	}

	s := cluster.State()
	g, _ := s.Groups.Get("shop")
	template, _ := s.Templates.Get("shop")
	if g.Version != 2 || g.MaxSize != 3 || len(template.Environment) != 2 || s.Templates.Has("other") {
		t.Errorf("group %+v, template %+v", g, template)
	}
}

func TestAFolderKeepsVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	cluster := httpapitest.New("n1")
	cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	deploy := deployer(t, cluster)

	for _, step := range []struct {
		environment string
		code        int
	}{
		{`{A: one, B: one}`, exit.OK},
		{`{A: two, B: two}`, exit.OK},
		{`{A: three}`, exit.Usage},
	} {
		settings := "kind: template\nname: shop\ncommand: '@sample'\nenvironment: " + step.environment +
			"\n---\nkind: group\nname: shop\ntemplate: shop\nminSize: 1\nmaxSize: 1\n"
		if err := os.WriteFile("paceline.yaml", []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _ := deploy(""); code != step.code {
			t.Errorf("%s: exit code %d, want %d", step.environment, code, step.code)
		}
	}

	if g, _ := cluster.State().Groups.Get("shop"); g == nil || g.Version != 2 {
		t.Errorf("the group is %+v, want version 2", g)
	}
}

func TestAFolderIsNotDeployedToAnOldCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	const settings = "kind: template\nname: shop\ncommand: '@sample'\n---\nkind: group\nname: shop\ntemplate: shop\nminSize: 1\nmaxSize: 1\n"
	if err := os.WriteFile("paceline.yaml", []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}

	for level, want := range map[int]int{fsm.OldestLevel - 1: exit.Conflict, fsm.OldestLevel: exit.OK} {
		cluster := httpapitest.New("n1")
		cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))

		code, _ := deployerAt(t, cluster, level)("")
		if isDeployed := cluster.State().Groups.Has("shop"); code != want || isDeployed != (want == exit.OK) {
			t.Errorf("level %d: exit code %d, want %d; deployed: %t", level, code, want, isDeployed)
		}
	}
}
