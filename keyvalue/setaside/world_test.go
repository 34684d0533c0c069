package setaside_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// world has stores whose copies are saved, judged and served as a node does.
type world struct {
	*storetest.World
	t        *testing.T
	dirs     map[string]*setaside.Dir
	disks    map[string]*storetest.Disk
	services map[string]*setaside.Service

	judges     sync.WaitGroup
	stopJudges []func()
}

// filesNode has no separate stream for files.
type filesNode struct{ *storetest.Node }

func (n filesNode) CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error) {
	return n.Call(ctx, node, method, request)
}

func pass(d time.Duration) { time.Sleep(d) } //archtest:ok virtual time

// inWorld runs a test with the keyspace "orders", which has a replica on each node.
func inWorld(t *testing.T, nodes []string, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{World: storetest.New(t, nil), t: t}
		w.dirs, w.disks, w.services = map[string]*setaside.Dir{}, map[string]*storetest.Disk{}, map[string]*setaside.Service{}
		defer w.close()

		for _, node := range nodes {
			w.dirs[node] = setaside.Open(t.TempDir())
			w.disks[node] = &storetest.Disk{SpareLog: 1 << 20, SaveCopy: w.dirs[node].Save}
		}
		w.start(nodes...)
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 1, Replicas: len(nodes)}})
		pass(3 * time.Second)
		test(w)
	})
}

func (w *world) start(nodes ...string) {
	for _, node := range nodes {
		n := filesNode{w.Start(node, w.disks[node])}
		w.services[node] = setaside.Serve(n, w.dirs[node], n.Store)

		ctx, stop := context.WithCancel(context.Background())
		w.stopJudges = append(w.stopJudges, stop)
		judge := setaside.Judge{Node: node, Dir: w.dirs[node], Store: n.Store, Cluster: n, Log: slog.New(slog.DiscardHandler)}
		w.judges.Go(func() { judge.Run(ctx) })
	}
}

func (w *world) endJudges() {
	for _, stop := range w.stopJudges {
		stop()
	}
	w.judges.Wait()
}

func (w *world) cutPower() {
	w.endJudges()
	w.CutPower()
}

func (w *world) close() {
	w.endJudges()
	w.Close()
}

// snapshot returns a function that reverts disks to this moment.
func (w *world) snapshot(nodes ...string) (revert func()) {
	pass(2 * time.Second)
	ends := map[string]uint64{}
	for _, node := range nodes {
		_, ends[node] = w.disks[node].Bounds()
	}

	return func() {
		for node, end := range ends {
			w.disks[node].LoseAfter(end)
		}
	}
}

// write takes words of the form KEY=VALUE, and -KEY for a deletion.
func (w *world) write(words string) {
	w.t.Helper()
	for word := range strings.FieldsSeq(words) {
		w.Until("a write", func() bool {
			ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
			defer cancel()

			var err error
			keys := w.Nodes()["n1"].Store
			if key, value, isPut := strings.Cut(word, "="); isPut {
				_, err = keys.Put(ctx, "orders", key, []byte(value), 0, nil)
			} else {
				_, err = keys.Delete(ctx, "orders", word[1:], nil)
			}
			return err == nil
		})
	}
}

// diff returns the state of each key that differs, as n1 sees it.
func (w *world) diff(chosen string) (map[string]string, error) {
	k, _ := w.State().Keyspaces.Get("orders")
	states := map[string]string{}
	_, err := w.services["n1"].Diff(w.t.Context(), k, chosen, func(key client.SetAsideKey) error {
		states[key.Key] = key.State
		return nil
	})
	return states, err
}

func (w *world) wantDiff(chosen string, want map[string]string) {
	w.t.Helper()
	if got, err := w.diff(chosen); err != nil || !maps.Equal(got, want) {
		w.t.Errorf("the keys that differ are %v, %v; want %v", got, err, want)
	}
}

// wantVerdicts waits for the judges, and compares all copies.
func (w *world) wantVerdicts(want ...string) {
	w.t.Helper()
	pass(10 * time.Second)

	var got []string
	for _, c := range w.services["n1"].List(w.t.Context(), "").Items {
		got = append(got, fmt.Sprintf("%s %s %d", c.Node, c.Verdict, c.Differing))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("the copies are %q, want %q", got, want)
	}
}

