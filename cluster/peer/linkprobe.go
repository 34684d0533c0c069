package peer

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// A failed probe alone says nothing about a link: the node may be dead, frozen, starting or busy, and so may this one.
// The link is broken only if a control passes, which costs both processes as much as the probe or more, and the echo then fails again:
//
//	what fails               control                                        verdict
//	an echo                  the same echo through another node             cut, or loses large packets
//	a large knock            a small knock                                  loses large packets
//	connecting               the node's own requests have arrived lately    cut in this direction
//
// A knock is a connection with bytes that are no handshake. A running node of any release hangs up at once.

// The methods that a port serves itself.
const (
	methodEcho  = "link.echo"  // returns the request
	methodKnock = "link.knock" // knocks at the node that the request names
)

type linkVerdict int

const (
	linkUnclear linkVerdict = iota
	linkWorks
	linkCut
	linkLosesLarge
)

func (v linkVerdict) isBroken() bool { return v == linkCut || v == linkLosesLarge }

// probeResult is the outcome of one probe of a link.
type probeResult struct {
	verdict linkVerdict
	// isDecisive says that the fault is old enough to be reported, and that a patient echo has failed too.
	isDecisive  bool
	patience    time.Duration // of its last echo
	began       time.Time
	via         string // a node that can relay, or ""
	addr        string
	incarnation uint64
}

// knockResult is how an address reacts to a knock.
type knockResult int

const (
	knockAnswered knockResult = iota
	knockIgnored
	knockNotConnected
	knockNotTried // this node lacks the means
)

// probeLink finds out whether a link works. What was heard from its node counts only after heardBefore.
func (p *Port) probeLink(l *link, heardBefore time.Duration) probeResult {
	addr, known := p.cfg.Members.Addr(l.node)
	if !known {
		return probeResult{}
	}

	select {
	case p.probes <- struct{}{}:
		defer func() { <-p.probes }()
	case <-p.ctx.Done():
		return probeResult{}
	}

	began := time.Now()
	result := p.judgeLink(l, addr, heardBefore)
	result.began, result.addr, result.incarnation = began, addr, l.incarnation.Load()
	return result
}

func (p *Port) judgeLink(l *link, addr string, heardBefore time.Duration) probeResult {
	limit := p.silence(l.node)

	err := p.echo(route{addr: addr}, l.node, limit)
	if err == nil {
		return probeResult{verdict: linkWorks}
	}
	if _, isRefused := errors.AsType[*refusedError](err); isRefused || shortage.Is(err) {
		return probeResult{}
	}
	hasStalled := errors.Is(err, ErrSlow) || errors.Is(err, errNoEcho)

	via, relayTime := p.findRelay(l, limit)
	verdict := p.runControls(l, addr, controls{hasStalled: hasStalled, isRelayed: via != "", relayTime: relayTime, heardBefore: heardBefore})
	if verdict == linkUnclear {
		return probeResult{}
	}

	// A pause or a start may have ended meanwhile. A link that is only slow may take the detour, but is not reported.
	s := l.currentState()
	isDecisive := !s.isReported && s.last.isBroken() && time.Since(s.since) >= silencesToReport*p.cfg.Silence
	patience := lastEchoTime(limit, relayTime, isDecisive)
	if isDecisive && s.fault.patience >= patience { // the probe before has waited for so long
		patience = limit
	}
	if p.echo(route{addr: addr}, l.node, patience) == nil {
		return probeResult{verdict: linkWorks}
	}
	return probeResult{verdict: verdict, via: via, isDecisive: isDecisive, patience: patience}
}

// lastEchoTime is how long the echo after the controls may take. A node that was slow through the relay may be busy,
// so it gets all the time that it had there.
func lastEchoTime(limit, relayTime time.Duration, isDecisive bool) time.Duration {
	switch {
	case relayTime > limit/2:
		return relayPatience * limit
	case isDecisive:
		return 2 * limit
	}
	return limit / 2
}

// controls is what is known of a node whose echo has failed.
type controls struct {
	hasStalled bool // connecting has worked
	isRelayed  bool // the echo has passed through another node
	// relayTime is how long that took. A slow node gets as much time for a knock, which costs less.
	relayTime time.Duration
	// heardBefore is the time up to which its requests prove nothing.
	heardBefore time.Duration
}

