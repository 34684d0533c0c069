package hostnames

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/loss"
)

const (
	// dialTimeout bounds an attempt at one instance, and dialPatience all attempts of a connection.
	dialTimeout  = 2 * time.Second
	dialPatience = 10 * time.Second
	// settleTime is how long a probe's connection must last. The engine's own proxy accepts for a closed port too.
	settleTime = 250 * time.Millisecond
	maxProbes  = 16
	// The pause between two probes of a port is this part of the time since the first, up to maxProbePause.
	probesPerAge  = 20
	maxProbePause = 30 * time.Second
)

var (
	probeBackoff = async.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	errNoRoute   = errors.New("no instance has that port")
)

// Directory finds the instances of groups and sets for a node's relays.
type Directory struct {
	cluster routing.Cluster
	// proxyAddress returns the address of an internal port, or "" unless the node's proxy has it open.
	proxyAddress func(ctx context.Context, port int) string
	// failsLocally and stale are [Config].FailsLocally and [Config].Stale.
	failsLocally func(id string) bool
	stale        func() time.Duration
	log          *slog.Logger
	// node, dialListed and relayNetworks are those of [Config].
	node          string
	dialListed    func(ctx context.Context, i *fsm.Instance, port int) (*net.TCPConn, error)
	relayNetworks func(ctx context.Context, group string) ([]string, error)

	changed          async.Signal
	losses           loss.Checker
	notServingResets atomic.Uint64

	mu sync.Mutex
	// results are by group. A port that was seen open is not probed again, because some servers count that as an attack.
	results map[string]map[probed]*probeResult
}

// probed identifies a port of an instance.
type probed struct{ instance, address string }

func (e endpoint) probed() probed { return probed{e.instance.ID, e.address} }

// Ports yields the ports on which a group takes connections, now and after each change. A port that no instance has
// opened is not among them, so that a client which waits for it is refused until then.
func (d *Directory) Ports(ctx context.Context, group string) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		var last []int
		var pause time.Duration
		for isFirst := true; ctx.Err() == nil; {
			changed := d.changed.Wait()
			ports, isKnown, isSettled := d.openPorts(ctx, group)
			if isKnown && (isFirst || !slices.Equal(ports, last)) && !yield(ports) {
				return
			}
			if isKnown {
				isFirst, last = false, ports
			}

			var again <-chan time.Time
			if isSettled {
				pause = 0
			} else {
				pause = probeBackoff.Next(pause)
				again = time.After(pause)
			}

			select {
			case <-changed:
			case <-again:
			case <-ctx.Done():
			}
		}
	}
}

// openPorts reports isKnown unless the state may be too old to close a port, and isSettled unless a port may open without
// a change of the state.
func (d *Directory) openPorts(ctx context.Context, group string) (ports []int, isKnown, isSettled bool) {
	isConfirmed := d.cluster.Confirmed() // before the state is taken, which may get newer in between
	s := d.cluster.State()
	routes := d.routes(s, group)
	d.probe(ctx, s, group, routes)

	isSettled = isConfirmed
	for _, port := range slices.Sorted(maps.Keys(routes)) {
		r := routes[port]
		all := slices.Concat(r.healthy, r.others)
		open := d.seenOpen(group, all)
		if len(open) > 0 || r.proxyWaits {
			ports = append(ports, port)
		}
		isSettled = isSettled && len(open) == len(all)
	}
	return d.withListedPorts(s, group, ports), isConfirmed, isSettled
}

func (d *Directory) routes(s *fsm.State, group string) map[int]*route {
	if project, set, isSet := parseSet(group); isSet {
		return routesOfSet(s, project, set)
	}

	g, exists := s.Groups.Get(group)
	if !exists || (g.Project == "" && !g.Service.IsInternal()) { // another group may have the name by now
		return nil
	}
	return routesOf(s, g)
}

// probeResult is what is known of a port of an instance.
type probeResult struct {
	isOpen      bool
	first, last time.Time // of the probes
	revision    uint64    // of the instance at the last one
}

// isDue reports whether a port should be probed. The pauses grow, because images declare ports that never open.
func (r probeResult) isDue(i *fsm.Instance, now time.Time) bool {
	pause := min(now.Sub(r.first)/probesPerAge, maxProbePause)
	return !r.isOpen && (r.revision != i.Revision || now.Sub(r.last) >= pause)
}

