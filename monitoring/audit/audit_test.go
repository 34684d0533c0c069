package audit_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/monitoring/audit"
)

// nodes are the trails of a cluster whose log is a function: entry i has i%3 records.
type nodes map[string]*node

type node struct {
	*audit.Trail
	dir     string
	applied uint64
	synced  uint64 // a snapshot of the state has this index
}

func (n nodes) AskTrail(ctx context.Context, name string, req []byte) ([]byte, error) {
	return n[name].Serve(ctx, req)
}

func (n nodes) AskTrails(ctx context.Context, req []byte) (answers map[string][]byte, missing []string) {
	answers = map[string][]byte{}
	for name, node := range n {
		if answer, err := node.Serve(ctx, req); err == nil {
			answers[name] = answer
		} else {
			missing = append(missing, name)
		}
	}
	return answers, missing
}

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func records(index uint64) []fsm.AuditRecord {
	var out []fsm.AuditRecord
	for k := range int(index % 3) {
		out = append(out, fsm.AuditRecord{
			Index: index, Number: k, Time: epoch.Add(time.Duration(index) * time.Second), Actor: "token ci", Command: "PutGroup",
			Rows: []fsm.AuditRow{{Table: "groups", Key: "web", Before: index, After: index + 1}},
		})
	}
	return out
}

// lines returns what a trail has to have up to an index.
func lines(to uint64) string {
	var b strings.Builder
	for i := uint64(1); i <= to; i++ {
		for _, r := range records(i) {
			line, _ := json.Marshal(r)
			b.Write(append(line, '\n'))
		}
	}
	return b.String()
}

