package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// component is one feature's part in the life of a node. Every field but the name may be left out.
type component struct {
	// name is one of [order].
	name string
	on   hooks

	metrics []prometheus.Collector
	// checks find the node's conditions.
	checks []conditions.Check
	// report adds to what the node tells others of itself.
	report func(*diagnosis.Report)
	// api gives the API what it serves of the feature.
	api func(*httpapi.Config)
}

// hooks has what a component does in each phase. A hook of the start returns at once, and its context lasts as long as
// the node's [loops]. A hook of a stop returns when its step is done, and must also work if the component has never started.
type hooks map[phase]func(context.Context)

// withTimeout returns a hook whose context ends after a timeout.
func withTimeout(timeout time.Duration, hook func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		hook(ctx)
	}
}

// phase is a step of a node's start or stop. Stopping is not starting in reverse, and each way to stop has its own sequence.
type phase string

// The phases of the start. Only the first two run below [fsm.OldestLevel].
const (
	observe   phase = "observe the cluster"
	serveAPI  phase = "serve the API"
	openStore phase = "open the store"
	serve     phase = "serve"
	register  phase = "register"
)

// The phases of [Node.Stop], in its order.
const (
	noteShutdown       phase = "note the shutdown"
	failReadiness      phase = "fail readiness"
	announceStop       phase = "announce the stop"
	handOverLeadership phase = "hand leadership over"
	handOverShards     phase = "hand shards over"
	awaitRerouting     phase = "await rerouting"
	awaitKeyRequests   phase = "await requests for keys"
	finishProxied      phase = "finish proxied requests"
	closeConsoles      phase = "close consoles"
	finishAPI          phase = "finish API requests"
	closeTraffic       phase = "close traffic ports"
	awaitTraffic       phase = "await the data plane"
	closeRedis         phase = "close Redis ports"
	cancelLoops        phase = "cancel loops"
	awaitLoops         phase = "await loops"
	// release closes what New has opened and no loop has closed, because that loop may never have run.
	release phase = "release"
)

// The phases that only a kill, a failed start or an upgrade in place has.
const (
	abortTraffic    phase = "abort traffic"
	announceUpgrade phase = "announce the upgrade"
	yieldAPI        phase = "yield the API port"
	retireDNS       phase = "retire DNS"
	retireProxy     phase = "retire the proxy"
)

// order has the names of all components, in the order in which they act within a phase. They are made in another order,
// which follows from what each needs.
var order = []string{
	"loops", "crash record", "lost logs", "store", "audit trail", "membership", "registration", "drivers", "API", "consoles",
	"certificates", "access log", "callers", "proxy", "internal ports", "sampler", "keys port", "host names", "durable keys", "diagnostics", "machine", "resources",
	"DNS", "Redis", "added servers", "traffic history", "profiles", "artifacts", "history", "image cleanup", "conditions", "address",
	"volumes", "agent", "backups", "node pools",
}

// components is the list of a node's components, in [order]. A feature that is off is not in it.
type components struct{ list []component }

// add inserts a component at its place.
func (cs *components) add(c component) {
	if !slices.Contains(order, c.name) {
		panic("node: add the component " + c.name + " to the order")
	}

	cs.list = append(cs.list, c)
	slices.SortFunc(cs.list, func(a, b component) int { return slices.Index(order, a.name) - slices.Index(order, b.name) })
}

// run takes all components through some phases, one phase after the other.
func (cs *components) run(ctx context.Context, phases ...phase) {
	for _, p := range phases {
		for _, c := range cs.list {
			if hook, has := c.on[p]; has {
				hook(ctx)
			}
		}
	}
}

// fill has each component add to a value, with the function that part selects.
func (cs *components) fill[T any](value *T, part func(component) func(*T)) {
	for _, c := range cs.list {
		if add := part(c); add != nil {
			add(value)
		}
	}
}

// loops are goroutines that end together. Whatever writes to the data directory ends with the node's loops, its cluster or its drivers.
type loops struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// begin returns the context of the loops, which only [loops.end] ends.
func (l *loops) begin(ctx context.Context) context.Context {
	ctx, l.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return ctx
}

// start returns a hook that runs each function in a goroutine.
func (l *loops) start(list ...func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		for _, run := range list {
			l.running.Go(func() { run(ctx) })
		}
	}
}

// end tells the loops to return, if they have begun.
func (l *loops) end(context.Context) {
	if l.cancel != nil {
		l.cancel()
	}
}

func (l *loops) await(context.Context) { l.running.Wait() }

// failure holds the first error after which a node cannot go on.
type failure chan error

func (f failure) report(err error) {
	select {
	case f <- err:
	default:
	}
}
