package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// gatekeeper is a sender that gives a round to each run that may wait.
type gatekeeper struct {
	w *world
	// present counts the runs that have not left their rounds.
	present atomic.Int64

	mu   sync.Mutex
	runs []string
}

func (w *world) keepGate() *gatekeeper {
	g := &gatekeeper{w: w}
	w.program.Store(new(durablekeys.TurnSender(g)))
	return g
}

func (g *gatekeeper) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	var t turn
	_ = json.Unmarshal(run.JSON, &t)
	text := t.Kind
	if run.MayWait {
		text += " may wait"
		run.Round = g
		g.present.Add(1)
	}
	if run.IsSuspect {
		text += " as a suspect"
	}

	g.mu.Lock()
	g.runs = append(g.runs, text)
	g.mu.Unlock()
	return g.w.runUsual(ctx, run)
}

func (g *gatekeeper) Leave() { g.present.Add(-1) }

// wantRuns checks the runs since its last call, and that each has left its round once.
func (g *gatekeeper) wantRuns(want ...string) {
	g.w.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()

	if !slices.Equal(g.runs, want) || g.present.Load() != 0 {
		g.w.t.Fatalf("the runs are %q, want %q; %d are in their rounds", g.runs, want, g.present.Load())
	}
	g.runs = nil
}

func TestOnlyTheRequestsOfIdleKeysWaitForARound(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		g := w.keepGate()
		w.post("a", send("b", "hello"))
		pass(time.Second)
		w.state("a")
		g.wantRuns("request may wait", "message", "request may wait")

		release := w.holdRuns(isPost)
		results := []<-chan string{w.begin("POST", "a", "{}"), w.begin("POST", "a", "{}"), w.begin("POST", "a", "{}")}
		release()
		for _, result := range results {
			<-result
		}
		g.wantRuns("request may wait", "request", "request")
	})
}

func TestEachRunLeavesItsRound(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		g := w.keepGate()
		for body, runs := range map[string]int{
			`{}`: 1, `{"status": 500}`: 1, `{"values": 5}`: 1, `{"read": {"prefix": "items/"}}`: 2,
		} {
			w.post("a", body)
			g.wantRuns(slices.Repeat([]string{"request may wait"}, runs)...)
		}
	})
}

func TestARunStaysInItsRoundUntilItsCommit(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		g := w.keepGate()
		w.delayCalls(w.leader("a"), 50*time.Millisecond)

		result := w.begin("POST", "a", "{}")
		w.want(fmt.Sprint(len(w.runsOf("a", "request")), g.present.Load()), "1 1")
		w.want(<-result, "200 1")
		g.wantRuns("request may wait")
	})
}

func TestTheRepeatAfterALostOwnerIsASuspect(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		g := w.keepGate()
		var runs atomic.Int64
		w.beforeRuns(func(context.Context, turn) error {
			if runs.Add(1)%2 == 1 {
				return fsm.Errorf(durablekeys.OwnerLost, "", "", "lost")
			}
			return nil
		})

		for _, method := range []string{"POST", "GET"} {
			if got := w.ask(w.follower("a"), method, "a", ""); !strings.HasPrefix(got, "200 ") {
				t.Errorf("a %s has got %q", method, got)
			}
			g.wantRuns("request may wait", "request may wait as a suspect")
		}
	})
}
