package cli_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// recordErasure records that a key of the bank was erased.
func recordErasure(c *httpapitest.Cluster, key string) {
	data, _ := c.State().DurableData("bank")
	c.Must(fsm.InitErasures{Secret: "secret"})
	c.Must(fsm.RecordErasures{Group: "bank", Keyspace: data.ID, Hashes: []string{c.State().ErasureHash("bank", key)}})
}

// importing returns the command that imports some lines into the bank.
func importing(t *testing.T, lines ...string) string {
	file := filepath.Join(t.TempDir(), "keys.jsonl")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return "durable import bank -f " + file + " "
}

func TestAnImportLeavesErasedKeysOut(t *testing.T) {
	const leftOut = "left out the erased key alice"
	for name, c := range map[string]struct {
		history, flags string
		code           int
		text, changes  string
	}{
		"an older line":         {"export erase", "--overwrite", exit.Conflict, leftOut, "replace k"},
		"without --overwrite":   {"export erase", "", exit.Conflict, leftOut, ""},
		"a dry run":             {"export erase", "--overwrite --dry-run", exit.Conflict, leftOut, ""},
		"with the flag":         {"export erase", "--overwrite --include-erased", exit.OK, "wrote 2 keys", "replace alice, replace k"},
		"a key created again":   {"erase export", "--overwrite", exit.OK, "wrote 2 keys", "replace alice, replace k"},
		"and then erased again": {"erase export erase", "--overwrite", exit.Conflict, leftOut, "replace k"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newErasureWorld(t, fsm.LevelLoad, func(*erasureWorld, int64, *http.Request) {})
			var line string
			for step := range strings.FieldsSeq(c.history) {
				if step == "erase" {
					recordErasure(w.Cluster, "alice")
				} else {
					line = strings.Split(w.expect("durable export bank", exit.OK, "alice", ""), "\n")[1]
				}
			}

			w.expect(importing(t, line, `{"key":"k","alarm":"`+inAYear()+`"}`)+c.flags, c.code, c.text, c.changes)
		})
	}
}

func TestAnImportReportsAnErasureDuringItsWrites(t *testing.T) {
	const afterWrites = 2
	w := newErasureWorld(t, fsm.LevelLoad, func(w *erasureWorld, number int64, _ *http.Request) {
		if number == afterWrites {
			recordErasure(w.Cluster, "k")
		}
	})
	w.expect(importing(t, `{"key":"k","alarm":"`+inAYear()+`"}`)+"--overwrite", exit.Conflict, `may be back: ["k"]`, "replace k")
}

func TestAnExportAtLevel17HasNoNewField(t *testing.T) {
	w := newErasureWorld(t, fsm.LevelDefaults, func(*erasureWorld, int64, *http.Request) {})
	recordErasure(w.Cluster, "alice")
	if file := w.expect("durable export bank", exit.OK, "alice", ""); strings.Contains(file, "afterErasure") {
		t.Errorf("release 0.9.0 cannot import this export:\n%s", file)
	}
}

func inAYear() string { return time.Now().AddDate(1, 0, 0).Format(time.RFC3339) }

// busyRepairer refuses some changes as if a turn had come first.
type busyRepairer struct {
	durablekeystest.Repairer
	conflicts atomic.Int64
}

func (r *busyRepairer) Repair(ctx context.Context, data *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	if repairs[0].IfRevision != nil && r.conflicts.Add(-1) >= 0 {
		return []durablekeys.Repaired{{Err: fsm.Errorf(fsm.StaleRevision, "", "", "the key has another revision")}}
	}
	return r.Repairer.Repair(ctx, data, repairs)
}

func TestAnImportKeepsTheEntriesThatALineDoesNotMention(t *testing.T) {
	const bids, open = `by-bidder["carol",9] by-bidder["carol",10] `, `open[true] `
	for name, c := range map[string]struct {
		fields    string
		conflicts int64
		code      int
		want      string
	}{
		"an export of 0.8.0": {`"values":{"n":1}`, 0, exit.OK, bids + open},
		"a null index":       {`"values":{"n":1},"index":null`, 0, exit.OK, bids + open},
		"one index":          {`"values":{"n":1},"index":{"by-bidder":{"at":[1]}}`, 0, exit.OK, "by-bidder[1] " + open},
		"a removal":          {`"values":{"n":1},"index":{"open":null}`, 0, exit.OK, bids},
		"all indexes":        {`"values":{"n":1},"index":{"by-bidder":[],"open":[]}`, 1000, exit.OK, ""},
		"no values":          {`"alarm":"` + inAYear() + `"`, 0, exit.OK, ""},
		"a busy key":         {`"values":{"n":1},"index":{"by-bidder":[]}`, 3, exit.OK, open},
		"one too busy":       {`"values":{"n":1}`, 1000, exit.Conflict, ""},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, repairs := withBank(), &busyRepairer{}
			repairs.conflicts.Store(c.conflicts)
			run := commandsAgainst(t, httpapi.Config{Keys: indexedKeys{}, DurableKeys: durablekeystest.Inspector{}, Repairs: repairs, Cluster: cluster, Status: cluster.Status})

			code, output := run(importing(t, `{"key":"alice",`+c.fields+`}`)+"--overwrite", nil)
			got := ""
			for _, r := range repairs.Repairs() {
				for _, e := range r.Index {
					got += fmt.Sprintf("%s%s ", e.Index, e.At)
				}
			}
			if code != c.code || got != c.want || (code == exit.OK) != (len(repairs.Repairs()) == 1) {
				t.Errorf("exit code %d, the entries %q, and the output:\n%s", code, got, output)
			}
		})
	}
}

func TestSetAsideLeavesErasedKeysOut(t *testing.T) {
	saved := &client.SetAsideVersion{Values: []client.DurableValue{{Name: "balance", JSON: "60"}}}
	keys := []client.SetAsideKey{{Key: "anna", State: client.KeyChanged, Saved: saved, Live: &client.SetAsideVersion{Revision: 7}}}
	cluster, repairs := withBank(), &durablekeystest.Repairer{}
	recordErasure(cluster, "anna")
	run := commandsAgainst(t, httpapi.Config{Keys: httpapitest.Keys{}, Repairs: repairs, SetAside: oneCopy{keys: keys}, Cluster: cluster, Status: cluster.Status})

	const command = "set-aside restore bank-data --overwrite --ignore-lost-messages"
	if code, output := run(command, nil); code != exit.Conflict || len(repairs.Repairs()) > 0 || !strings.Contains(output, "write back with --include-erased") {
		t.Fatalf("exit code %d, the changes %v, and the output:\n%s", code, repairs.Repairs(), output)
	}
	if code, output := run(command+" --include-erased", nil); code != exit.OK || len(repairs.Repairs()) != 1 {
		t.Errorf("exit code %d, the changes %v, and the output:\n%s", code, repairs.Repairs(), output)
	}
}
