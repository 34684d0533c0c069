package cli_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// randomFleet draws valid documents. Two fleets share names, and take each other's hosts.
func randomFleet(t *rapid.T) (docs []string) {
	oneOf := func(list ...string) string { return rapid.SampledFrom(list).Draw(t, "choice") }
	number := func(from, to int) int { return rapid.IntRange(from, to).Draw(t, "number") }
	maybe := func(format string, args ...any) {
		if rapid.Bool().Draw(t, "described") {
			docs = append(docs, fmt.Sprintf(format, args...))
		}
	}
	names := []string{"a", "007", "true"}
	hosts := rapid.Permutation(names).Draw(t, "hosts")
	for k, name := range names {
		text := oneOf("", "1.10", "null", "~", "yes", "<<", "a: b #c", " two\n lines\n", "\n", "\ta\nb", "---", "é😀", "2024-01-01", "\u0085", "\x7f")
		docs = append(docs, fmt.Sprintf("{kind: template, name: %s, command: '@sample', environment: {V: %q}, %s}", name, text,
			oneOf("", "args: []", "runFirst: {command: [/up, '1.10']}", "runFirst: {command: [/up], timeout: 90s}",
				"stop: {}", "labels: {'<<': x}", "resources: {cpu: 0.25, memoryMiB: 10000000}", "pricePerHour: 0.0000001", "healthCheck: {type: tcp, interval: 90s}")),
			fmt.Sprintf("{kind: group, name: %s, template: %s, minSize: %d, maxSize: %d, service: {hosts: [%s]}, %s}", name, oneOf(names...), number(0, 2), number(3, 6), hosts[k],
				oneOf("", "desired: 3", "zones: []", "update: {canary: []}", "update: {canary: [5, 25], bake: 0s}", "scaling: {shrink: {window: 1m}}")))
		low := number(0, 80)
		const step = "{kind: policy, group: %s, name: %s, direction: %[2]s, metric: cpu, operator: %s, threshold: %d, adjustment: 1, %s}"
		maybe(step, name, "up", "greater", low+5, oneOf("", "cooldown: 0s", "cooldown: 1m", "evaluationPeriods: 4"))
		maybe(step, name, "down", "less", low, oneOf("", "enabled: false", "mode: 'off'"))
		maybe("{kind: policy, group: %s, name: p, %s}", name, oneOf("type: target, metric: requests, target: 0.5", "type: schedule, schedule: {cron: '0 8 * * *', duration: 1h, floor: 2}"))
		maybe("{kind: keyspace, name: %s, %s, %s}", name, []string{"shards: 16", "owners: a, shards: 16", "strategy: range, numeric: true, splits: ['10']"}[k], oneOf("", "frozen: true"))
	}
	return rapid.Permutation(docs).Draw(t, "order")
}

// Each of rapid's checks applies two directories, one over the other.
func TestRandomDirectories(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	t.Parallel()
	tempDir := t.TempDir
	rapid.Check(t, func(t *rapid.T) {
		cluster := httpapitest.New("n1")
		cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open})
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewServer(api)
		defer server.Close()
		run := func(args ...string) string {
			var out strings.Builder
			root := cli.New(cli.Options{Out: &out, Err: &out, Env: func(string) string { return "" }, Args: args})
			if code := cli.Run(context.Background(), root, append(args, "-e", server.URL)); code != exit.OK && code != exit.Differs {
				t.Fatalf("%v: exit code %d\n%s", args, code, &out)
			}
			return out.String()
		}
		for range 2 {
			dir, exported := tempDir(), tempDir()
			docs := randomFleet(t)
			for name, part := range map[string][]string{"a.yaml": docs[:3], "b.yml": docs[3:]} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.Join(part, "\n---\n")), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			words := strings.Fields(run("plan", "-f", dir, "--prune"))
			run("apply", "-f", dir, "--prune", "--plan", words[len(words)-1])
			before := cluster.State().Digest()
			if out := run("apply", "-f", dir, "--prune"); cluster.State().Digest() != before {
				t.Fatalf("the second apply has changed something:\n%s", out)
			}
			drift := []fsm.Command{fsm.SetDesired{Group: "a", To: 2}, fsm.RollBackGroup{Group: "a"}, fsm.RestartGroup{Group: "a"},
				fsm.PutTemplate{Template: fsm.Template{Name: "a", Driver: "process", Command: "/bin/newer"}}}
			_, _ = cluster.Propose(context.Background(), rapid.SampledFrom(drift).Draw(t, "drift")) // there may be no way back
			run("export", exported)
			if out := run("plan", "-f", exported, "--prune"); out != "no changes\n" {
				t.Fatalf("the plan of an export:\n%s", out)
			}
		}
	})
}
