package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/compress"
	"github.com/pacelinehq/paceline/routing/internal/password"
	"github.com/pacelinehq/paceline/routing/internal/spool"
	"github.com/pacelinehq/paceline/routing/internal/timed"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// Config is what a [Proxy] is made of. It needs a Cluster and at least one address.
type Config struct {
	// Node is this node's name, and Zone its zone, for services that prefer it.
	Node, Zone string
	Cluster    routing.Cluster
	// Proposer wakes groups at size 0 that requests wait for, and is told of
	// ports that cannot be opened; nil for neither.
	Proposer Proposer
	// Addr is the address of the shared listener; services with ports of
	// their own listen on its host. If it is empty, there are neither.
	Addr string
	// HTTPAddr and HTTPSAddr are the addresses of the listeners for services with
	// HTTPS; empty for none. The former redirects to the latter.
	HTTPAddr, HTTPSAddr string
	// Certificates are served on those two listeners; nil for none.
	Certificates Certificates
	// InternalAddr is the loopback IP address, without a port, at which internal
	// services listen; empty for none. See also [Proxy.OpenBridge].
	InternalAddr string
	// Callers decides whom internal services refuse; nil admits everybody.
	Callers Callers
	// Keys serves the instances that have durable keys, at KeysPort of the addresses of internal services; nil for none.
	Keys     durablekeys.Server
	KeysPort int
	// Turns takes the requests for instances that have turns; nil for none.
	Turns durablekeys.TurnTaker
	// Listeners takes the streams for instances that handle listeners; nil for none.
	Listeners durablekeys.ListenerOpener
	// Nodes reaches the instances with turns on other nodes; nil if all instances are on this machine.
	Nodes NodeDialer
	// Trusted are the proxies in front of us whose word on the client is
	// believed: their X-Forwarded-* and Forwarded fields are continued.
	Trusted []netip.Prefix
	// ProxyProtocol makes connections of trusted proxies begin with a PROXY
	// protocol header, version 2, that names the client.
	ProxyProtocol bool
	// TLS, when given, makes the shared listener speak TLS, with HTTP/2.
	TLS *tls.Config
	// Sessions assigns clients to instances; nil without sticky services.
	Sessions Sessions
	// AccessLog is the share of requests that are logged, 0 to 1; requests
	// that failed are logged always when it is above 0.
	AccessLog float64
	// Recorder keeps the access logs of services; nil for none.
	Recorder AccessRecorder
	// Secrets decrypts passwords. Without it, services with basic authentication admit nobody.
	Secrets Secrets
	// Connections bounds the clients' connections; 0 for as many as the limit of
	// open files of the process and MemoryBytes allow.
	Connections int
	// MemoryBytes bounds the memory of all connections and requests; 4 GiB by default.
	MemoryBytes int64
	// Buffers holds the request bodies of services with bufferRequests.
	Buffers BufferConfig
	// Listen, if given, is asked for every listener. It returns what open does, or a socket that an
	// earlier proxy has had under that name and address; see [Proxy.Retire].
	Listen func(name, addr string, open func() (net.Listener, error)) (net.Listener, error)
	// Predecessors returns what those earlier proxies still have open; nil for none.
	Predecessors func() oldproxy.Usage
	// Registerer takes the metrics; nil for none.
	Registerer prometheus.Registerer
	Logger     *slog.Logger
}

// Proxy routes the traffic of one node. See [New].
type Proxy struct {
	*env
	plans   *planner
	ports   *ports
	ejector *ejector
	prober  *prober
	agents  *agentWatch
	losses  *lossWatch
	waker   *waker
	h2      *h2server
	tls     tlsConfigs
	spools  *spool.Space
	budget  *budget.Budget
	commits sessionCommits

	handshakeTurns chan struct{} // see handshakeGate

	conns   socket.Tracker[*conn]
	dialled socket.Tracker[*upConn] // to instances, used or idle
	tunnels atomic.Int64
	stats   proxyCounters

	wasRefusing bool // see logOverload

	// listening ends when the listeners of durable keys must close, while their closing turns can still be asked for.
	listening     context.Context
	stopListening context.CancelFunc

	notReady atomic.Bool
	retired  atomic.Bool // no further request is accepted
	contact  firstContact
	// starting keeps Run from starting goroutines once Shutdown waits for them.
	starting sync.Mutex
	started  bool
	// stopping guards quiet, which only Finish and Shutdown use.
	stopping sync.Mutex
	quiet    map[*conn]quietness

	// sampling guards what Sample and Demand keep. Requests never take it.
	sampling sync.Mutex
	sampled  time.Duration // when Sample was called last
}

