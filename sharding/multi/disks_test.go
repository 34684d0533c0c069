package multi_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// restartTime is how long a machine with a damaged disk is down, in milliseconds. It is more than the nodes' clocks differ.
const restartTime = 100

// image is a disk at one moment.
type image struct {
	first int
	notes [][]byte
}

func (n *node) takeImage() image { return image{n.first, slices.Clone(n.notes[:n.synced-n.first])} }

// written is a write that a copy has made.
type written struct {
	replica.Entry
	origin multi.Origin
}

// diskStep takes an image of a node's disk, damages the disk, or lets the copies forget their deletions.
func (w *world) diskStep(i int) {
	n := w.nodes[i]
	isDown := func(n *node) bool { return !n.up }
	switch a := w.r.IntN(8); {
	case !n.copy.Serves() && w.r.IntN(4) > 0: // mostly a disk that matters
	case a < 4 && n.image == nil:
		w.writeEntries(i, &replica.Entry{Key: w.keys[0]})
		w.sync(i)
		n.image = new(n.takeImage())
		w.say("an image is taken of %s", n.name)
	case a < 6 && (a == 0 || (n.image != nil && !w.isDamaged)) && !slices.ContainsFunc(w.nodes[:], isDown):
		w.writeEntries(i, &replica.Entry{Key: w.keys[0], Deleted: true})
		w.forgetEverywhere()
		if !w.isDamaged && n.image != nil && w.r.IntN(2) == 0 {
			w.revert(i, *n.image)
		}
	case w.isDamaged: // one disk between two rests
	case a < 7 && n.image != nil:
		w.revert(i, *n.image)
	case a == 7 && n.synced > n.tail:
		keep := n.tail + w.r.IntN(n.synced-n.tail)
		w.revert(i, image{n.first, slices.Clone(n.notes[:keep-n.first])})
	}
}

// forgetEverywhere gives the copies the time to forget all their deletions.
func (w *world) forgetEverywhere() {
	w.net = nil
	for range 3 { // the first rounds only raise the marks
		w.exchange()
		for i := range w.nodes {
			w.forget(i)
		}
	}
}

// revert ends a process, and puts an earlier image in the place of its disk. Messages of the process are still under way.
func (w *world) revert(i int, to image) {
	n := w.nodes[i]
	w.crash(i, 0)
	n.first, n.notes = to.first, to.notes
	n.synced = n.end()
	w.clock += restartTime
	w.counts.reverts++

	var disks []*multi.Copy
	for _, o := range w.nodes {
		if o.id != "" && slices.Contains(w.row().InSync, o.store) {
			disk := *o
			disk.notes = o.notes[:o.synced-o.first]
			w.load(&disk)
			disks = append(disks, disk.copy)
		}
	}

	// Clients can still rely on the writes that are on the disk of any in-sync copy.
	w.acknowledged = slices.DeleteFunc(w.acknowledged, func(e written) bool {
		return !slices.ContainsFunc(disks, func(c *multi.Copy) bool { return c.Covers(e.origin, e.Number) })
	})
	for _, key := range keys {
		w.best[key] = replica.Entry{Deleted: true}
	}
	for _, e := range w.acknowledged {
		w.expect(e.Entry)
	}
	w.isDamaged = true
	w.say("the disk of %s has lost writes", n.name)
}

// checkReports checks that only a damaged disk is blamed, and that no copies differ.
func (w *world) checkReports(n *node) {
	if !n.up {
		return
	}
	if n.copy.TakeLostWrites() && w.counts.reverts == 0 {
		w.fail("%s blames its disk", n.name)
	}
	if stores := n.copy.Differing(); len(stores) > 0 {
		w.fail("%s differs from the stores %v, and has %s", n.name, stores, w.shows(n))
	}
}

// replicated returns a world whose three copies have some keys, and an image of n0's disk with them.
func replicated(t *testing.T, keys ...string) (*world, image) {
	w := three(t)
	w.moveTo("n2", "n1", "n0") // a restart of the row's leader would change the row
	for _, key := range keys {
		w.put(1, &replica.Entry{Key: key})
	}
	w.exchange()
	return w, w.nodes[0].takeImage()
}

func (w *world) moveTo(target ...string) {
	w.do(fsm.PlanReplicas{Term: 1, Keyspace: "k", Plans: []fsm.ReplicaPlan{{Version: w.row().Version, Target: target}}})
	w.exchange()
}

func (w *world) put(i int, e *replica.Entry) {
	w.clock += restartTime
	w.nodes[i].copy.Write(w.now(w.nodes[i]), e)
	w.sync(i)
}

