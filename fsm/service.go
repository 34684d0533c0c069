package fsm

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/frozen"
)

// Service configures how every node's proxy routes traffic to a group's instances: on which listeners, for which
// requests and with which policies. An empty service matches every request on the shared listener.
type Service struct {
	// Listeners are the ports on which the nodes accept the service's traffic; the shared HTTP listener by default.
	Listeners []Listener `json:"listeners,omitempty"`
	// Hosts are the host names to match, in lowercase. A leading "*." matches one label. If empty, all hosts match.
	Hosts []string `json:"hosts,omitempty"`
	// PathPrefix is the path prefix to match, on whole path segments. The longest prefix wins. If empty, all paths
	// match. It may contain non-ASCII characters, raw or percent-encoded, and %20; requests match in either form.
	PathPrefix string `json:"pathPrefix,omitempty"`
	// HTTPS also serves the hosts on the nodes' HTTPS listeners.
	HTTPS *HTTPS `json:"https,omitempty"`
	// Internal makes the service private. It excludes Listeners, Hosts, PathPrefix, HTTPS, AllowFrom and BasicAuthSecret.
	Internal *InternalListener `json:"internal,omitempty"`
	// ErrorPage is the HTML that browsers get instead of the built-in page when the proxy itself responds with an error.
	ErrorPage string `json:"errorPage,omitempty"`
	// CanonicalHost is one of Hosts. Requests for the others are redirected to it with 308.
	CanonicalHost string `json:"canonicalHost,omitempty"`
	// StripPathPrefix removes PathPrefix from the path that instances get, and passes it in X-Forwarded-Prefix.
	StripPathPrefix bool `json:"stripPathPrefix,omitempty"`
	// ResponseHeaders are set on every response, and replace the instance's headers of the same name. An empty value
	// only removes the instance's header.
	ResponseHeaders map[string]string `json:"responseHeaders,omitempty"`
	// AllowFrom lists the addresses and CIDR ranges of the clients that may use the service. Others get 403, or their
	// TCP connection is closed. If omitted, all may.
	AllowFrom []string `json:"allowFrom,omitempty"`
	// BasicAuthSecret is the name of a secret with lines of USER:PASSWORD, where the password may be a bcrypt hash.
	// Requests must have one of these logins, or get 401.
	BasicAuthSecret string `json:"basicAuthSecret,omitempty"`
	// Compress compresses text responses with zstd or gzip for clients that accept it.
	Compress bool `json:"compress,omitempty"`
	// AssetPaths are the path prefixes of files that differ between versions, such as /assets. While several versions
	// run, a GET or HEAD request below them that gets 404 is tried on the other versions.
	AssetPaths []string `json:"assetPaths,omitempty"`
	// AccessLog makes each node keep a log of the service's recent HTTP requests on its disk; true by default.
	AccessLog *bool `json:"accessLog,omitempty"`
	// RouteByShard sends each request to the instance that owns the shard of its key. Balancer and Retry then do not apply.
	RouteByShard *ShardRoute `json:"routeByShard,omitempty"`

	// Balancer configures load balancing across the instances.
	Balancer Balancer `json:"balancer,omitzero"`
	// Stickiness configures session affinity.
	Stickiness Stickiness `json:"stickiness,omitzero"`
	// Health configures passive health checking: a node ejects an instance based on the responses that it receives.
	// Active health checks are set in the template.
	Health ServiceHealth `json:"health,omitzero"`
	// Retry configures retries of a request on another instance.
	Retry Retry `json:"retry,omitzero"`
	// Limits are the per-node limits on clients of the service. 0 means no limit.
	Limits   ServiceLimits `json:"limits,omitzero"`
	Timeouts Timeouts      `json:"timeouts,omitzero"`
	// BufferRequests makes the proxy receive each request body in full before it contacts an instance, so that a slow
	// upload does not occupy a worker of a server such as gunicorn.
	BufferRequests bool `json:"bufferRequests,omitempty"`
	// InstanceProtocol is the protocol from the proxy to the instances: "http1" (the default) or "h2c", HTTP/2 without
	// TLS, which gRPC servers need.
	InstanceProtocol string `json:"instanceProtocol,omitempty"`
}