var three = []string{"n1", "n2", "n3"}

const undone, missing, changed = client.KeyUndone, client.KeyMissing, client.KeyChanged

// loseWrites reverts two disks of three. Their nodes write on, before the third one returns.
func (w *world) loseWrites(before, lost, later string, away time.Duration) {
	w.write(before)
	revert := w.snapshot("n1", "n2")
	w.write(lost)
	pass(away)

	w.cutPower()
	revert()
	w.start("n1", "n2")
	w.write(later)
	pass(away)
	w.start("n3")
}

func TestTwoRevertedDisks(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseWrites("same=1 old=1 back=1 both=1 later=1", "old=2 new=2 -back both=2", "both=3 later=3 newer=3", 2*time.Second)
		w.wantVerdicts("n3 lost 4")
		want := map[string]string{"old": undone, "new": undone, "back": undone, "both": changed}
		w.wantDiff("", want)

		w.write("old=4 new=4 -back both=2")
		w.cutPower()
		w.start(three...)
		w.wantVerdicts("n3 lost 4") // later writes hide the proof, but not the verdict

		w.services["n2"].Acknowledge(w.t.Context(), "orders")
		w.wantDiff("", map[string]string{})
		w.wantDiff("n3", map[string]string{"old": changed, "new": changed})
		if losses := w.dirs["n3"].Losses(); losses != nil {
			w.t.Errorf("acknowledged losses: %+v", losses)
		}

		if left := w.services["n2"].Delete(w.t.Context(), "orders"); len(left.Items) > 0 || w.dirs["n3"].HasFiles() {
			w.t.Errorf("after the deletion: %+v", left)
		}
	})
}

func TestForgottenDeletions(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseWrites("back=1 other=1", "-back new=2", "-other", time.Minute)
		w.wantVerdicts("n3 lost 2")
		w.wantDiff("", map[string]string{"back": undone, "new": missing}) // the live shard may have forgotten a deletion of new
	})
}

// A key that a copy lacks counts as deleted, but not if somebody has removed its line.
func TestAShortenedFileDeletesNoKey(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseWrites("back=1 old=1 same=1", "-back old=2", "newer=3", time.Minute)
		w.wantVerdicts("n3 lost 2")

		path := filepath.Join(w.dirs["n3"].Path(), w.dirs["n3"].List()[0].Name)
		text, err := os.ReadFile(path)
		must(w.t, err)
		first, _, _ := strings.Cut(string(text), "\n")
		must(w.t, os.WriteFile(path, []byte(first), 0o600))

		w.wantDiff("", map[string]string{"old": undone})
	})
}

// A pending copy can be neither acknowledged nor deleted.
func TestACopyWithoutItsDeletionsGetsAVerdict(t *testing.T) {
	inWorld(t, three, func(w *world) {
		dir := w.dirs["n2"]
		must(w.t, dir.Save(aside.Origin{Keyspace: "orders"}, someEntries))
		must(w.t, os.Remove(filepath.Join(dir.Path(), dir.List()[0].Name+".deletions")))

		w.wantVerdicts("n2 unconfirmed 1")
	})
}

func TestALossIsProvenThoughAllItsKeysAreOverwritten(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseWrites("counter=1", "counter=2", "counter=9", 2*time.Second)
		w.wantVerdicts("n3 lost 1")
		w.wantDiff("", map[string]string{"counter": changed})
	})
}

func TestOneRevertedDiskOrAPowerCutIsNoLoss(t *testing.T) {
	for _, reverted := range [][]string{nil, {"n1"}, {"n2"}, {"n3"}} {
		inWorld(t, three, func(w *world) {
			w.write("a=1 b=1")
			revert := w.snapshot(reverted...)
			w.write("a=2 -b c=2")

			w.cutPower()
			revert()
			w.start("n1", "n2")
			w.write("d=3")
			w.start("n3")
			w.wantVerdicts()
		})
	}
}