// deleteForGood deletes a key, and lets all copies forget the deletion.
func (w *world) deleteForGood(t *testing.T, key string) {
	t.Helper()
	w.put(1, &replica.Entry{Key: key, Deleted: true})
	w.forgetEverywhere()
	if w.nodes[1].copy.Newest(key) != nil {
		t.Fatal("the deletion was not forgotten")
	}
}

func (w *world) restart(i int) {
	w.sync(i)
	w.crash(i, 0)
	w.start(i)
}

// shorten writes a node's shard anew, drops all older notes, and restarts the node.
func (w *world) shorten(i int) {
	n := w.nodes[i]
	begin := n.end()
	for !n.copy.Clean() {
		continue
	}
	n.notes, n.first = n.notes[begin-n.first:], begin
	w.restart(i)
}

// wantKeys compares the keys that have values on some nodes.
func (w *world) wantKeys(t *testing.T, want string, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		var got []string
		w.nodes[i].copy.Scan("", func(e *replica.Entry) bool {
			got = append(got, e.Key)
			return true
		})
		if strings.Join(got, " ") != want {
			t.Errorf("n%d has the keys %q, want %q", i, got, want)
		}
	}
}

func TestRevertedCopyDropsDeletedKeys(t *testing.T) {
	w, old := replicated(t, "deleted", "kept", "more")
	w.deleteForGood(t, "deleted")
	w.shorten(1)
	w.shorten(2)

	w.revert(0, old)
	w.start(0)
	w.put(0, &replica.Entry{Key: "unreplicated"})
	w.exchange()
	w.wantKeys(t, "kept more unreplicated", 0, 1, 2)
	for i := range 3 {
		if got := w.nodes[i].copy.TakeLostWrites(); got != (i == 0) {
			t.Errorf("n%d reports lost writes: %t", i, got)
		}
	}

	w.restart(0)
	w.wantKeys(t, "kept more unreplicated", 0)
}

// The log may end anywhere within the repair, and the copy may be in the middle of writing its shard anew.
func TestRevertedCopyCrashesDuringRepair(t *testing.T) {
	for lost := range 6 {
		w, old := replicated(t, "deleted", "kept")
		w.deleteForGood(t, "deleted")
		w.revert(0, old)
		w.start(0)

		n := w.nodes[0]
		n.copy.Clean()
		w.asks(0, 1)
		w.wantKeys(t, "kept", 0)

		w.revert(0, image{n.first, n.notes[:len(n.notes)-lost]})
		w.start(0)
		w.exchange()
		w.wantKeys(t, "kept", 0, 1, 2)
	}
}

// The reverted copy hears only from one that has never had the deletion.
func TestRevertedCopyAsksANewCopy(t *testing.T) {
	w, old := replicated(t, "deleted", "kept")
	w.deleteForGood(t, "deleted")
	w.moveTo("n1", "n0", "n3")

	w.revert(0, old)
	w.start(0)
	w.asks(0, 3)
	w.wantKeys(t, "kept", 0)
}

func TestRevertedCopyGetsItsOwnWritesBack(t *testing.T) {
	w, _ := replicated(t)
	w.put(0, &replica.Entry{Key: "first"})
	old := w.nodes[0].takeImage()
	w.put(0, &replica.Entry{Key: "lost"})
	w.asks(2, 0)

	w.revert(0, old)
	w.start(0)
	for i := 1; i < 3; i++ { // n0 hears of the write, and has not fetched it yet
		w.see(i, len(w.states)-1)
		w.asks(i, 0)
	}
	w.put(0, &replica.Entry{Key: "new"})
	w.exchange()
	w.wantKeys(t, "first lost new", 0, 1, 2)
}

// A write of the earlier process arrives at a member after that has responded to the new one.
func TestRevertedCopyHasAWriteUnderWay(t *testing.T) {
	for _, knowsRestart := range []bool{false, true} {
		w, _ := replicated(t)
		w.put(0, &replica.Entry{Key: "first"})
		w.exchange()
		old := w.nodes[0].takeImage()
		w.put(0, &replica.Entry{Key: "late"})
		late := w.nodes[0].copy.Answer(w.nodes[1].copy.Ask(w.nodes[0].store))

		w.revert(0, old)
		w.start(0)
		for i := 1; i < 3; i++ {
			if knowsRestart {
				w.see(i, len(w.states)-1)
			}
			w.asks(0, i)
		}
		w.nodes[1].copy.Take(late)
		w.put(0, &replica.Entry{Key: "new"})
		w.exchange()
		w.wantKeys(t, map[bool]string{false: "first late new", true: "first new"}[knowsRestart], 0, 1, 2)
	}
}