// Values of [Service].InstanceProtocol.
const (
	InstanceHTTP1 = "http1"
	InstanceH2C   = "h2c"
)

// Listener is a port on which every node accepts traffic for a service.
type Listener struct {
	// Port is a dedicated port on the nodes' traffic address; 0 selects the shared listener, which supports only HTTP.
	Port int `json:"port,omitempty"`
	// Protocol is "http" (the default) or "tcp". A TCP listener forwards raw bytes and cannot share its port.
	Protocol string `json:"protocol,omitempty"`
	// TargetPort makes a TCP listener lead to another port of the container than its main one: one of the template's
	// container.ports.
	TargetPort int `json:"targetPort,omitempty"`
}

// Protocols of a [Listener].
const (
	ProtocolHTTP = "http"
	ProtocolTCP  = "tcp"
)

// Balancer configures load balancing across the instances.
type Balancer struct {
	// Policy is the load balancing algorithm: "power_of_two" (the default), "random", "round_robin",
	// "weighted_round_robin", "least_requests", "peak_ewma", "ip_hash" or "hash".
	Policy string `json:"policy,omitempty"`
	// HashOn is the hash key of the "hash" policy: "header:NAME", "cookie:NAME" or "query:NAME". Requests that lack it
	// are hashed by client address.
	HashOn string `json:"hashOn,omitempty"`
	// BoundedLoadPercent makes a hash policy skip instances whose load exceeds this percentage of the mean; 0 disables
	// the bound.
	BoundedLoadPercent int `json:"boundedLoadPercent,omitempty"`
	// ZoneAware prefers instances in the receiving node's zone, as long as they get no more than their share of the
	// group's traffic.
	ZoneAware bool `json:"zoneAware,omitempty"`
	// SlowStart is the period over which a new instance ramps up to its full share of traffic.
	SlowStart Duration `json:"slowStart,omitzero"`
	// PanicThresholdPercent is the percentage of available instances below which traffic also goes to
	// unhealthy and ejected instances, to avoid overloading the remaining ones; 50 by default, 0 disables it.
	PanicThresholdPercent *int `json:"panicThresholdPercent,omitempty"`
}

// The balancer policies.
const (
	BalanceRandom             = "random"
	BalanceRoundRobin         = "round_robin"
	BalanceWeightedRoundRobin = "weighted_round_robin"
	BalanceLeastRequests      = "least_requests"
	BalancePowerOfTwo         = "power_of_two"
	BalancePeakEWMA           = "peak_ewma"
	BalanceIPHash             = "ip_hash"
	BalanceHash               = "hash"
)

// BalancerPolicies lists the values of [Balancer].Policy.
func BalancerPolicies() []string {
	return []string{
		BalanceRandom, BalanceRoundRobin, BalanceWeightedRoundRobin, BalanceLeastRequests,
		BalancePowerOfTwo, BalancePeakEWMA, BalanceIPHash, BalanceHash,
	}
}

// WeightLabel is the label of a node that gives its instances their weight, 1
// to [MaxWeight]; 1 without it.
const WeightLabel = "weight"

// MaxWeight is the largest weight of an instance.
const MaxWeight = 256

// Stickiness configures session affinity.
type Stickiness struct {
	// Strategy is "stateless" (the default), "sticky", "shared" or "hash".
	Strategy string `json:"strategy,omitempty"`
	// CookieName is the name of the session cookie; "paceline" by default. If another group on the same host already
	// uses that cookie when this group gets sessions, the cluster sets "paceline_GROUP", and keeps it. With any other
	// name, a sticky session uses NAME.sticky, so that the program can have a cookie NAME.
	CookieName string `json:"cookieName,omitempty"`
	// SameSite is the cookie's SameSite attribute: "lax" (the default), "strict" or "none". A site that is embedded in
	// another site needs "none", which works only over HTTPS.
	SameSite string `json:"sameSite,omitempty"`
	// TTL is how long an idle session is kept; 30m by default.
	TTL Duration `json:"ttl,omitzero"`
	// Insecure allows the cookie to be sent over plain HTTP even if the request used TLS.
	Insecure bool `json:"insecure,omitempty"`
	// RefuseWithoutQuorum responds with 503 to a new session that the cluster cannot commit, instead of creating a
	// provisional session.
	RefuseWithoutQuorum bool `json:"refuseWithoutQuorum,omitempty"`
}

