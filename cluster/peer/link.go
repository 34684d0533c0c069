package peer

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// A link is the way from this node to another. It is probed only after real traffic has failed on it.
//
//	          a dial fails, or a reply is overdue            a probe fails, but the node is shown to run
//	unwatched ───────────────────────────────────► suspect ─────────────────────────────────────────────► broken
//	    ▲                                           │   ▲                                                   │
//	    └────────────── traffic has stopped failing ┘   └──────────── probes pass, or show nothing any more ┘

// How many probes in a row it takes to change a link's state.
const (
	probesToHeal   = 2 // that pass
	probesToForget = 3 // that show nothing
)

// silencesToReport is how long probes must have found a link broken before it is reported.
const silencesToReport = 5

// BrokenLink is a node that runs, but that this one cannot reach directly.
type BrokenLink struct {
	Node, Addr string
	Since      time.Time
	// OnlyLarge says that small packets arrive, as on a path with a wrong MTU.
	OnlyLarge bool
	// Via is the node through which the [Bulk] lane goes meanwhile, or "".
	Via string
}

// link is what this node knows of the way to another.
type link struct {
	node string
	// heard is when a frame last came from the node directly, as the port's uptime; 0 for never.
	heard atomic.Int64
	// incarnation is that of the last handshake with the node, by any route.
	incarnation atomic.Uint64
	// via is that of the state, for callers without the lock; nil for none.
	via   atomic.Pointer[string]
	fence fence

	mu        sync.Mutex
	isWatched bool // a goroutine probes it
	hasFailed bool // traffic has, since the last probe
	state     linkState
	session   *Stream // the newest that this node has dialled; nil for none
}

// linkState sums up the recent probes of a link. The zero value is a link without a known fault.
type linkState struct {
	last       linkVerdict
	fault      probeResult // the last one that found the link broken; once reported, the last that repeated a verdict
	since      time.Time
	isReported bool
	via        string

	// Counts of probes in a row.
	passed, unclear, withoutRelay int
}

// after returns the state after one more probe. A verdict counts only when it is repeated, because a node that
// stops or starts during a probe makes one kind of fault look like the other.
func (s linkState) after(r probeResult) linkState {
	s.via, s.withoutRelay = s.relayAfter(r)

	switch r.verdict {
	case linkWorks:
		s.unclear = 0
		s.passed++
	case linkUnclear:
		s.passed = 0
		s.unclear++
	default:
		isSameProcess := r.incarnation == s.fault.incarnation && r.addr == s.fault.addr
		isRepeated := isSameProcess && r.verdict == s.last
		if !s.isReported && (!isSameProcess || !s.last.isBroken()) {
			s.since = r.began
		}
		if !s.isReported || r.verdict == s.last {
			s.fault = r
		}
		s.passed, s.unclear = 0, 0
		s.isReported = s.isReported || (isRepeated && r.isDecisive)
	}
	s.last = r.verdict

	if s.passed >= probesToHeal || s.unclear >= probesToForget {
		return linkState{}
	}
	return s
}

// relayAfter keeps a relay through a few probes that do not confirm it, because each change of the route interrupts long calls.
func (s linkState) relayAfter(r probeResult) (via string, withoutRelay int) {
	switch {
	case r.via != "":
		return r.via, 0
	case s.withoutRelay+1 >= probesToForget:
		return "", 0
	}
	return s.via, s.withoutRelay + 1
}

// isFaulty reports whether the link needs further probes, also without traffic.
func (s linkState) isFaulty() bool { return s.last.isBroken() || s.isReported || s.via != "" }

// linkTo returns the link to another node, or nil for a name that is not in the address book.
func (p *Port) linkTo(node string) *link {
	if found, has := p.links.Load(node); has {
		return found.(*link)
	}
	if _, known := p.cfg.Members.Addr(node); !known || node == p.cfg.Name {
		return nil
	}

	found, _ := p.links.LoadOrStore(node, &link{node: node})
	return found.(*link)
}

func (p *Port) allLinks() (list []*link) {
	for _, l := range p.links.Range {
		list = append(list, l.(*link))
	}
	return list
}

func (p *Port) uptime() time.Duration { return time.Since(p.started) + 1 }

// relayTo returns the node through which a lane to another one has to go, or "".
func (p *Port) relayTo(node string, lane Lane) string {
	if lane != Bulk {
		return ""
	}

	if l := p.linkTo(node); l != nil {
		if via := l.via.Load(); via != nil {
			return *via
		}
	}
	return ""
}

// BrokenLinks returns the links from this node that have been broken for a while, ordered by node. It sends nothing.
func (p *Port) BrokenLinks() (list []BrokenLink) {
	for _, l := range p.allLinks() {
		if s := l.currentState(); s.isReported {
			list = append(list, BrokenLink{Node: l.node, Addr: s.fault.addr, Since: s.since, OnlyLarge: s.fault.verdict == linkLosesLarge, Via: s.via})
		}
	}

	slices.SortFunc(list, func(a, b BrokenLink) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

func (l *link) currentState() linkState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

// suspect has the link to a node probed, because traffic has failed on it.
func (p *Port) suspect(node string) {
	l := p.linkTo(node)
	if l == nil || p.cfg.Silence <= 0 {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasFailed = true
	if !l.isWatched {
		l.isWatched = p.callers.Go(func() { p.watch(l) })
	}
}

// watch probes a link for as long as it is broken or traffic fails on it.
func (p *Port) watch(l *link) {
	var backoff time.Duration
	pause := p.silence(l.node) / 4 // most failures are a node's death, and the failover comes first
	lastProbe := p.uptime()

	for async.Sleep(p.ctx, pause) && l.needsProbe() {
		heardBefore := lastProbe
		lastProbe = p.uptime()
		result := p.probeLink(l, heardBefore)
		state := p.record(l, result)

		silence := p.silence(l.node)
		switch {
		case state.isFaulty():
			pause, backoff = silence, 0
		case result.verdict == linkWorks:
			pause, backoff = 2*silence, 0
		default:
			backoff = async.Backoff{First: silence / 2, Max: 4 * silence}.Next(backoff)
			pause = backoff
		}
	}
}

// needsProbe reports whether the watch has to go on. If not, the next failure begins another.
func (l *link) needsProbe() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isWatched = l.hasFailed || l.state.isFaulty()
	return l.isWatched
}

// record notes the result of a probe, and moves the Bulk lane and the session if their route has changed.
func (p *Port) record(l *link, result probeResult) linkState {
	l.mu.Lock()
	before := l.state
	after := before.after(result)
	l.state, l.hasFailed = after, false
	l.via.Store(&after.via)
	session := l.session
	l.mu.Unlock()

	if session != nil && after.via != before.via {
		session.Discard()
	}

	switch {
	case after.isReported && !before.isReported:
		p.log.Warn("cannot reach a running node directly", "peer", l.node, "address", result.addr, "only_large_packets", result.verdict == linkLosesLarge, "via", after.via)
	case before.isReported && after.passed == 0 && result.verdict == linkWorks:
		p.log.Info("the node can be reached directly again", "peer", l.node)
	}

	if _, isUsed := p.lanes.Load(laneKey{l.node, Bulk}); isUsed && after.via != before.via {
		_ = p.Connect(p.ctx, l.node, Bulk) // ends the calls that hang on the old route; after an error, the next call dials again
	}
	return after
}