// env is what all parts of a proxy share: its settings, its clock and its goroutines.
type env struct {
	cfg    Config
	timing timing
	log    *slog.Logger
	clock  timed.Clock
	life   context.Context // ends every wait
	end    context.CancelFunc
	wg     sync.WaitGroup

	passwords *password.Checker
	encoding  *compress.Turns
	idle      idleCount
}

// spawn runs a job in one of a bounded number of slots, or reports false when none is free.
func (e *env) spawn(slots chan struct{}, job func()) bool {
	select {
	case slots <- struct{}{}:
	default:
		return false
	}
	e.wg.Go(func() {
		defer func() { <-slots }()
		job()
	})
	return true
}

// propose sends a command of the proxy to the cluster.
func (e *env) propose(c fsm.Command) error {
	ctx, cancel := context.WithTimeout(fsm.WithActor(e.life, "proxy"), proposeTimeout)
	defer cancel()
	_, err := e.cfg.Proposer.Propose(ctx, c)
	return err
}

// proxyCounters count what belongs to no service.
type proxyCounters struct {
	accepted   atomic.Uint64
	turnedAway atomic.Uint64 // more connections than the node takes
	malformed  atomic.Uint64
	slowHeads  atomic.Uint64
	unrouted   atomic.Uint64

	handshakes  handshakeCounters
	redirects   atomic.Uint64
	misdirected atomic.Uint64
	challenges  atomic.Uint64 // of HTTP-01
}

// New makes a proxy and listens on its addresses. Run begins to serve. If the HTTP or
// the HTTPS listener cannot be opened, the error is a [*ListenError].
func New(cfg Config) (*Proxy, error) {
	if cfg.Cluster == nil || cmp.Or(cfg.Addr, cfg.HTTPAddr, cfg.HTTPSAddr, cfg.InternalAddr) == "" {
		return nil, fsm.Errorf(fsm.Invalid, "proxy", "", "needs a cluster and an address")
	}
	loopback, err := parseInternalAddr(cfg.InternalAddr)
	if err != nil {
		return nil, err
	}
	cfg.Connections = cmp.Or(cfg.Connections, math.MaxInt)
	if cfg.Certificates == nil {
		cfg.Certificates = noCertificates{}
	}

	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("part", "proxy")
	e := &env{cfg: cfg, timing: standardTiming(), log: log, clock: timed.NewClock(), encoding: compress.NewTurns()}
	e.life, e.end = context.WithCancel(context.Background())
	e.passwords = password.NewChecker(e.life, e.clock, log, cfg.Secrets)
	p := &Proxy{env: e, quiet: map[*conn]quietness{}}
	p.listening, p.stopListening = context.WithCancel(e.life)
	p.ports = newPorts(p, loopback)
	err = p.ports.openFixed()
	if err != nil {
		return nil, err
	}

	limit, idle := capacityOf(openfiles.Limit(), cfg.MemoryBytes)
	p.budget, e.idle.most = budget.New(limit, e.clock.Now), idle
	p.spools = spool.NewSpace(cfg.Buffers, e.clock)
	p.plans = &planner{env: e, ports: p.ports, dialled: &p.dialled, outdated: make(chan struct{}, 1), services: map[string]*service{}}
	p.ejector = &ejector{env: e, plans: p.plans}
	p.prober = &prober{env: e, plans: p.plans, ejector: p.ejector, slots: make(chan struct{}, maxProbes)}
	p.agents = newAgentWatch(p.prober)
	p.losses = &lossWatch{env: e, plans: p.plans, checker: loss.Checker{Logger: log}}
	p.waker = &waker{env: e, wanted: make(chan *service, maxWakings), slots: make(chan struct{}, maxWakings)}
	p.h2 = newH2Server(p)
	p.tls = newTLSConfigs(p)
	p.handshakeTurns = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1))
	if cfg.Registerer != nil {
		if err := cfg.Registerer.Register(collector{p}); err != nil {
			p.ports.closeFixed()
			return nil, err
		}
	}
	return p, nil
}