// The strategies of [Stickiness].
const (
	// StickyStateless sends each request to any instance.
	StickyStateless = "stateless"
	// StickyTable assigns each session to an instance once, in the
	// replicated state.
	StickyTable = affinity.Sticky
	// StickyShared sends each request to any instance; sessions have
	// replicated data.
	StickyShared = affinity.Shared
	// StickyHash derives the instance from the session's id, without state.
	StickyHash = "hash"
)

// StickyStrategies lists the values of [Stickiness].Strategy.
func StickyStrategies() []string {
	return []string{StickyStateless, StickyTable, StickyShared, StickyHash}
}

// ServiceHealth configures passive health checking: a node ejects an instance based on the responses that it
// receives. Active health checks are set in the template.
type ServiceHealth struct {
	// ConsecutiveFailures is the number of consecutive failures that ejects an instance; 5 by default. A refused
	// connection ejects it immediately.
	ConsecutiveFailures int `json:"consecutiveFailures,omitempty"`
	// EjectFor is the duration of the first ejection, which doubles with each further one; 5s by default.
	EjectFor Duration `json:"ejectFor,omitzero"`
	// MaxEjectedPercent is the maximum percentage of instances that may be ejected; 50 by default.
	MaxEjectedPercent *int `json:"maxEjectedPercent,omitempty"`
}

// Retry configures retries of a request on another instance.
type Retry struct {
	// Attempts is the maximum number of attempts, including the first; 3 by default, 1 disables retries.
	Attempts int `json:"attempts,omitempty"`
	// BudgetPercent limits retries to this percentage of requests; 20 by default.
	BudgetPercent int `json:"budgetPercent,omitempty"`
	// Statuses are the status codes that cause a retry if the request is safe to repeat: any of 500, 502, 503 and 504.
	// The default is 502, 503 and 504.
	Statuses []int `json:"statuses,omitempty"`
	// PerTryTimeout is how long each attempt waits for the response headers. If 0, only the request timeout applies.
	PerTryTimeout Duration `json:"perTryTimeout,omitzero"`

	// Earlier versions store HedgeAfter, so this one must too, or the digests of a mixed cluster would differ. It can
	// go once a feature level has cleared it in all groups.

	// HedgeAfter has no effect and is kept for compatibility. Earlier versions sent a second copy of a slow request
	// after this time.
	HedgeAfter Duration `json:"hedgeAfter,omitzero" hidden:"true"`
}

// ServiceLimits are the per-node limits on clients of a service. 0 means no limit.
type ServiceLimits struct {
	// MaxConnections limits the connections of all clients, on each node.
	MaxConnections int `json:"maxConnections,omitempty"`
	// MaxConnectionsPerClient limits the connections from one client address.
	MaxConnectionsPerClient int `json:"maxConnectionsPerClient,omitempty"`
	// RequestsPerSecond limits the request rate of all clients, on each node.
	RequestsPerSecond int `json:"requestsPerSecond,omitempty"`
	// RequestsPerSecondPerClient limits the request rate of one client address.
	RequestsPerSecondPerClient int `json:"requestsPerSecondPerClient,omitempty"`
	// MaxInFlightPerInstance is the maximum number of concurrent requests per instance.
	MaxInFlightPerInstance int `json:"maxInFlightPerInstance,omitempty"`
	// MaxBodyMiB is the maximum size of a request body, in MiB.
	MaxBodyMiB int `json:"maxBodyMiB,omitempty"`
	// MaxQueue is the maximum number of requests that wait while no instance is available; 1024 by default.
	MaxQueue int `json:"maxQueue,omitempty"`
}