// runControls looks for proof that a node runs, after its echo has failed.
func (p *Port) runControls(l *link, addr string, c controls) linkVerdict {
	if c.isRelayed && !c.hasStalled {
		return linkCut
	}

	limit := p.silence(l.node)
	small := p.knock(p.ctx, addr, smallKnock, max(limit/4, c.relayTime))
	if c.hasStalled && small == knockAnswered {
		if c.isRelayed || p.knock(p.ctx, addr, largeProbe, limit) == knockIgnored {
			return linkLosesLarge
		}
	}

	isHeard := time.Duration(l.heard.Load()) > c.heardBefore
	if c.isRelayed || (isHeard && small == knockNotConnected && !c.hasStalled) {
		return linkCut
	}
	return linkUnclear
}

// findRelay returns a node through which a link's node responds, or "", and how long the echo took.
func (p *Port) findRelay(l *link, limit time.Duration) (via string, took time.Duration) {
	for _, relay := range p.relayCandidates(l) {
		// A knock takes no handshake, which matters when all nodes of a large cluster ask about a dead one.
		ctx, cancel := context.WithTimeout(p.ctx, limit)
		_, err := p.Call(ctx, relay, Core, methodKnock, []byte(l.node))
		cancel()

		began := time.Now()
		if err == nil && p.echo(route{via: relay}, l.node, relayPatience*limit) == nil {
			return relay, time.Since(began)
		}
	}
	return "", 0
}

// relayCandidates returns the present relay, the node that was heard last, and some of the others that were heard lately.
func (p *Port) relayCandidates(to *link) (names []string) {
	type candidate struct {
		node  string
		heard time.Duration
	}

	present := to.currentState().via
	var others []candidate
	for _, l := range p.allLinks() {
		heard := time.Duration(l.heard.Load())
		isRecent := heard != 0 && p.uptime()-heard < relayMemory
		if isRecent && l != to && l.node != present && !l.currentState().isFaulty() {
			others = append(others, candidate{l.node, heard})
		}
	}

	slices.SortFunc(others, func(a, b candidate) int { return cmp.Compare(b.heard, a.heard) })
	if len(others) > 1 {
		rest := others[1:]
		rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	}

	if present != "" {
		names = append(names, present)
	}
	for _, c := range others {
		names = append(names, c.node)
	}
	return names[:min(len(names), maxRelayCandidates)]
}

var errNoEcho = errors.New("the echo did not come back in time")

// echo sends large packets to a node and back, on a new stream.
func (p *Port) echo(r route, node string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(p.ctx, limit)
	defer cancel()

	s, err := p.dialWithin(ctx, ctx, r, node, calls)
	if err != nil {
		return err
	}
	c, ok := newCaller(s, &p.callers, callerEvents{heard: func() {}, overdue: func() {}, dueWithin: limit})
	if !ok {
		return errShuttingDown()
	}
	defer c.f.close()

	_, err = c.call(ctx, methodEcho, make([]byte, largeProbe))
	if _, isRefusal := errors.AsType[*fsm.Error](err); isRefusal {
		return nil // a node that refuses the call has read it too
	}
	if err != nil && ctx.Err() != nil {
		return errNoEcho
	}
	return err
}

func serveEcho(_ context.Context, req []byte) ([]byte, error) { return req, nil }

// knock sends so many bytes to a peer port, and waits for it to hang up.
func (p *Port) knock(ctx context.Context, addr string, size int, limit time.Duration) knockResult {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	c, err := p.cfg.Network.Dial(ctx, addr)
	if shortage.Is(err) {
		return knockNotTried
	}
	if err != nil {
		return knockNotConnected
	}
	defer discard(c)
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()

	if _, err = c.Write(make([]byte, size)); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return knockIgnored
	}
	return knockAnswered
}

func (p *Port) serveKnock(ctx context.Context, req []byte) ([]byte, error) {
	node := string(req)
	limit := p.cfg.Silence * 3 / 4 // a later reply would be overdue, and the caller would suspect this node
	addr, known := p.cfg.Members.Addr(node)
	if !known || p.knock(ctx, addr, smallKnock, limit) != knockAnswered {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "does not respond to %s", p.cfg.Name)
	}
	return nil, nil
}