// probe renews the record of a group's ports. It connects only to those that no list will show, because a program may
// accept a single connection.
func (d *Directory) probe(ctx context.Context, s *fsm.State, group string, routes map[int]*route) {
	d.mu.Lock()
	before := d.results[group] // it is replaced, never changed
	d.mu.Unlock()

	// Lists travel through Raft.
	getsLists := d.stale() <= cutOffAfter

	var probes sync.WaitGroup
	results, turns, now := map[probed]*probeResult{}, make(chan struct{}, maxProbes), time.Now()
	for _, r := range routes {
		for _, e := range slices.Concat(r.healthy, r.others) {
			if results[e.probed()] != nil { // several ports can lead to one address
				continue
			}

			result := new(*cmp.Or(before[e.probed()], &probeResult{first: now}))
			results[e.probed()] = result
			result.isOpen = result.isOpen || e.isOpen || (e.instance.Serves() && s.IsOnDownNode(e.instance))
			if (e.isWatched && getsLists) || !result.isDue(e.instance, now) || s.IsOnDownNode(e.instance) {
				continue
			}

			turns <- struct{}{}
			probes.Go(func() {
				result.isOpen, result.last, result.revision = accepts(ctx, e.address), now, e.instance.Revision
				<-turns
			})
		}
	}
	probes.Wait()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.results[group] = results
	if len(results) == 0 {
		delete(d.results, group)
	}
}

func accepts(ctx context.Context, address string) bool {
	conn, err := dial(ctx, address)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // nothing was sent

	_ = conn.SetReadDeadline(time.Now().Add(settleTime))
	_, err = conn.Read(make([]byte, 1))
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// seenOpen returns the endpoints whose port is known to be open.
func (d *Directory) seenOpen(group string, endpoints []endpoint) []endpoint {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(endpoints), func(e endpoint) bool {
		result := d.results[group][e.probed()]
		return !e.isOpen && (result == nil || !result.isOpen)
	})
}

// Dial connects to a port of one of a group's instances. It waits only while the node's state may be old.
// The label is for [Directory.Guard].
func (d *Directory) Dial(ctx context.Context, group string, port int) (_ *net.TCPConn, label string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()

	for {
		isConfirmed := d.cluster.Confirmed()
		conn, label, err := d.dialOnce(ctx, group, port)
		if err == nil || isConfirmed || !async.Sleep(ctx, probeBackoff.First) {
			return conn, label, err
		}
	}
}

// dialOnce tries each destination of a declared port. A port that has none may be undeclared.
func (d *Directory) dialOnce(ctx context.Context, group string, port int) (conn *net.TCPConn, label string, err error) {
	destinations := d.destinations(ctx, group, port)
	if len(destinations) == 0 {
		return d.dialUndeclared(ctx, group, port)
	}

	for _, to := range destinations {
		conn, err = dial(ctx, to.address)
		if err == nil {
			return conn, to.label, nil
		}
	}
	return nil, "", err
}

// destination is an instance or the node's proxy. The proxy has no label, because it guards its own connections.
type destination struct{ address, label string }

// destinations lists where a connection is tried, in order.
func (d *Directory) destinations(ctx context.Context, group string, port int) (list []destination) {
	s := d.cluster.State()
	r := d.routes(s, group)[port]
	if r == nil {
		return nil
	}

	// Only a dial reads the node's own result: nothing would reopen a port that it had closed.
	if _, _, isSet := parseSet(group); isSet {
		r.healthy = slices.DeleteFunc(r.healthy, func(e endpoint) bool { return d.failsLocally(e.instance.ID) })
	}

	endpoints := d.seenOpen(group, r.healthy)
	if len(endpoints) == 0 {
		endpoints = d.seenOpen(group, r.others)
	}

	asksProxy := len(r.healthy) > 0 || (r.proxyWaits && len(endpoints) == 0)
	if r.proxyPort != 0 && asksProxy {
		if address := d.proxyAddress(ctx, r.proxyPort); address != "" {
			return []destination{{address: address}}
		}
	}

	if len(endpoints) == 0 { // nothing was probed yet, as after the node's start
		endpoints = slices.Concat(r.healthy, r.others)
	}
	for _, e := range order(s, group, endpoints) {
		list = append(list, destination{e.address, e.label()})
	}
	return list
}

func dial(ctx context.Context, address string) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}