// Timeouts are the proxy's timeouts. Omitted or zero fields use their defaults.
type Timeouts struct {
	// Connect is the timeout for connecting to an instance; 1s by default.
	Connect Duration `json:"connect,omitzero"`
	// Request is the timeout for receiving the response headers; 30s by default.
	Request Duration `json:"request,omitzero"`
	// Idle is how long a client connection may stay open without a request; 60s by default.
	Idle Duration `json:"idle,omitzero"`
	// Stall is how long the transfer of a body may make no progress; 30s by default.
	Stall Duration `json:"stall,omitzero"`
	// Tunnel is the idle timeout of upgraded connections, TCP connections and server-sent event streams; 1h by default.
	Tunnel Duration `json:"tunnel,omitzero"`
	// Queue is how long a request waits while no instance is available; 10s by default.
	Queue Duration `json:"queue,omitzero"`
}

// Limits of services.
const (
	maxListeners  = 16
	maxHosts      = 64
	maxPathPrefix = 1024
	maxHashName   = 128
	maxLimit      = 1 << 30
	maxAttempts   = 10
	maxServices   = 10_000

	defaultSessionTTL = 30 * time.Minute
)

var (
	hostPattern   = newLazyPattern(`^(\*\.)?[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$`)
	pathPattern   = regexp.MustCompile(`^/[A-Za-z0-9._~!$&'()*+,;=:@/-]*$`)
	hashOnPattern = regexp.MustCompile(`^(header|cookie|query):[A-Za-z0-9!#$%&'*+.^_|~-]+$`)
	cookiePattern = newLazyPattern(`^[A-Za-z0-9!#$%&'*+.^_|~-]{1,64}$`)
)

// WithDefaults returns the service with every default filled in. An internal service has no Listeners.
func (s Service) WithDefaults() Service {
	if s.Internal != nil {
		s.Internal = &InternalListener{Port: s.Internal.Port, Protocol: s.Internal.protocol()}
	}
	s.Listeners = slices.Clone(s.listenersOrShared())
	for k := range s.Listeners {
		s.Listeners[k].Protocol = cmp.Or(s.Listeners[k].Protocol, ProtocolHTTP)
	}
	s.Balancer.Policy = cmp.Or(s.Balancer.Policy, BalancePowerOfTwo)
	s.Balancer.PanicThresholdPercent = cmp.Or(s.Balancer.PanicThresholdPercent, new(50))
	s.Stickiness.Strategy = cmp.Or(s.Stickiness.Strategy, StickyStateless)
	s.Stickiness.CookieName = cmp.Or(s.Stickiness.CookieName, defaultCookieName)
	s.Stickiness.TTL = s.Stickiness.TTL.Or(defaultSessionTTL)
	s.Health.ConsecutiveFailures = cmp.Or(s.Health.ConsecutiveFailures, 5)
	s.Health.EjectFor = s.Health.EjectFor.Or(5 * time.Second)
	s.Health.MaxEjectedPercent = cmp.Or(s.Health.MaxEjectedPercent, new(50))
	s.Retry.Attempts = cmp.Or(s.Retry.Attempts, 3)
	s.Retry.BudgetPercent = cmp.Or(s.Retry.BudgetPercent, 20)
	if s.Retry.Statuses == nil {
		s.Retry.Statuses = []int{502, 503, 504}
	}
	s.Limits.MaxQueue = cmp.Or(s.Limits.MaxQueue, 1024)
	s.Timeouts = s.Timeouts.WithDefaults()
	return s
}

// WithDefaults returns the timeouts with the default of each that is omitted.
func (t Timeouts) WithDefaults() Timeouts {
	t.Connect = t.Connect.Or(time.Second)
	t.Request = t.Request.Or(30 * time.Second)
	t.Idle = t.Idle.Or(time.Minute)
	t.Stall = t.Stall.Or(30 * time.Second)
	t.Tunnel = t.Tunnel.Or(time.Hour)
	t.Queue = t.Queue.Or(10 * time.Second)
	return t
}

