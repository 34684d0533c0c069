package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// destroyingVerbs must name the cluster under every noun, whatever they send first.
var destroyingVerbs = strings.Fields("abandon api apply cancel delete deploy discard down erase import put recover remove reset restore revert set up update")

// harmlessWrites are the commands that may send more than GET without naming the cluster.
var harmlessWrites = []string{"backtest", "backup save", "cluster snapshot save", "group advise", "instance heartbeat", "run"}

// leaves returns the commands that have none below them.
func leaves(c *cobra.Command) (list []*cobra.Command) {
	if !c.HasSubCommands() {
		return []*cobra.Command{c}
	}
	for _, below := range c.Commands() {
		list = append(list, leaves(below)...)
	}
	return list
}

// Each command runs after a login to a node that refuses everything.
func TestCommandsThatChangeDataNameTheirCluster(t *testing.T) {
	tier.Require(t, tier.CI)
	var hasRead, hasWritten atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasRead.Store(true)
		if r.Method != http.MethodGet {
			hasWritten.Store(true)
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer node.Close()

	dir := t.TempDir()
	t.Chdir(dir)
	env := map[string]string{"PACELINE_LOGIN_FILE": filepath.Join(dir, "login.json")}
	run := func(args ...string) (isNamed bool) {
		login, err := json.Marshal(client.Credentials{Endpoints: []string{node.URL}})
		if err == nil {
			err = os.WriteFile(env["PACELINE_LOGIN_FILE"], login, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}

		var stdout, stderr bytes.Buffer
		root := cli.New(cli.Options{In: strings.NewReader(""), Out: &stdout, Err: &stderr, Env: func(name string) string { return env[name] }, Args: args})
		cli.Run(t.Context(), root, args)
		return strings.HasPrefix(stderr.String(), "using the cluster at "+node.URL)
	}

	named := 0
	for _, c := range leaves(cli.New(cli.Options{})) {
		path := strings.TrimPrefix(c.CommandPath(), "paceline ")
		if path == "login" || path == "ui" || path == "top" { // they take an address, open a browser, and outlast errors
			continue
		}
		if path == "cluster create" { // it has no cluster yet, and would run ssh
			continue
		}

		hasRead.Store(false)
		hasWritten.Store(false)
		isNamed := false
		for args := strings.Fields(path); len(args) < 7 && !isNamed && !hasRead.Load(); args = append(args, "web") {
			isNamed = run(args...)
		}

		mustName := slices.Contains(destroyingVerbs, c.Name()) || (hasWritten.Load() && !slices.Contains(harmlessWrites, path))
		switch {
		case mustName && !isNamed:
			t.Errorf("%s does not name its cluster", path)
		case isNamed && (c.Name() == "get" || c.Name() == "list"):
			t.Errorf("%s only reads, and names its cluster", path)
		case isNamed:
			named++
		}
	}
	if named < 80 {
		t.Errorf("only %d commands have named their cluster", named)
	}

	if run("durable", "delete", "cart", "anna", "--endpoint", node.URL) {
		t.Error("a local cluster is named")
	}
}

// deletableKeys are durable keys with one value of 10 bytes for each revision. The key "junk-busy" is written before each
// deletion, "junk-sender" has waiting messages, and deleting "old-b" revives "old-a".
type deletableKeys struct {
	durablekeys.Inspector // for the methods that no test calls

	durablekeystest.Repairer
	mu        sync.Mutex
	revisions map[string]int
}

func (d *deletableKeys) summary(key string) durablekeys.Summary {
	n := d.revisions[key]
	return durablekeys.Summary{Key: key, Revision: uint64(n), Count: n, Bytes: 10 * n}
}

func (d *deletableKeys) List(_ context.Context, _, prefix, after string, limit int) (keys []durablekeys.Summary, hasMore bool, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(d.revisions)) {
		if key > after && strings.HasPrefix(key, prefix) {
			keys = append(keys, d.summary(key))
		}
	}
	return keys[:min(limit, len(keys))], len(keys) > limit, nil
}

func (d *deletableKeys) Inspect(_ context.Context, _, key string, _ durablekeys.Query) (durablekeys.Details, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return durablekeys.Details{Summary: d.summary(key)}, nil
}

func (d *deletableKeys) Repair(_ context.Context, _ *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	d.mu.Lock()
	defer d.mu.Unlock()

	results := make([]durablekeys.Repaired, len(repairs))
	for n, r := range repairs {
		switch r.Key {
		case "junk-busy":
			d.revisions[r.Key]++
		case "old-b":
			d.revisions["old-a"]++
		}

		switch {
		case r.IfRevision != nil && *r.IfRevision != d.summary(r.Key).Revision:
			results[n].Err = fsm.Errorf(fsm.StaleRevision, "", "", "the key has another revision")
		case r.Key == "junk-sender":
			results[n].Err = fsm.Errorf(fsm.Conflict, "", "", "the key has waiting messages")
		default:
			delete(d.revisions, r.Key)
		}
	}
	return results
}

func TestDurableDelete(t *testing.T) {
	const manyKeys = 1100 // more than a page, and several batches
	for _, c := range []struct {
		command, output string
		deleted, code   int
	}{
		{command: "delete bank anna", deleted: 1, output: "deleted key anna with 3 values (30 bytes) and 0 alarms"},
		{command: "delete bank/anna --if-revision 3 -o json", deleted: 1, output: `"bytes": 30`},
		{command: "delete bank anna --if-revision 2", code: exit.Conflict},
		{command: "delete bank nobody", output: "key nobody had no values and no alarm"},
		{command: "delete bank junk-busy", deleted: 1, output: "whose values could not be counted"},
		{command: "delete bank anna --dry-run", code: exit.Usage},
		{command: "delete bank", code: exit.Usage},

		{command: "list bank --prefix junk- -o name", code: exit.Error, output: `cannot print "junk-1\nanna" as one line`},
		{command: "delete bank --prefix junk-1 --yes", deleted: 1, output: "deleted 1 key with 1 value (10 bytes)"},
		{command: "delete bank --prefix many- --yes", deleted: manyKeys, output: "deleted 1100 keys with 2200 values"},
		{command: "delete bank --prefix junk- --yes", deleted: 1, code: exit.Conflict, output: "still has 2 keys"},
		{command: "delete bank --prefix old- --yes", deleted: 1, code: exit.Conflict, output: `such as "old-a"`},
		{command: "delete bank --prefix junk- --dry-run --yes", output: "would delete 3 keys"},
		{command: "delete bank --prefix none-", output: "no key begins with"},
		{command: "delete bank --prefix junk-", code: exit.Usage, output: "--yes"},
		{command: "delete bank --prefix= --yes", code: exit.Usage, output: "--prefix is empty"},
		{command: "delete bank anna --prefix junk- --yes", code: exit.Usage},
		{command: "delete bank --prefix junk- --yes --discard-messages", code: exit.Usage},
	} {
		t.Run(c.command, func(t *testing.T) {
			keys := &deletableKeys{revisions: map[string]int{"anna": 3, "junk-1\nanna": 1, "junk-busy": 1, "junk-sender": 1, "old-a": 1, "old-b": 1}}
			for n := range manyKeys {
				keys.revisions[fmt.Sprint("many-", n)] = 2
			}
			before, cluster := len(keys.revisions), withBank()
			run := commandsAgainst(t, httpapi.Config{Keys: httpapitest.Keys{}, DurableKeys: keys, Repairs: keys, Cluster: cluster, Status: cluster.Status})

			code, output := run("durable "+c.command, nil)
			hasSplitKey := slices.Contains(strings.Split(output, "\n"), "anna")
			if deleted := before - len(keys.revisions); code != c.code || deleted != c.deleted || !strings.Contains(output, c.output) || hasSplitKey {
				t.Errorf("exit code %d, %d deleted keys, and the output:\n%s", code, deleted, output)
			}
		})
	}
}
