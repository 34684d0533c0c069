// Package rounds lets the turns for one owner go to it together (ADR 154). They then also reach the log and the replicas
// together, and share system calls and wake-ups at each station.
//
//	Join ── few are under way, the round is overdue, or the handlers are slow ──► goes at once
//	  └──── otherwise ──► waits ── few are left, or the round gets overdue ──► begins the next round with all that wait
package rounds

import (
	"sync"
	"time"
)

const (
	// A round holds up the next one while it has at least few turns under way, and more than one in stragglerShare.
	few            = 3
	stragglerShare = 6
	// It does so for patiencePerTurn for each of its turns, and for maxPatience at most.
	patiencePerTurn = 4 * time.Millisecond
	maxPatience     = 40 * time.Millisecond
)

// Gate forms the rounds of one owner. Its zero value is ready for use.
type Gate[Turn any] struct {
	mu sync.Mutex
	// current has begun, and next has the turns that wait. Either may be nil.
	current, next *Round[Turn]
	// timer begins the next round once the current one is overdue.
	timer *time.Timer
	pace  pace
}

// Round is a set of turns that are under way together.
type Round[Turn any] struct {
	gate *Gate[Turn]
	// waiting has its turns until begin gets them, and size is their number from then on.
	waiting []Turn
	begin   func([]Turn)
	size    int
	began   time.Time
	// present counts the turns that have not left it.
	present int
}

// Join adds a turn to a round, and reports whether it must wait. If so, the begin function of one waiting turn gets them all,
// and must not block. [Round.Leave] must follow.
func (g *Gate[Turn]) Join(turn Turn, begin func([]Turn)) (r *Round[Turn], mustWait bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.next == nil {
		if g.current == nil || g.current.present == 0 || g.current.patience() <= 0 {
			g.current = &Round[Turn]{gate: g, began: time.Now()}
		}
		if g.current.present < few || !g.pace.isQuick() {
			g.current.present++
			return g.current, false
		}

		g.next = &Round[Turn]{gate: g, begin: begin}
		g.timer = time.AfterFunc(g.current.patience(), g.next.beginOnce)
	}

	g.next.waiting = append(g.next.waiting, turn)
	g.next.present++
	return g.next, true
}

// NoteReply records how long the owner has taken for a turn, in a round or not.
func (g *Gate[Turn]) NoteReply(took time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pace.note(took)
}

// Leave ends a turn's part in its round.
func (r *Round[Turn]) Leave() {
	g := r.gate
	g.mu.Lock()
	r.present--
	next, isNearlyOver := g.next, r == g.current && r.present < max(few, r.size/stragglerShare)
	g.mu.Unlock()

	if next != nil && isNearlyOver {
		next.beginOnce()
	}
}

// patience returns for how much longer the round may hold up the next one.
func (r *Round[Turn]) patience() time.Duration {
	return min(time.Duration(max(r.size, few))*patiencePerTurn, maxPatience) - time.Since(r.began)
}

// beginOnce begins a round, unless it has begun.
func (r *Round[Turn]) beginOnce() {
	g := r.gate
	g.mu.Lock()
	if g.next != r {
		g.mu.Unlock()
		return
	}

	g.timer.Stop()
	g.current, g.next = r, nil
	turns := r.waiting
	r.waiting, r.size, r.began = nil, len(turns), time.Now()
	g.mu.Unlock()

	r.begin(turns)
}