func TestRestartKeepsTheOrigin(t *testing.T) {
	w, _ := replicated(t, "deleted")
	w.put(0, &replica.Entry{Key: "k"})
	w.put(1, &replica.Entry{Key: "deleted", Deleted: true})
	w.exchange()
	before := w.nodes[0].copy.Origins()

	w.restart(0)
	w.forget(0)
	w.asks(0, 1) // which has not seen the restart yet
	if !w.nodes[0].copy.ShouldAsk(w.nodes[1].store) {
		t.Error("an unchecked copy does not ask again")
	}
	w.exchange()
	w.put(0, &replica.Entry{Key: "k"})
	if after := w.nodes[0].copy.Origins(); after != before {
		t.Errorf("the shard has %d origins after a restart, and had %d", after, before)
	}
}

// A new origin is unknown to the others, but they lack no forgotten deletion of it.
func TestNewOriginNeedsNoFullWalk(t *testing.T) {
	w, _ := replicated(t, "deleted", "kept", "more")
	w.deleteForGood(t, "deleted")
	w.restart(0)
	w.put(0, &replica.Entry{Key: "new"})
	w.asks(1, 0)
	w.wantKeys(t, "kept more new", 1)
}

// claimLostWrite makes n0 a copy whose marks cover a write that it lacks, as release 0.5.0 did after a lost tail.
func (w *world) claimLostWrite(e *replica.Entry) {
	n := w.nodes[0]
	w.put(0, e)
	lost := len(n.notes) - 1
	w.put(0, &replica.Entry{Key: "later"})
	w.exchange()
	w.revert(0, image{n.first, slices.Delete(slices.Clone(n.notes), lost, lost+1)})
	w.start(0)
}

func TestCopiesThatDifferAreNamed(t *testing.T) {
	w, _ := replicated(t)
	w.claimLostWrite(&replica.Entry{Key: "lost"})
	w.exchange()
	for i, want := range []int{2, 1, 1} {
		if got := w.nodes[i].copy.Differing(); len(got) != want {
			t.Errorf("n%d differs from the stores %v, want %d", i, got, want)
		}
	}
	w.wantKeys(t, "later lost", 1, 2)

	w.put(1, &replica.Entry{Key: "lost"})
	w.exchange()
	for i := range 3 {
		if got := w.nodes[i].copy.Differing(); len(got) > 0 {
			t.Errorf("n%d still differs from the stores %v", i, got)
		}
	}
}

func TestExpiringValuesDifferUntilTheyExpire(t *testing.T) {
	const hour = 3_600_000
	w, _ := replicated(t)
	w.claimLostWrite(&replica.Entry{Key: "session", At: hour})
	w.exchange()
	c, peer := w.nodes[0].copy, w.nodes[1].store
	if got := c.Differing(); len(got) != 2 || c.ShouldAsk(peer) {
		t.Errorf("n0 differs from the stores %v, and asks again: %t", got, c.ShouldAsk(peer))
	}

	w.clock += hour
	if c.SetTime(w.clock); !c.ShouldAsk(peer) {
		t.Error("n0 does not compare again")
	}
	w.exchange()
	if got := c.Differing(); len(got) > 0 {
		t.Errorf("n0 still differs from the stores %v", got)
	}
}

func TestRevertedCopyKeepsWhatCannotHaveBeenForgotten(t *testing.T) {
	w, _ := replicated(t, "deleted")
	w.deleteForGood(t, "deleted")
	w.claimLostWrite(&replica.Entry{Key: "lost"})
	w.exchange()

	c := w.nodes[2].copy
	c.Take(w.nodes[0].copy.Answer(c.Ask(w.nodes[0].store).WithoutMarks())) // a full walk
	w.wantKeys(t, "later lost", 2)
}

type noJournal struct{}

func (noJournal) Note(replica.ID, multi.Change) uint64 { return 0 }

// A store that was cut off speaks by a history that the cluster has lost. It then restarts, and speaks by a lower revision.
func TestRestartAfterLostHistoryIsHeard(t *testing.T) {
	const before, attached, lost = 10, 20, 100
	see := func(c *multi.Copy, store, since, revision uint64) *multi.Copy {
		members := []multi.Member{{Store: 1, Since: 1, Target: true}, {Store: 2, Since: since, Target: true}}
		c.See(fsm.Replicas{Version: 1, Leader: 1, InSync: []uint64{1, 2}}, store, members, revision)
		return c
	}
	empty := func() *multi.Copy { return multi.New(replica.ID{}, noJournal{}, replica.Limits{}) }

	kept := see(empty(), 1, 1, before)
	kept.Answer(see(empty(), 2, 1, lost).Ask(1))
	see(kept, 1, attached, attached)

	restarted := see(empty(), 2, attached, attached)
	restarted.Write(1, &replica.Entry{Key: "k"})
	kept.Answer(restarted.Ask(1))
	if !kept.Lacks(2) {
		t.Error("the write of the restarted store is never fetched")
	}
}
