//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// starterTools has the program that each language of `paceline new` needs.
var starterTools = map[string]string{"python": "python3", "node": "node", "php": "php", "go": "go"}

// TestStartersDeploy follows the output of `paceline new` in each language: it runs the starter's test, and deploys the
// folder to three agents. Each language replaces the one before it, and finds the items that the others have added.
func TestStartersDeploy(t *testing.T) {
	t.Parallel()
	full(t)
	deployStarters(t, os.Getenv(binEnv))
}

// deployStarters deploys the starters that a binary writes to a cluster of the binary under test.
func deployStarters(t *testing.T, writer string) {
	f := backupFleet(t)
	f.reachesNewestLevel()

	var items []string
	for _, lang := range []string{"node", "php", "go", "python"} { // a deploy after Python's would ask about its variable
		t.Run(lang, func(t *testing.T) {
			tier.RequireProgram(t, starterTools[lang])
			followStarter(t, f, writer, "1e3", "--lang", lang) // YAML would read this name as a number

			for _, n := range f.nodes {
				items = append(items, `"`+lang+`"`)
				wantCart(t, n, `{"name": "`+lang+`"}`, http.StatusOK, `{"items":[`+strings.Join(items, ",")+`]}`)
			}
			for _, bad := range []string{`{}`, `"tea"`, `{"name": 5}`, `null`} {
				wantCart(t, f.nodes[0], bad, http.StatusBadRequest, `{"error":"an item needs a name"}`)
			}
		})
	}
}

// followStarter runs a binary's `new`, and then the commands that it prints to test and deploy the starter.
func followStarter(t *testing.T, f *fleet, writer string, args ...string) {
	dir := t.TempDir()
	env := append(outside.Environment(), "PATH="+pathWithBinary(t), "PACELINE_ENDPOINTS="+f.nodes[0].api())

	printed := runIn(t, dir, env, append([]string{writer, "new"}, args...)...)
	_, steps, _ := strings.Cut(printed, "Test it:\n")
	steps = regexp.MustCompile(`(?m)^Deploy it .*|^ +paceline cluster create .*| --host \S+`).ReplaceAllString(steps, "") // the fleet exists, and has no CA
	t.Log(runIn(t, dir, env, "sh", "-ec", steps))
}

// pathWithBinary returns a PATH on which paceline is the binary under test.
func pathWithBinary(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.Symlink(os.Getenv(binEnv), filepath.Join(dir, "paceline")))
	return dir + ":" + os.Getenv("PATH")
}

// wantCart posts an item to a starter, and checks the response, whatever its spaces.
func wantCart(t *testing.T, n *node, item string, wantStatus int, want string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * settleDeadline}
	resp, err := client.Post(fmt.Sprintf("http://%s/carts/anna/items", n.traffic()), "application/json", strings.NewReader(item))
	must(t, err)
	got, err := readAll(resp.Body, nil)
	must(t, err)

	squeeze := strings.NewReplacer(" ", "", "\n", "").Replace
	if resp.StatusCode != wantStatus || squeeze(string(got)) != squeeze(want) {
		t.Errorf("%s at %s: got %d %s, want %d %s", item, n.name, resp.StatusCode, got, wantStatus, want)
	}
}