// validate checks every field and how they fit together.
func (s *Service) validate(f *fieldErrors, level int) {
	s.validateRoute(f, level)
	s.validateInternal(f)
	s.Balancer.validate(f)
	s.Stickiness.validate(f)
	f.check(s.Health.ConsecutiveFailures >= 0 && s.Health.ConsecutiveFailures <= 1000, "service.health.consecutiveFailures", "must be between 0 (the default, 5) and 1000")
	f.span("service.health.ejectFor", s.Health.EjectFor, time.Hour)
	f.percent("service.health.maxEjectedPercent", s.Health.MaxEjectedPercent)
	s.Retry.validate(f)
	s.Limits.validate(f)
	s.Timeouts.validate(f)
	s.validateForwarding(f)
	s.validateHTTPS(f)
	s.validateErrorPage(f)
	s.validateSite(f)
	s.validateAccess(f)
	s.validateShardRoute(f)
	if s.hasTCP() {
		f.check(len(s.Hosts) == 0 && s.PathPrefix == "", "service.hosts", "and pathPrefix need HTTP; a tcp listener passes bytes through")
		ok := s.Stickiness.Strategy == "" || s.Stickiness.Strategy == StickyStateless
		f.check(ok, "service.stickiness.strategy", "must be stateless with a tcp listener; the ip_hash balancer keeps clients to an instance")
		f.check(s.Balancer.Policy != BalanceHash, "service.balancer.policy", "hash needs HTTP; use ip_hash with a tcp listener")
	}
}

// validateForwarding checks how requests are passed to instances.
func (s *Service) validateForwarding(f *fieldErrors) {
	isH2C := s.InstanceProtocol == InstanceH2C
	f.check(slices.Contains([]string{"", InstanceHTTP1, InstanceH2C}, s.InstanceProtocol), "service.instanceProtocol", "must be http1 or h2c")
	f.check(!isH2C || !s.BufferRequests, "service.bufferRequests", "cannot be combined with h2c, whose requests may be streams that never end")

	if s.hasTCP() {
		f.check(!isH2C, "service.instanceProtocol", "h2c needs HTTP; a tcp listener passes bytes through")
		f.check(!s.BufferRequests, "service.bufferRequests", "needs HTTP; a tcp listener passes bytes through")
	}
}

// hasTCP reports whether the service's main port is not HTTP alone. A listener for another port of the container can
// stand beside a site, whose settings do not apply to it.
func (s *Service) hasTCP() bool {
	if s.Internal != nil {
		return s.Internal.Protocol == ProtocolTCP
	}

	hasHTTP := slices.ContainsFunc(s.Listeners, func(l Listener) bool { return l.Protocol != ProtocolTCP })
	return slices.ContainsFunc(s.Listeners, func(l Listener) bool { return l.Protocol == ProtocolTCP && (l.TargetPort == 0 || !hasHTTP) })
}

func (s *Service) validateRoute(f *fieldErrors, level int) {
	f.check(len(s.Listeners) <= maxListeners, "service.listeners", "has %d entries, at most %d are allowed", len(s.Listeners), maxListeners)
	ports := map[int]bool{}
	for _, l := range s.Listeners {
		f.port("service.listeners.port", l.Port)
		f.check(slices.Contains([]string{"", ProtocolHTTP, ProtocolTCP}, l.Protocol), "service.listeners.protocol", "must be http or tcp")
		f.check(l.Protocol != ProtocolTCP || l.Port != 0, "service.listeners.port", "is required for tcp; the shared listener speaks HTTP")
		f.port("service.listeners.targetPort", l.TargetPort)
		f.check(l.TargetPort == 0 || l.Protocol == ProtocolTCP, "service.listeners.targetPort", "needs the protocol tcp")
		f.check(!ports[l.Port], "service.listeners.port", "names port %d twice", l.Port)
		ports[l.Port] = true
	}
	f.check(len(s.Hosts) <= maxHosts, "service.hosts", "has %d entries, at most %d are allowed", len(s.Hosts), maxHosts)
	if len(s.Hosts) > maxHosts && level >= LevelSafeguards { // comparing them takes quadratic time
		return
	}
	for k, h := range s.Hosts {
		f.check(len(h) <= 253 && hostPattern.MatchString(h), "service.hosts", "has %.64q, which is not a host name in lower case", h)
		f.check(!slices.Contains(s.Hosts[:k], h), "service.hosts", "names %.64q twice", h)
	}
	s.validatePathPrefix(f, level)
}

