package sim

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// The checks of listeners.
const (
	framesKeepOrder   = "frames take effect once and in order"
	listenersGetAll   = "a listener gets everything once and in order"
	postsAreCommitted = "only committed frames are published"
	oneClosingEach    = "a listener has exactly one closing turn"
	connectionsLast   = "only an outage closes a connection"
)

// shortestOutage is for how long a listener must have got nothing before its node may call it lost.
const shortestOutage = 10 * time.Second

// ListenerStats count what the checks of listeners had to check.
type ListenerStats struct {
	// Opened and Frames count the openings and frames that have taken effect, and Delivered the frames that listeners have got.
	Opened, Frames, Delivered int
	// These count connections: those that have waited for all their frames, those that have got frames from several leaders,
	// and those that a turn has closed.
	CaughtUp, AcrossLeaders, ByProgram int
	// Lost counts the closing turns with that reason, and OfDeadNodes the connections that have ended with their process.
	Lost, OfDeadNodes int
}

func (s *ListenerStats) add(o ListenerStats) {
	s.Opened += o.Opened
	s.Frames += o.Frames
	s.Delivered += o.Delivered
	s.CaughtUp += o.CaughtUp
	s.AcrossLeaders += o.AcrossLeaders
	s.ByProgram += o.ByProgram
	s.Lost += o.Lost
	s.OfDeadNodes += o.OfDeadNodes
}

// listenerCheck compares the connections with the runs that have taken effect.
type listenerCheck struct {
	program *roomProgram
	// runs has each room's runs that have taken effect, in their order, and lives what those have done to each listener.
	runs      map[string][]*roomRun
	hasEffect map[*roomRun]bool
	lives     map[string]*listenerLife

	stats ListenerStats
	firstViolations
}

// listenerLife is what the runs of a room say about one listener.
type listenerLife struct {
	openings, closings []*roomRun
	frames             int
	// isEnded says that a turn has closed it, or that it has had its closing turn.
	isEnded bool
}

// check checks the guarantee of listeners. All connections must have ended, and no work may be left.
func (l *listenerLoad) check(ctx context.Context) {
	c := &listenerCheck{
		program: &l.program, runs: map[string][]*roomRun{}, hasEffect: map[*roomRun]bool{}, lives: map[string]*listenerLife{},
		firstViolations: firstViolations{},
	}
	for n := range roomCount {
		key := roomPrefix + itoa(n)
		state := l.t.readCounts(ctx, key)
		if state == nil {
			return
		}

		c.runs[key] = l.program.run(state["run"]).lineage()
		for _, r := range c.runs[key] {
			c.follow(r)
		}
	}

	for id, life := range c.lives {
		c.checkLife(id, life)
	}
	for _, conn := range l.connections {
		c.checkConnection(conn)
	}

	w := l.t.w
	for check, text := range c.firstViolations {
		w.violate(check, "%s", strings.TrimPrefix(text, check+": "))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Turns.Listeners = c.stats
}

func (c *listenerCheck) lifeOf(id string) *listenerLife {
	if c.lives[id] == nil {
		c.lives[id] = &listenerLife{}
	}
	return c.lives[id]
}

// follow applies a room's next run to its listeners. A frame must be the next one of a listener that is open.
func (c *listenerCheck) follow(r *roomRun) {
	c.hasEffect[r] = true
	if r.status >= http.StatusInternalServerError {
		c.violate(errorsAreFinal, "%s took effect", r)
	}

	switch {
	case r.accepts():
		life := c.lifeOf(r.listener)
		life.openings = append(life.openings, r)
	case r.kind == durablekeys.KindClose:
		life := c.lifeOf(r.listener)
		life.closings = append(life.closings, r)
		life.isEnded = true
	case r.kind == durablekeys.KindFrame:
		life := c.lifeOf(r.listener)
		if len(life.openings) == 0 || life.isEnded || r.frame != life.frames+1 {
			c.violate(framesKeepOrder, "%s took effect after frame %d; the listener had ended: %t", r, life.frames, life.isEnded)
		}
		life.frames = r.frame
	}

	if r.closes != "" {
		c.lifeOf(r.closes).isEnded = true
	}
}

// checkLife also covers the listeners whose clients have never learned that they were accepted.
func (c *listenerCheck) checkLife(id string, life *listenerLife) {
	if len(life.openings) != 1 || len(life.closings) != 1 {
		c.violate(oneClosingEach, "listener %.8s has the openings %v and the closing turns %v", id, life.openings, life.closings)
		return
	}

	c.stats.Opened++
	c.stats.Frames += life.frames
	if life.closings[0].reason == durablekeys.Lost {
		c.stats.Lost++
	}
}

func (c *listenerCheck) checkConnection(conn *connection) {
	c.checkReason(conn)
	if !c.hasEffect[conn.opening] {
		c.violate(postsAreCommitted, "the opening has had no effect of %s", conn)
		return
	}

	leaders := map[string]bool{}
	for _, p := range conn.got {
		r := c.program.run(p.Run)
		if !c.hasEffect[r] {
			c.violate(postsAreCommitted, "%s has got a frame of %s, which has had no effect", conn, r)
			return
		}
		leaders[r.node] = true
	}

	c.checkPosts(conn)
	c.checkTaken(conn)

	c.stats.Delivered += len(conn.got)
	if conn.hasCaughtUp {
		c.stats.CaughtUp++
	}
	if conn.isAbandoned {
		c.stats.OfDeadNodes++
	}
	if len(leaders) > 1 {
		c.stats.AcrossLeaders++
	}
}

// checkPosts checks that a connection has got the beginning of what was published to it, and all of it if a turn has closed it.
func (c *listenerCheck) checkPosts(conn *connection) {
	want, isClosed := postsAfter(conn.opening, c.runs[conn.key])
	for n, p := range conn.got {
		if n >= len(want) || p != want[n] {
			c.violate(listenersGetAll, "%s has got %+v in the place of %+v", conn, p, want[n:min(n+1, len(want))])
			return
		}
	}

	if conn.reason != durablekeys.ByProgram {
		return
	}
	c.stats.ByProgram++
	if !isClosed || !slices.Equal(conn.got, want) {
		c.violate(listenersGetAll, "%s was sent %d frames; closed by a turn: %t", conn, len(want), isClosed)
	}
}

// checkTaken checks that no frame was lost silently. A node accepts those of a listener that its key has ended, until it learns of that.
func (c *listenerCheck) checkTaken(conn *connection) {
	life := c.lives[conn.opening.listener]
	isEndedByKey := slices.ContainsFunc(life.closings, func(r *roomRun) bool {
		return r.reason == durablekeys.ByProgram || r.reason == durablekeys.Lost
	})
	if life.frames < conn.taken && !isEndedByKey {
		c.violate(framesKeepOrder, "only %d frames have taken effect of %s", life.frames, conn)
	}
}

// checkReason checks that the node has not kept the guarantee by closing. No run restores or deletes a room.
func (c *listenerCheck) checkReason(conn *connection) {
	switch conn.reason {
	case "", durablekeys.ByProgram, durablekeys.FrameFailed:
	case durablekeys.Lost:
		if silence := conn.closedAt.Sub(conn.gotAt); silence < shortestOutage {
			c.violate(connectionsLast, "%s was closed %s after its last frame", conn, silence)
		}
	default:
		c.violate(connectionsLast, "%s was closed at %s", conn, clockOf(conn.closedAt))
	}
}
