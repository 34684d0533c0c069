package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// The load of turns with several runs. Each cart has a number, and one line that is named after it. A request sends the
// number and its program's version to the other cart, which echoes them, and then reads its own lines. The answering turn
// reads its lines too. So each run can check its results against the state and the version that it has itself.

const (
	cartPrefix = "cart-"

	runsShareAState   = "all runs of a turn see one state"
	runsShareAVersion = "all runs of a turn go to one version"
)

const (
	// BugLiveSnapshot: a turn that only reads gets its pages from the key's newest state.
	BugLiveSnapshot Bug = "a snapshot shows later writes"
	// BugAnyVersion: a turn's later runs go to whichever version owns the key.
	BugAnyVersion Bug = "a turn continues at another version"
)

// CartStats count the last runs of turns that only read, whose key had changed since the first, and the runs that a new
// version has refused.
type CartStats struct{ Overtaken, Redeployed int }

func isCart(key string) bool { return strings.HasPrefix(key, cartPrefix) }

// cartLoad runs beside the load of turns, and under its faults.
type cartLoad struct {
	t *turnLoad
	// newest has, by key, the number that its last run has seen.
	newest sync.Map
}

// isOn reports whether a run has carts. Any other bug is left to the checks of turns.
func (l *cartLoad) isOn() bool {
	bug := l.t.w.opt.Bug
	return bug == BugNone || bug == BugLiveSnapshot || bug == BugAnyVersion
}

// run changes and reads two carts until ctx ends. Their program makes all checks.
func (l *cartLoad) run(ctx context.Context) {
	c := &loadClient{w: l.t.w, rng: l.t.w.newRand(7700)}
	for l.isOn() && pause(ctx, between(c.rng, time.Millisecond, 400*time.Millisecond)) == nil {
		key, entry := cartPrefix+itoa(c.rng.IntN(2)), c.node()
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			l.t.requests.Go(func() { _, _ = askCounts(context.WithoutCancel(ctx), entry, method, key) })
		}
	}
}

// cartMark is what a run knows of itself.
type cartMark struct{ Number, Version int }

// cartTurn has the fields of a turn that a cart reads.
type cartTurn struct {
	Key, Kind, Method string
	Body              json.RawMessage
	Values            struct{ Number int }
	Reads             []struct {
		Body   cartMark
		Values map[string]int
	}
}

// programOf returns the program of carts in a version.
func (l *cartLoad) programOf(release fsm.Release) func(string, []byte) (*turnRun, []byte, error) {
	return func(_ string, text []byte) (*turnRun, []byte, error) {
		var turn cartTurn
		if err := json.Unmarshal(text, &turn); err != nil {
			return nil, nil, err
		}

		reply, err := json.Marshal(l.replyTo(&turn, cartMark{turn.Values.Number, release.Version}))
		return &turnRun{}, reply, err
	}
}

func (l *cartLoad) replyTo(turn *cartTurn, own cartMark) map[string]any {
	isQuestion, reads := turn.Kind == "question", turn.Reads
	if len(reads) == 0 {
		l.newest.Store(turn.Key, own.Number)
	}
	if !isQuestion {
		if len(reads) == 0 {
			other := map[string]string{cartPrefix + "0": cartPrefix + "1", cartPrefix + "1": cartPrefix + "0"}[turn.Key]
			return map[string]any{"read": map[string]any{"key": other, "body": own}}
		}
		l.checkEcho(turn.Key, reads[0].Body, own)
		reads = reads[1:]
	}
	if len(reads) == 0 {
		return map[string]any{"read": map[string]any{"prefix": "lines/"}}
	}
	l.checkLines(turn.Key, reads[0].Values, own)

	if turn.Method == http.MethodPost {
		next := own.Number + 1
		return map[string]any{"body": struct{}{}, "values": map[string]any{"number": next, lineOf(next): next, lineOf(own.Number): nil}}
	}
	if newest, _ := l.newest.Load(turn.Key); newest.(int) > own.Number {
		l.count(CartStats{Overtaken: 1})
	}
	return map[string]any{"status": http.StatusOK, "body": turn.Body}
}

func lineOf(number int) string { return fmt.Sprint("lines/", number) }

func (l *cartLoad) checkEcho(key string, echo, own cartMark) {
	if echo.Number != own.Number {
		l.t.w.violate(runsShareAState, "%s has asked with the number %d, and has got the answer with %d", key, echo.Number, own.Number)
	}
	if echo.Version != own.Version {
		l.t.w.violate(runsShareAVersion, "version %d of %s has got the answer for version %d", own.Version, key, echo.Version)
	}
}

func (l *cartLoad) checkLines(key string, lines map[string]int, own cartMark) {
	want := map[string]int{}
	if own.Number > 0 {
		want[lineOf(own.Number)] = own.Number
	}
	if !maps.Equal(lines, want) {
		l.t.w.violate(runsShareAState, "%s has the number %d, and has read the lines %v", key, own.Number, lines)
	}
}

func (l *cartLoad) count(more CartStats) {
	w := l.t.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Turns.Carts.add(more)
}

func (s *CartStats) add(o CartStats) {
	s.Overtaken += o.Overtaken
	s.Redeployed += o.Redeployed
}

// plant returns a process's store with the planted bug of snapshots, if there is one.
func (l *cartLoad) plant(s turns.Store) turns.Store {
	if l.t.w.opt.Bug != BugLiveSnapshot {
		return s
	}
	return storeWithoutSnapshots{s}
}

type storeWithoutSnapshots struct{ turns.Store }

// Apply implements [turns.Store].
func (s storeWithoutSnapshots) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	step := *original
	if step.AfterRun != nil && isCart(step.Key) {
		step.AfterRun = func(func() turns.Snapshot) {
			original.AfterRun(func() turns.Snapshot { return liveSnapshot{s.Store, original} })
		}
	}
	return s.Store.Apply(ctx, &step)
}

// liveSnapshot reads the shard of a step anew.
type liveSnapshot struct {
	store turns.Store
	of    *turns.Step
}

// Read implements [turns.Snapshot].
func (s liveSnapshot) Read(ctx context.Context, run func(entries.Values) error) error {
	read := func(shard entries.Shard, _ time.Time) (entries.Result, error) { return entries.Result{}, run(shard) }
	_, err := s.store.Apply(ctx, &turns.Step{Group: s.of.Group, Key: s.of.Key, OnlyReads: true, Run: read})
	return err
}

// Release implements [turns.Snapshot].
func (liveSnapshot) Release() {}