func (b *Balancer) validate(f *fieldErrors) {
	f.check(b.Policy == "" || slices.Contains(BalancerPolicies(), b.Policy), "service.balancer.policy", "must be one of %s", strings.Join(BalancerPolicies(), ", "))
	f.check(len(b.HashOn) <= maxHashName && (b.HashOn == "" || hashOnPattern.MatchString(b.HashOn)), "service.balancer.hashOn", "must be header:NAME, cookie:NAME or query:NAME")
	f.check((b.Policy == BalanceHash) == (b.HashOn != ""), "service.balancer.hashOn", "belongs to the hash policy, which needs it")
	hashes := b.Policy == BalanceHash || b.Policy == BalanceIPHash
	f.check(b.BoundedLoadPercent == 0 || hashes, "service.balancer.boundedLoadPercent", "belongs to the policies hash and ip_hash")
	f.check(b.BoundedLoadPercent == 0 || b.BoundedLoadPercent > 100 && b.BoundedLoadPercent <= 1000, "service.balancer.boundedLoadPercent", "must be 0 (off) or between 101 and 1000")
	f.span("service.balancer.slowStart", b.SlowStart, time.Hour)
	f.percent("service.balancer.panicThresholdPercent", b.PanicThresholdPercent)
}

func (s *Stickiness) validate(f *fieldErrors) {
	f.check(s.Strategy == "" || slices.Contains(StickyStrategies(), s.Strategy), "service.stickiness.strategy", "must be one of %s", strings.Join(StickyStrategies(), ", "))
	f.check(s.CookieName == "" || cookiePattern.MatchString(s.CookieName), "service.stickiness.cookieName", "must be a cookie name of at most 64 characters")
	f.check(slices.Contains([]string{"", "lax", "strict", "none"}, s.SameSite), "service.stickiness.sameSite", "must be lax, strict or none")
	f.check(s.SameSite != "none" || !s.Insecure, "service.stickiness.sameSite", "cannot be none with insecure: browsers refuse such a cookie")
	f.span("service.stickiness.ttl", s.TTL, 30*24*time.Hour)
	f.check(s.TTL == 0 || s.TTL.Std() >= time.Second, "service.stickiness.ttl", "must be at least 1s")
}

func (r *Retry) validate(f *fieldErrors) {
	f.check(r.Attempts >= 0 && r.Attempts <= maxAttempts, "service.retry.attempts", "must be between 0 (the default, 3) and %d", maxAttempts)
	f.check(r.BudgetPercent >= 0 && r.BudgetPercent <= 100, "service.retry.budgetPercent", "must be between 0 (the default, 20) and 100")
	for _, code := range r.Statuses {
		f.check(slices.Contains([]int{500, 502, 503, 504}, code), "service.retry.statuses", "has %d; 500, 502, 503 and 504 may be tried again", code)
	}
	f.check(len(r.Statuses) <= 4, "service.retry.statuses", "has %d entries, at most 4 are allowed", len(r.Statuses))
	f.span("service.retry.perTryTimeout", r.PerTryTimeout, time.Hour)
	f.span("service.retry.hedgeAfter", r.HedgeAfter, time.Minute)
}

func (l *ServiceLimits) validate(f *fieldErrors) {
	for _, x := range []struct {
		field string
		value int
	}{
		{"maxConnections", l.MaxConnections}, {"maxConnectionsPerClient", l.MaxConnectionsPerClient},
		{"requestsPerSecond", l.RequestsPerSecond}, {"requestsPerSecondPerClient", l.RequestsPerSecondPerClient},
		{"maxInFlightPerInstance", l.MaxInFlightPerInstance}, {"maxBodyMiB", l.MaxBodyMiB}, {"maxQueue", l.MaxQueue},
	} {
		f.check(x.value >= 0 && x.value <= maxLimit, "service.limits."+x.field, "must be between 0 (no limit of its own) and %d", maxLimit)
	}
}

func (t *Timeouts) validate(f *fieldErrors) {
	for _, x := range []struct {
		field string
		value Duration
	}{
		{"connect", t.Connect}, {"request", t.Request}, {"idle", t.Idle},
		{"stall", t.Stall}, {"tunnel", t.Tunnel}, {"queue", t.Queue},
	} {
		f.span("service.timeouts."+x.field, x.value, 24*time.Hour)
		f.check(x.value == 0 || x.value.Std() >= 10*time.Millisecond, "service.timeouts."+x.field, "must be at least 10ms")
	}
}