// Addr is the address of the shared listener, or "".
func (p *Proxy) Addr() string { return p.ports.fixedAddr(kindPublic) }

// HTTPAddr is the address of the HTTP listener, or "".
func (p *Proxy) HTTPAddr() string { return p.ports.fixedAddr(kindHTTP) }

// HTTPSAddr is the address of the HTTPS listener, or "".
func (p *Proxy) HTTPSAddr() string { return p.ports.fixedAddr(kindHTTPS) }

// PortErrors says why ports of services, their own or internal ones, are not open.
func (p *Proxy) PortErrors() map[int]string { return p.ports.problems() }

// Run routes until ctx ends, then until Shutdown has ended the connections.
// The first plan is made before the first connection is accepted.
func (p *Proxy) Run(ctx context.Context) {
	if p.Start() {
		routing.Follow(ctx, p.cfg.Cluster, func(*fsm.State) { p.plans.replanNow() })
	}
}

// Start opens the services' ports and begins to accept connections, unless it has done so. Run calls it too.
// It reports false if the proxy was shut down first.
func (p *Proxy) Start() bool {
	p.starting.Lock()
	defer p.starting.Unlock()
	if p.life.Err() != nil {
		return false
	}
	if p.started {
		return true
	}

	p.started = true
	p.plans.replanNow()
	p.h2.start()
	for _, l := range p.ports.fixed {
		p.wg.Go(l.accept)
	}
	p.wg.Go(p.janitor)
	return true
}

// Shutdown accepts no more connections, lets the requests under way finish,
// and ends the rest when ctx does. Idle connections, tunnels and event streams get two seconds,
// which [Proxy.Finish] may have given them already. It returns an error if it has cut requests off.
func (p *Proxy) Shutdown(ctx context.Context) error {
	err := p.stopServing(ctx)
	if left := p.conns.Len(); left > 0 {
		p.log.Info("closing the connections that are still open", "connections", left, "tunnels", p.tunnels.Load())
	}
	p.starting.Lock()
	p.end()
	p.starting.Unlock()
	p.wg.Wait() // nobody accepts any more
	p.prober.mysql.Close()
	p.losses.checker.Close()
	p.conns.Each(func(c *conn) { _ = c.nc.Close() })
	p.dialled.Each(func(c *upConn) { _ = c.Conn.Close() })
	p.conns.Wait(context.Background())
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	for _, t := range p.plans.targets() {
		t.retireMissing(nil)
	}
	return err
}

// janitor closes idle connections, probes ejected and suspect instances, makes a
// new plan when an ejection has changed, and wakes groups that requests wait for.
func (p *Proxy) janitor() {
	tick, ports := time.NewTimer(async.UntilTick(janitorEvery)), time.NewTicker(p.timing.relisten)
	defer tick.Stop()
	defer ports.Stop()
	for {
		select {
		case <-p.life.Done():
			return
		case <-p.plans.outdated:
			p.plans.replanNow()
		case s := <-p.waker.wanted:
			p.waker.wake(s)
		case <-tick.C:
			p.tidy()
			p.budget.SetAside(p.predecessors().MemoryBytes)
			p.logOverload()
			tick.Reset(async.UntilTick(janitorEvery))
		case <-ports.C:
			p.ports.adjust() // tries again those that are not open
			p.ports.report()
		}
	}
}

// tidy is the janitor's regular pass over all instances.
func (p *Proxy) tidy() {
	now := p.clock.Now()
	pl := p.plans.current.Load()
	for _, t := range pl.targets {
		p.waker.wake(t.service)
		t.tally.confirmEjections(p.prober, pl)
		t.compared.confirmLostConnections(now - p.timing.crashNotice)
		p.abandonDeposedOwners(t)
		for _, u := range t.all {
			u.expire(now - idleUpstream)
			if u.ejection.Due(now) {
				p.prober.probeEjected(t, u, pl.nodes[u.Node].check)
			}
		}
	}
	p.prober.probeSuspects(pl, now)
	p.agents.probeAgents(pl, now)
	p.losses.checkSuspects()
}