// start opens a trail whose node has a snapshot of its state.
func (n nodes) start(t rapid.TB, name, dir string) {
	t.Helper()
	trail, err := audit.Open(audit.Config{Dir: dir, Node: name, Peers: n, Now: func() time.Time { return epoch }, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	old := n[name]
	n[name] = &node{Trail: trail, dir: dir}
	if old != nil {
		n[name].applied, n[name].synced = old.synced, old.synced
	}
	if n[name].applied > 0 {
		trail.Jumped(n[name].applied)
	}
}

func (n *node) apply(to uint64) {
	for n.applied < to {
		n.applied++
		n.Applied(n.applied, records(n.applied))
	}
}

// written returns the records in the files of a trail.
func (n *node) written(t rapid.TB) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.dir, "0*.jsonl"))
	must(t, err)
	var all []byte
	for _, file := range files { // in the order of their names
		data, err := os.ReadFile(file)
		must(t, err)
		all = append(all, data...)
	}
	kept := slices.DeleteFunc(slices.Collect(bytes.Lines(all)), func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"through"`)) })
	return string(bytes.Join(kept, nil))
}

// TestTrails has nodes apply one log, with crashes that lose what was not synced, and
// states that come by snapshots. In the end all have the same whole trail.
func TestTrails(t *testing.T) {
	root := t.TempDir()
	run := 0
	rapid.Check(t, func(t *rapid.T) {
		run++
		all := nodes{}
		for _, name := range []string{"n1", "n2", "n3"} {
			all.start(t, name, filepath.Join(root, fmt.Sprint(run), name))
		}
		end := uint64(0)
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			name := rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(t, "node")
			n := all[name]
			switch step := rapid.SampledFrom([]string{"apply", "apply", "write", "sync", "crash", "tear", "snapshot"}).Draw(t, "step"); step {
			case "apply":
				n.apply(n.applied + uint64(rapid.IntRange(1, 20).Draw(t, "entries")))
				end = max(end, n.applied)
			case "write":
				n.Tick(t.Context())
			case "sync":
				n.Sync()
				n.synced = n.applied
			case "crash":
				all.start(t, name, n.dir)
			case "tear":
				n.tear(t)
				all.start(t, name, n.dir)
			case "snapshot": // of a node that is ahead
				for _, other := range all {
					if other.applied > n.applied {
						other.Sync()
						other.synced = other.applied
						n.applied, n.synced = other.applied, other.applied
						n.Jumped(n.applied)
						break
					}
				}
			}
		}
		for _, n := range all {
			n.apply(end + 1)
		}
		for range 3 { // a node may have to wait for another
			for _, n := range all {
				n.Tick(t.Context())
			}
		}
		want := lines(end + 1)
		for name, n := range all {
			if n.written(t) != want || len(n.Gaps()) > 0 {
				t.Fatalf("%s lacks %v, and has\n%s\nand not\n%s", name, n.Gaps(), n.written(t), want)
			}
		}
		if report, err := all["n1"].Verify(t.Context()); err != nil || !report.OK() {
			t.Fatalf("verify: %+v, %v", report, err)
		}
	})
}

// tear cuts a few bytes off the last file, as a crash may, if none of them was synced.
func (n *node) tear(t rapid.TB) {
	files, _ := filepath.Glob(filepath.Join(n.dir, "0*.jsonl"))
	if len(files) == 0 {
		return
	}
	last := files[len(files)-1]
	data, err := os.ReadFile(last)
	must(t, err)
	at := len(data) - 5
	if at < 0 || bytes.Contains(data[max(0, at-40):], []byte(`{"through"`)) {
		return
	}
	if begun := bytes.LastIndexByte(data[:len(data)-1], '\n') + 1; begun > 0 || n.synced == 0 {
		var r fsm.AuditRecord
		if json.Unmarshal(data[begun:], &r) == nil && r.Index > n.synced {
			must(t, os.Truncate(last, int64(at)))
		}
	}
}

// TestVerify changes, drops, or reorders one line of many at one node, and expects its index.
func TestVerify(t *testing.T) {
	entries := 1_000 // more than one for each of the 256 parts, so that a part is divided again
	if tier.Includes(tier.Nightly) {
		entries = 10_000
	}
	change := map[string]func(all [][]byte, at int) [][]byte{
		"changed": func(all [][]byte, at int) [][]byte {
			all[at] = bytes.Replace(all[at], []byte("ci"), []byte("me"), 1)
			return all
		},
		"dropped":   func(all [][]byte, at int) [][]byte { return slices.Delete(all, at, at+1) },
		"reordered": func(all [][]byte, at int) [][]byte { all[at], all[at+1] = all[at+1], all[at]; return all },
		"garbage":   func(all [][]byte, at int) [][]byte { all[at] = []byte("{\n"); return all },
	}
	all := nodes{}
	for _, name := range []string{"n1", "n2", "n3"} {
		all.start(t, name, filepath.Join(t.TempDir(), name))
		all[name].apply(uint64(entries))
		all[name].Sync()
	}
	file := filepath.Join(all["n2"].dir, fmt.Sprintf("%020d.jsonl", 1))
	whole, err := os.ReadFile(file)
	must(t, err)
	for name, change := range change {
		for _, at := range []int{0, 1, entries * 4711 / 10_000, entries - 2} {
			t.Run(fmt.Sprint(name, at), func(t *testing.T) {
				lines := slices.Collect(bytes.Lines(bytes.Clone(whole)))
				var r fsm.AuditRecord
				must(t, json.Unmarshal(lines[at], &r))
				must(t, os.WriteFile(file, bytes.Join(change(lines, at), nil), 0o600))
				report, err := all["n3"].Verify(t.Context())
				must(t, err)
				if name == "reordered" && strings.Contains(fmt.Sprint(report.Nodes[1].Damaged), fmt.Sprintf("line %d is out of order", at+2)) {
					return
				}
				if report.OK() || len(report.Differences) == 0 || report.Differences[0].Index != r.Index {
					t.Fatalf("line %d has index %d, and the report is %+v", at+1, r.Index, report)
				}
				if v := report.Differences[0].Versions; len(v) != 2 || !slices.Equal(v[1].Nodes, []string{"n2"}) {
					t.Errorf("n2 is not named: %+v", v)
				}
			})
		}
	}
}

func TestList(t *testing.T) {
	all := nodes{}
	for _, name := range []string{"n1", "n2"} {
		all.start(t, name, filepath.Join(t.TempDir(), name))
		all[name].apply(100)
	}
	all["n2"].Note(fsm.AuditRecord{Address: "10.0.0.9", Route: "put-group", Refused: fsm.Unauthorized})
	all["n2"].Tick(t.Context())
	list := func(q client.AuditQuery) []fsm.AuditRecord {
		t.Helper()
		got, err := all["n1"].List(t.Context(), q)
		must(t, err)
		return got.Items
	}
	if got := list(client.AuditQuery{Limit: 2}); len(got) != 2 || got[0].Index != 100 || got[1].Index != 98 {
		t.Errorf("the newest two are %+v", got)
	}
	if got := list(client.AuditQuery{Limit: 1000, Since: epoch.Add(90 * time.Second), Until: epoch.Add(95 * time.Second)}); len(got) != 4 {
		t.Errorf("%d records of 5 seconds", len(got))
	}
	if got := list(client.AuditQuery{Limit: 10, Refused: true}); len(got) != 1 || got[0].Via != "n2" || got[0].Address != "10.0.0.9" {
		t.Errorf("refused: %+v", got)
	}
	if got := list(client.AuditQuery{Limit: 10, Name: "we"}); len(got) != 0 {
		t.Errorf("changes of another name: %+v", got)
	}
	if got := list(client.AuditQuery{Limit: 10, Actor: "ci", Name: "web"}); len(got) != 10 {
		t.Errorf("%d changes by ci", len(got))
	}
}

// TestRefusals floods a node with refused requests: ten a second are written down, and the
// others counted.
func TestRefusals(t *testing.T) {
	all := nodes{}
	now := epoch
	dir := t.TempDir()
	trail, err := audit.Open(audit.Config{Dir: dir, Node: "n1", Peers: all, Now: func() time.Time { return now }, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	all["n1"] = &node{Trail: trail, dir: dir}
	for range 1000 {
		trail.Note(fsm.AuditRecord{Refused: fsm.Unauthorized})
	}
	now = now.Add(time.Second)
	trail.Tick(t.Context())
	got, err := trail.List(t.Context(), client.AuditQuery{Limit: 1000})
	must(t, err)
	if n := len(got.Items); n != 11 || got.Items[0].More+got.Items[n-1].More != 990 {
		t.Errorf("%d records, the newest %+v", n, got.Items[0])
	}
}

// TestExpire keeps records for 90 days by their own time, whatever the machine's clock says.
func TestExpire(t *testing.T) {
	all, now := nodes{}, epoch
	trail, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: "n1", Peers: all, Now: func() time.Time { return now }, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	all["n1"] = &node{Trail: trail}
	trail.Applied(1, records(1))
	trail.Expire()
	trail.Jumped(100) // a new file begins
	trail.Applied(101, records(101))
	for _, c := range []struct{ days, left int }{{89, 3}, {91, 2}} {
		now = epoch.Add(time.Duration(c.days) * 24 * time.Hour)
		trail.Expire()
		got, err := trail.List(t.Context(), client.AuditQuery{Limit: 10})
		if err != nil || len(got.Items) != c.left {
			t.Errorf("%d records are left after %d days, %v", len(got.Items), c.days, err)
		}
	}
}

// must ends the test at an error of its set-up.
func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