func (f *fieldErrors) percent(field string, v *int) {
	f.check(v == nil || *v >= 0 && *v <= 100, field, "must be between 0 and 100")
}

// checkRoutes refuses a service that could be meant by the same requests as
// another group's.
func (tx *Tx) checkRoutes(g *Group) error {
	if g.Service == nil {
		return nil
	}
	claims := tx.newClaims(g)
	services := 0
	for name, other := range tx.possibleRivals(g.Service) {
		if name == g.Name || other.Service == nil {
			continue
		}
		if services++; tx.pending[Ref{KindGroup, name}] {
			continue
		}
		if err := checkInternalPort(g, other); err != nil {
			return err
		}
		if why := g.Service.clash(other.Service); why != "" {
			return Errorf(Conflict, "group", g.Name, "has a service that overlaps with that of group %q: %s", name, why).
				WithHint("give one of them another host, path prefix or port")
		}
		if claims != nil && claims.sharesHost(other.Service) && tx.mayTouch("group", name) != nil {
			return tx.errTakesRequests(g, other)
		}
	}
	if services >= maxServices {
		return Errorf(Exhausted, "group", g.Name, "would be service number %d, at most %d are allowed", services+1, maxServices)
	}
	return nil
}

// ReportPort says that a node cannot listen on a port of a service, or can again
// when Problem is empty. It is proposed from [LevelTruth] on.
type ReportPort struct {
	Node    string `json:"node"`
	Port    int    `json:"port"`
	Problem string `json:"problem,omitempty"`
}

// Name implements [Command].
func (ReportPort) Name() string { return "ReportPort" }

// Apply implements [Command]. It is noted for each group that has the port.
func (c ReportPort) Apply(tx *Tx) (any, error) {
	if len(c.Problem) > maxReason {
		return nil, Errorf(Invalid, "port", strconv.Itoa(c.Port), "has a problem of %d bytes, at most %d are allowed", len(c.Problem), maxReason)
	}
	a := Activity{Type: ActivityPortOpened, Cause: fmt.Sprintf("node %s listens on port %d again", c.Node, c.Port)}
	if c.Problem != "" {
		a = Activity{Type: ActivityPortClosed, Cause: fmt.Sprintf("node %s cannot listen on port %d: %s", c.Node, c.Port, c.Problem)}
	}
	for name, g := range tx.Groups.All() {
		if slices.Contains(g.Service.NodePorts(), c.Port) {
			tx.record(name, a)
		}
	}
	return nil, nil
}

// OwnPorts lists the public ports that every node opens for the service alone; none
// for an internal service or a group without a service.
func (s *Service) OwnPorts() (ports []int) {
	if s == nil {
		return nil
	}
	for _, l := range s.Listeners {
		if l.Port != 0 {
			ports = append(ports, l.Port)
		}
	}
	return ports
}

// clash says which requests two services would both take, or "".
func (s *Service) clash(o *Service) string {
	for _, x := range s.listenersOrShared() {
		for _, y := range o.listenersOrShared() {
			switch {
			case x.Port != y.Port:
			case x.Protocol == ProtocolTCP || y.Protocol == ProtocolTCP:
				return fmt.Sprintf("a tcp listener has port %d for itself", x.Port)
			case strings.TrimSuffix(s.DecodedPathPrefix(), "/") != strings.TrimSuffix(o.DecodedPathPrefix(), "/"):
			case len(s.Hosts) == 0 && len(o.Hosts) == 0:
				return frozen.Sprintf("both take any host with the path prefix %q", cmp.Or(s.PathPrefix, "/"))
			default:
				for _, h := range s.Hosts {
					if slices.Contains(o.Hosts, h) {
						return frozen.Sprintf("both take host %s with the path prefix %q", h, cmp.Or(s.PathPrefix, "/"))
					}
				}
			}
		}
	}
	return ""
}

// listenersOrShared returns the public listeners of the service.
func (s *Service) listenersOrShared() []Listener {
	if s.Internal != nil {
		return nil
	}
	if len(s.Listeners) == 0 {
		return []Listener{{}}
	}
	return s.Listeners
}
