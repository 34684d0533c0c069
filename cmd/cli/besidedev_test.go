package cli_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// besideDev is a user who is logged in to production while dev runs. Both clusters refuse everything.
type besideDev struct {
	t               *testing.T
	production, dev string
	env             map[string]string
	devs            []string

	mu       sync.Mutex
	requests []string // of the last command, as "CLUSTER METHOD AUTHORIZATION"
}

func newBesideDev(t *testing.T) *besideDev {
	t.Chdir(t.TempDir())
	w := &besideDev{t: t, env: map[string]string{"PACELINE_LOGIN_FILE": filepath.Join(t.TempDir(), "login.json")}}
	w.production, w.dev = w.serve("production"), w.serve("dev")
	w.devs = []string{w.dev}
	w.logIn(w.production)
	return w
}

func (w *besideDev) serve(name string) (address string) {
	node := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.requests = append(w.requests, name+" "+r.Method+" "+r.Header.Get("Authorization"))
		rw.WriteHeader(http.StatusForbidden)
	}))
	w.t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func (w *besideDev) logIn(address string) {
	login, err := json.Marshal(client.Credentials{Endpoints: []string{"http://" + address}, Token: "saved"})
	if err == nil {
		err = os.WriteFile(w.env["PACELINE_LOGIN_FILE"], login, 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// run returns a command's standard error, its requests, and whether it was refused with both choices.
func (w *besideDev) run(args ...string) (notes, requests string, isRefused bool) {
	var stdout, stderr bytes.Buffer
	code := cli.Run(w.t.Context(), cli.New(cli.Options{
		In: strings.NewReader(""), Out: &stdout, Err: &stderr, Args: args,
		Env: func(name string) string { return w.env[name] }, RunningDevs: func() []string { return slices.Clone(w.devs) },
	}), args)

	w.mu.Lock()
	defer w.mu.Unlock()
	notes, requests = stderr.String(), strings.Join(w.requests, "\n")
	w.requests = nil

	hasChoices := strings.Contains(notes, "add --endpoint "+w.dev) && strings.Contains(notes, "add --endpoint http://"+w.production)
	return notes, requests, code == exit.Usage && hasChoices
}

func TestNoCommandBesideDevChangesTheClusterOfTheLogin(t *testing.T) {
	tier.Require(t, tier.CI)
	w := newBesideDev(t)
	readsByPost := []string{"backtest", "backup save", "cluster snapshot save", "group advise", "job run"}

	refused := 0
	for _, c := range leaves(cli.New(cli.Options{})) {
		path := strings.TrimPrefix(c.CommandPath(), "paceline ")
		if slices.Contains([]string{"login", "logout", "health", "top"}, path) { // they do not use the login's nodes, or outlast errors
			continue
		}
		if path == "cluster create" { // it has no cluster yet, and would run ssh
			continue
		}

		var notes, requests string
		var isRefused bool
		for args := strings.Fields(path); len(args) < 7 && !isRefused && requests == ""; args = append(args, "web") {
			notes, requests, isRefused = w.run(args...)
		}

		hasWritten := strings.Count(requests, "production ") > strings.Count(requests, "production GET")
		switch {
		case isRefused && requests == "":
			refused++
		case isRefused, slices.Contains(destroyingVerbs, c.Name()), hasWritten && !slices.Contains(readsByPost, path):
			t.Errorf("%s has sent %q, and printed:\n%s", path, requests, notes)
		case requests != "" && !strings.HasPrefix(notes, "using the cluster at http://"+w.production):
			t.Errorf("%s does not name its cluster:\n%s", path, notes)
		}
	}
	if refused < 80 {
		t.Errorf("only %d commands were refused", refused)
	}
}

func TestWhichClusterACommandReachesBesideDev(t *testing.T) {
	const change = "durable delete cart anna"
	writeFolder := func(w *besideDev) {
		settings := "kind: template\nname: cart\ncommand: \"@sample\"\n---\nkind: group\nname: cart\ntemplate: cart\n"
		if err := os.WriteFile("paceline.yaml", []byte(settings), 0o600); err != nil {
			w.t.Fatal(err)
		}
	}

	for name, c := range map[string]struct {
		line    string
		prepare func(*besideDev)
		reaches string // "" if it is refused
		isNamed bool
	}{
		"a change":         {line: change},
		"only a token":     {line: change + " --token other"},
		"a group's deploy": {line: "deploy web --command @sample"},
		"a program":        {line: "run web -- true"},
		"the web UI":       {line: "ui"},
		"a raw change":     {line: "api DELETE /v1/groups/cart"},
		"a group's job":    {line: "job run orders --reduce sum --group web --path /words"},
		"no dry run":       {line: "node drain n1 --dry-run=false"},

		"a read":            {line: "durable get cart anna", reaches: "production", isNamed: true},
		"no command":        {line: "", reaches: "production", isNamed: true},
		"a raw read":        {line: "api get /v1/groups", reaches: "production", isNamed: true},
		"a built-in job":    {line: "job run orders --reduce count", reaches: "production", isNamed: true},
		"a dry run":         {line: "node drain n1 --dry-run", reaches: "production", isNamed: true},
		"a folder's deploy": {line: "deploy .", prepare: writeFolder, reaches: "production", isNamed: true},
		"completion":        {line: "__complete group delete c", reaches: "production"},

		"the choice of dev":       {line: change + " --endpoint DEV", reaches: "dev"},
		"the choice of the login": {line: change + " --endpoint http://PRODUCTION", reaches: "production"},
		"the variable":            {line: change, prepare: func(w *besideDev) { w.env["PACELINE_ENDPOINTS"] = w.dev }, reaches: "dev"},
		"no dev":                  {line: change, prepare: func(w *besideDev) { w.devs = nil }, reaches: "production", isNamed: true},
		"a read without dev":      {line: "group list", prepare: func(w *besideDev) { w.devs = nil }, reaches: "production"},
		"a login to dev itself":   {line: change, prepare: func(w *besideDev) { w.devs = []string{w.production} }, reaches: "production", isNamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBesideDev(t)
			if c.prepare != nil {
				c.prepare(w)
			}

			notes, requests, isRefused := w.run(strings.Fields(strings.NewReplacer("DEV", w.dev, "PRODUCTION", w.production).Replace(c.line))...)
			reached, _, _ := strings.Cut(requests, " ")
			hasToken, isNamed := strings.Contains(requests, "Bearer saved"), strings.Contains(notes, "using the cluster at")
			if reached != c.reaches || isRefused != (c.reaches == "") || isNamed != c.isNamed || hasToken != (reached == "production") {
				t.Errorf("it has sent %q, and printed:\n%s", requests, notes)
			}
		})
	}
}