// The leader serves without a witness, and the returning replica is ahead by a write whose commit it has not logged.
func TestATailIsNoProblem(t *testing.T) {
	inWorld(t, three[:2], func(w *world) {
		w.write("a=1")
		revert := w.snapshot("n1")
		w.write("a=2")

		w.cutPower()
		revert()
		w.start("n1")
		w.write("b=3")
		w.start("n2")

		w.wantVerdicts("n2 unconfirmed 1")
		w.wantDiff("", map[string]string{"a": undone})
		if losses := w.dirs["n2"].Losses(); losses != nil {
			w.t.Errorf("the losses are %+v", losses)
		}
	})
}

// loseHistory restarts all nodes and writes. The cluster then goes on from an earlier state, with two disks as they were then.
func (w *world) loseHistory(before, lost, later string) {
	w.write(before)
	revert := w.snapshot("n1", "n2")
	fork := w.State()

	w.cutPower()
	w.start(three...)
	w.write(lost)
	pass(2 * time.Second)

	w.cutPower()
	revert()
	w.Close()
	w.World = storetest.New(w.t, nil)
	w.Replace(fork)
	w.CutPower()
	w.start("n1", "n2")
	row, _ := w.State().Nodes.Get("n3")
	w.Must(fsm.NodeDown{Node: "n3", Incarnation: row.Incarnation, Term: fsmtest.Term})
	w.write(later)

	w.disks["n3"].LostLogs = map[string]uint64{"loss": fork.Index() + 1}
	w.start("n3")
}

// The later write of "both" is in a lower epoch than the lost one, so numbers alone would call it undone.
func TestALostHistory(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseHistory("same=1 old=1 both=1", "old=2 new=2 both=2", "both=3")
		w.wantVerdicts("n3 lost 3")
		w.wantDiff("", map[string]string{"old": undone, "new": undone, "both": changed})
	})
}

func TestKeysThatDifferAfterALostHistoryAreInDoubt(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseHistory("both=1", "both=2", "both=3")
		w.wantVerdicts("n3 in_doubt 1")
	})
}

func TestALostHistoryWithoutLostKeysIsNoLoss(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.loseHistory("same=1", "", "newer=3")
		w.wantVerdicts("n3 no_loss 0")
	})
}

func TestFilesOfRelease060(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.write("same=1 old=1")
		for name, text := range map[string]string{
			"orders.0.20261201T101500Z-2.jsonl": `{"key":"new","revision":999999999999,"value":"2"}
{"key":"old","revision":999999999998,"value":"2"}
{"key":"same","revision":5,"value":"1"}
{"key":"expired","revision":6,"expiresAt":"1971-01-01T00:00:00Z","value":"1"}
` + `{"key":"large","revision":7,"value":"` + strings.Repeat("x", 1<<20) + `"}`,
			"orders.deleted.0.20261201T101500Z.jsonl": `{"key":"obsolete","revision":5,"value":"1"}`,
			"wanted.jsonl": "an operator's own file",
		} {
			must(w.t, os.WriteFile(filepath.Join(w.dirs["n2"].Path(), name), []byte(text), 0o600))
		}

		w.wantVerdicts("n2 unknown 0", "n2 obsolete 0")
		w.wantDiff("", map[string]string{"new": missing, "old": changed, "large": missing})
		if losses := w.dirs["n2"].Losses(); losses != nil {
			w.t.Errorf("a file proves nothing, but the losses are %+v", losses)
		}
	})
}

func TestADamagedFileIsNamed(t *testing.T) {
	inWorld(t, three, func(w *world) {
		const name, first = "orders.0.20261201T101500Z.jsonl", `{"key":"a","value":"1"}` + "\n"
		for _, second := range []string{`{"key":"b","val`, `{"key":"b","base64":"?"}`, "{}", "\x00\x00", "[1]"} {
			must(w.t, os.WriteFile(filepath.Join(w.dirs["n2"].Path(), name), []byte(first+second), 0o600))
			if _, err := w.diff(""); err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "line 2") {
				w.t.Errorf("%q: %v", second, err)
			}
		}
	})
}

func TestASilentNodeIsNamed(t *testing.T) {
	inWorld(t, three, func(w *world) {
		w.Kill("n3")
		if list := w.services["n1"].Delete(w.t.Context(), "orders"); fmt.Sprint(list.SilentNodes) != "[n3]" {
			w.t.Errorf("the silent nodes are %v", list.SilentNodes)
		}
	})
}
