package remote

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

const (
	// connectTimeout allows for one lost packet. The instance's own node has no time for one.
	connectTimeout    = 2 * time.Second
	ownConnectTimeout = 500 * time.Millisecond
	// blockedAfter is how many probes in a row must find a port blocked.
	blockedAfter = 3
	// maxProbedInstances bounds the probes of one step.
	maxProbedInstances = 16
)

// FailureSource is a proxy that counts its failed attempts at each instance.
type FailureSource interface {
	Failures(visit func(instance string, failed, responses uint64, isEjected bool))
}

// Dialer opens a TCP connection.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// InstancePorts finds the instances of other nodes that this node cannot connect to, although their own node can.
// It probes only those at which the proxy has failed.
type InstancePorts struct {
	node    string
	cluster ClockCluster
	dial    Dialer
	blocked atomic.Pointer[[]diagnosis.BrokenLink]

	// Only Run uses these.
	counts   map[string]attemptCounts
	suspects map[string]portSuspect
}

type attemptCounts struct{ failed, responses uint64 }

type portVerdict int

const (
	portUnchecked portVerdict = iota
	portNotBlocked
	portBlocked
)

// portSuspect is an instance whose port the last probes have found blocked.
type portSuspect struct {
	since  time.Time
	probes int
}

// NewInstancePorts returns the prober of a node.
func NewInstancePorts(node string, c ClockCluster, dial Dialer) *InstancePorts {
	return &InstancePorts{node: node, cluster: c, dial: dial}
}

// Serve connects to the instance of this node that the request names, and responds whether that has worked.
func (p *InstancePorts) Serve() {
	callConnect.Serve(p.cluster, func(ctx context.Context, id rpc.Text) (bool, error) {
		i, exists := p.cluster.State().Instances.Get(string(id))
		accepts := exists && i.Node == p.node && p.connect(ctx, i, ownConnectTimeout) == nil
		return accepts, nil
	})
}

// Blocked returns one entry for each node with such instances. The caller must not change it.
func (p *InstancePorts) Blocked() []diagnosis.BrokenLink {
	if list := p.blocked.Load(); list != nil {
		return *list
	}
	return nil
}

// Run probes in each step of the diagnosis, until ctx ends.
func (p *InstancePorts) Run(ctx context.Context, proxy FailureSource) {
	for async.Tick(ctx, diagnosis.Step) {
		due := p.due(proxy)

		verdicts := make([]portVerdict, len(due))
		var wg sync.WaitGroup
		for k, i := range due {
			wg.Go(func() { verdicts[k] = p.probe(ctx, i) })
		}
		wg.Wait()

		p.record(due, verdicts)
	}
}

// due returns the instances to probe in this step: first the suspects, then the instances at which the proxy has failed
// since the last step. Only serving instances of other nodes count. A suspect that has responded to a request meanwhile
// is not blocked but overloaded, so due drops it from the suspects.
func (p *InstancePorts) due(proxy FailureSource) (list []*fsm.Instance) {
	var fresh []string
	counts := map[string]attemptCounts{}
	proxy.Failures(func(id string, failed, responses uint64, isEjected bool) {
		before := p.counts[id]
		if responses > before.responses {
			delete(p.suspects, id)
		}

		_, isSuspect := p.suspects[id]
		if !isSuspect && (isEjected || failed > before.failed) {
			fresh = append(fresh, id)
		}
		counts[id] = attemptCounts{failed, responses}
	})
	p.counts = counts

	s := p.cluster.State()
	for _, id := range append(slices.Sorted(maps.Keys(p.suspects)), fresh...) {
		i, exists := s.Instances.Get(id)
		if exists && i.Node != p.node && i.Serves() && !s.IsOnDownNode(i) && !s.IsReachedThroughNode(i) && len(list) < maxProbedInstances {
			list = append(list, i)
		}
	}
	return list
}

// probe reports a port as blocked if this node cannot connect, the instance's own node then can, and this node still
// cannot. The second attempt rules out an instance that began to listen in between.
func (p *InstancePorts) probe(ctx context.Context, i *fsm.Instance) portVerdict {
	err := p.connect(ctx, i, connectTimeout)
	if err == nil {
		return portNotBlocked
	}
	if shortage.Is(err) {
		return portUnchecked
	}

	accepts, err := callConnect.Ask(ctx, p.cluster.Call, i.Node, rpc.Text(i.ID))
	if err != nil {
		return portUnchecked
	}
	if !accepts || p.connect(ctx, i, connectTimeout) == nil {
		return portNotBlocked
	}
	return portBlocked
}

func (p *InstancePorts) connect(ctx context.Context, i *fsm.Instance, limit time.Duration) error {
	if i.Address == "" {
		return errors.New("the instance has no address")
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := p.dial(ctx, i.Address)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return err
}

// record updates the suspects from one step's probes. It publishes one blocked link for each node that has an
// instance whose port was blocked in blockedAfter probes. A probe that could not check leaves a suspect as it is.
func (p *InstancePorts) record(probed []*fsm.Instance, verdicts []portVerdict) {
	suspects := map[string]portSuspect{}
	var blocked []diagnosis.BrokenLink
	for k, i := range probed {
		suspect := p.suspects[i.ID]
		if verdicts[k] == portBlocked {
			suspect.since = cmp.Or(suspect.since, p.cluster.Now())
			suspect.probes++
		}
		if verdicts[k] == portNotBlocked || suspect.probes == 0 {
			continue
		}
		suspects[i.ID] = suspect

		isListed := slices.ContainsFunc(blocked, func(l diagnosis.BrokenLink) bool { return l.To == i.Node })
		if suspect.probes >= blockedAfter && !isListed {
			blocked = append(blocked, diagnosis.BrokenLink{To: i.Node, Addr: i.Address, Fault: diagnosis.InstancePortBlocked, Since: suspect.since})
		}
	}

	p.suspects = suspects
	p.blocked.Store(&blocked)
}
