package resp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	// timeout is how long a command may take. The most impatient clients give up after two seconds, and then repeat it.
	timeout = 1800 * time.Millisecond
	// recheck is how often the token of a connection is looked at again: it may have been taken back.
	recheck = 10 * time.Second
	// maxClients is how many connections a port has at most. At that limit, those without a token yield.
	maxClients = 10_000
	// tooManyClients is the response when none can yield.
	tooManyClients = "-ERR max number of clients reached\r\n"
	// acceptPause is the time after a connection could not be accepted.
	acceptPause = 50 * time.Millisecond
)

// Store has commands carried out at the leaders of shards.
type Store interface {
	Do(ctx context.Context, keyspace string, list ...store.Command) []store.Answer
	Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error)
	// ReserveBuffer waits until the node has the memory to read a large request.
	ReserveBuffer(ctx context.Context) (release func())
	Usage(ctx context.Context, keyspace string) (store.Usage, error)
	RecentUsage() map[string]store.Usage
}

// Cluster is what a server needs of the replicated state.
type Cluster interface {
	fsm.Cluster
	// StrongState returns a state with every committed change.
	StrongState(ctx context.Context) (*fsm.State, error)
}

// Config is what a server needs.
type Config struct {
	Node    string
	Cluster Cluster
	Store   Store
	// Commands is what the store carries out commands with.
	Commands *Commands
	// Broker passes messages between the node's servers and the other nodes. Without one there is no pub/sub.
	Broker *Broker
	// Authorize returns the rights of a client with a token; "" is none. A nil function gives
	// everybody all rights.
	Authorize func(ctx context.Context, conn net.Conn, token string) (*fsm.Token, error)
	// MaxClients lowers the limit of 10,000 connections, unless it is 0.
	MaxClients int
	// Secure has the connections of a listener speak TLS; nil for plain text.
	Secure func(net.Listener) net.Listener
	// Direct returns where the server of a node is that answers for its own shards only; "" if that is not known.
	Direct func(ctx context.Context, node string) string
	// Disconnected reports whether this node has lost its connections to another. It may be nil.
	Disconnected func(node string) bool
	// Redirects makes this such a server: for the keys of others it names the node that has them.
	Redirects  bool
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Server answers clients of Redis.
type Server struct {
	cfg     Config
	own     map[string]connCommand
	seen    *prometheus.CounterVec
	clients atomic.Int64 // also their names
	started time.Time
	losses  losses
	limit   *connlimit.Limiter

	mu    sync.Mutex
	conns map[net.Conn]struct{}
	wg    sync.WaitGroup
}

// New returns a server.
func New(cfg Config) *Server {
	if cfg.MaxClients <= 0 || cfg.MaxClients > maxClients {
		cfg.MaxClients = maxClients
	}

	s := &Server{cfg: cfg, own: ownCommands(), started: time.Now(), conns: map[net.Conn]struct{}{}}
	s.limit = connlimit.New(connlimit.Config{Max: cfg.MaxClients, Refusal: tooManyClients, Logger: cfg.Logger})
	port := "plain"
	if cfg.Redirects {
		port = "cluster"
	}
	s.seen = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "paceline_redis_commands_total", Help: "Commands received from Redis clients.", ConstLabels: prometheus.Labels{"port": port},
	}, []string{"command"})
	connections := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "paceline_redis_connections", Help: "Open Redis client connections.", ConstLabels: prometheus.Labels{"port": port},
	}, func() float64 { return float64(s.Connections().Open) })
	evicted := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "paceline_redis_connections_evicted_total", Help: "Connections without a token that were closed because the port was at its limit.", ConstLabels: prometheus.Labels{"port": port},
	}, func() float64 { return float64(s.Connections().Evicted) })
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(s.seen, connections, evicted)
	}
	return s
}

// Connections returns how much of the limit on clients is in use.
func (s *Server) Connections() connlimit.Usage { return s.limit.Usage() }

// Serve accepts clients until ctx ends, and returns when all have gone.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	l = s.limit.Listen(l)
	if s.cfg.Secure != nil {
		l = s.cfg.Secure(l)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer s.wg.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		_ = l.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			_ = c.SetReadDeadline(time.Unix(1, 0)) // what it has sent is answered
			_ = c.SetWriteDeadline(time.Now().Add(timeout))
		}
	})
	defer stop()
	for {
		conn, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil:
			s.cfg.Logger.Warn("cannot accept Redis connection", "error", err)
			async.Sleep(ctx, acceptPause)
			continue
		}
		s.add(conn)
		s.wg.Go(func() {
			defer s.remove(conn)
			if err := s.serve(ctx, conn); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Debug("Redis client disconnected", "client", conn.RemoteAddr(), "error", err)
			}
		})
	}
}

func (s *Server) add(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns[c] = struct{}{}
}

func (s *Server) remove(c net.Conn) {
	_ = c.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// serve answers one client.
func (s *Server) serve(ctx context.Context, conn net.Conn) error {
	c := &client{s: s, conn: conn, in: input{conn: conn}, home: fsm.DefaultKeyspace, keyspace: fsm.DefaultKeyspace, id: s.clients.Add(1)}
	in := reader{from: &c.in, large: s.newReservation(ctx)}
	defer in.large.end()
	_ = c.check(ctx, "")
	defer c.endSubscriptions()
	c.deadline.parent = context.WithoutCancel(ctx)
	defer c.deadline.stop()

	for !c.ends && ctx.Err() == nil {
		if in.most = maxGreeting; c.rights != nil {
			in.most = maxRequest
		}
		if c.subscriber != nil && !c.wakeForRecheck(ctx) {
			return nil
		}
		in.large.hold(c.transaction.isLarge())
		list, err := in.commands()
		if c.subscriber != nil && errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil // no command, but the token is due
		}
		if err != nil {
			if wrong := errProtocol(""); errors.As(err, &wrong) {
				c.out = redcon.AppendError(c.out, "ERR "+err.Error())
				_ = c.send()
			}
			return err
		}
		c.isSingle = len(list) == 1 && in.done == in.have
		c.serve(c.deadline.next(), list)
		c.preventReplay(list, in.done < in.have)
		if in.done == in.have { // as far as one can tell, the pipeline has ended
			c.redirectedTo = c.redirectedTo[:0]
		}
		if err := c.send(); err != nil {
			return err
		}
	}
	return nil
}

// send writes the responses that have gathered.
func (c *client) send() error {
	if c.subscriber != nil {
		c.queueResponses()
		return nil
	}

	c.translate()
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.conn.Write(c.out)

	c.out, c.translated = c.out[:0], 0
	if cap(c.out) > idleBuffer {
		c.out = nil
	}
	return err
}

// client is one connection.
type client struct {
	s        *Server
	id       int64
	name     string
	conn     net.Conn
	in       input
	keyspace string
	rights   *fsm.Token // nil for a stranger
	token    string
	checked  time.Time // when that was valid
	unsure   error     // the node cannot tell now whether it still is
	ends     bool      // the connection is to be closed
	out      []byte
	deadline deadline

	home            string // the keyspace of AUTH, which is database 0
	database        int    // the number by which keyspace was selected
	isSelectRefused bool

	isGoRedis bool
	isSingle  bool      // the command came alone, not in a pipeline
	knownLoss time.Time // the latest loss of a node after which it was prompted to reload its map

	watchEnded   time.Time // the last EXEC after a WATCH
	redirectedTo []string  // the nodes that the responses to this pipeline have named

	resp3      bool
	translated int // bytes of out that are in the connection's protocol

	transaction *transaction  // nil unless between MULTI and its EXEC or DISCARD
	watches     *watches      // nil without WATCH
	planned     *fsm.Keyspace // while EXEC is gathering the batch for this layout; it will send it in its own way

	subscriber  *subscriber // nil without subscriptions
	receipts    []*receipt  // of the PUBLISH commands before the batch that have no response yet
	unconfirmed int         // bytes of their messages

	counted *command // the last one with keys
	counter prometheus.Counter

	batch  batch
	shards []int // room for those of a command
}

func (c *client) fail(format string, a ...any) {
	x := &exec{}
	x.fail(format, a...)
	c.out = append(c.out, x.out...)
}

// refuse answers the commands before this one, and then this one with an error. It aborts a transaction.
func (c *client) refuse(ctx context.Context, format string, a ...any) {
	if c.transaction != nil {
		c.transaction.abort()
	}
	c.flush(ctx)
	c.fail(format, a...)
}

// serve answers the commands of a pipeline, in their order.
func (c *client) serve(ctx context.Context, list [][][]byte) {
	c.unsure = nil
	if c.rights != nil && time.Since(c.checked) >= recheck {
		if err := c.check(ctx, c.token); err != nil && fsm.KindOf(err) != fsm.Unauthorized {
			c.unsure = err
		}
		c.ends = c.hasDatabaseMoved()
		if c.subscriber != nil {
			c.reviewSubscriber()
		}
	}
	for _, args := range list {
		if c.ends {
			break
		}
		c.do(ctx, args)
		ctx = c.deadline.ctx // a command of many steps renews it
	}
	c.flush(ctx)
}

func (c *client) do(ctx context.Context, args [][]byte) {
	var room [16]byte
	lower := append(room[:0], args[0]...)
	for i, b := range lower {
		if 'A' <= b && b <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	cmd, own := commands[string(lower)], c.s.own[string(lower)]
	arity := own.arity
	if cmd != nil && cmd.arity != 0 {
		arity = cmd.arity
	}
	if string(lower) == "watch" && c.transaction == nil && len(args) > 1 {
		c.expectWatch(args[1:])
	}
	if c.unsure != nil && string(lower) == "select" {
		c.ends = true // as in lookUpDatabase
	}

	switch {
	case string(lower) == "post" || string(lower) == "host:" || string(lower) == "pri": // a web page makes a browser send this
		c.s.cfg.Logger.Warn("received an HTTP request on the Redis port", "client", c.id)
		c.ends = true
	case arity == 0:
		c.refuse(ctx, "ERR unknown command '%s', with args beginning with: %s(only string commands are supported)", shorten(args[0]), quoted(args[1:]))
	case c.rights == nil && own.use != noToken:
		c.refuse(ctx, "NOAUTH Authentication required.")
	case c.unsure != nil && own.use != noToken:
		c.refuse(ctx, "CLUSTERDOWN %v", c.unsure)
	case !c.may(cmd, own):
		c.refuse(ctx, "NOPERM this token has no permission to run '%s' in keyspace '%s'; select a keyspace with AUTH KEYSPACE TOKEN, or see paceline token create --data", lower, c.keyspace)
	case arity > 0 && len(args) != arity || len(args) < -arity || own.run == nil && cmd.step == 2 && len(args)%2 == 0:
		c.refuse(ctx, "ERR wrong number of arguments for '%s' command", lower)
	case slices.ContainsFunc(args, func(a []byte) bool { return len(a) > store.MaxValue }):
		c.refuse(ctx, "ERR string exceeds maximum allowed size of %d bytes", store.MaxValue)
	case c.subscriber != nil && !c.resp3 && !subscribedCommands[string(lower)]:
		c.refuse(ctx, "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context", lower)
	case c.transaction != nil && transactionRoles[string(lower)] != immediate:
		c.s.seen.WithLabelValues(string(lower)).Inc()
		c.enqueue(ctx, string(lower), args)
	case own.run != nil:
		c.s.seen.WithLabelValues(string(lower)).Inc()
		if len(c.batch.commands) > 0 || string(lower) != "publish" {
			c.flush(ctx)
		}
		own.run(c, c.deadline.ctx, args) // a flush may renew it
		if c.subscriber != nil {
			c.reviewSubscriber()
		}
	default:
		c.count(cmd)
		c.add(ctx, cmd, args)
	}
}

// count adds a command to the metric. Finding its counter takes longer than a comparison with the last command.
func (c *client) count(cmd *command) {
	if cmd != c.counted {
		c.counted = cmd
		c.counter = c.s.seen.WithLabelValues(cmd.name)
	}
	c.counter.Inc()
}

// check looks at the client's token. If nobody can tell whether it is good, the client
// keeps what it had: it does not authenticate twice by itself.
func (c *client) check(ctx context.Context, token string) (err error) {
	rights := &fsm.Token{Role: fsm.RoleAdmin}
	if authorize := c.s.cfg.Authorize; authorize != nil {
		rights, err = authorize(ctx, c.conn, token)
	}
	switch {
	case err == nil:
		c.setRights(rights)
		c.token, c.checked = token, time.Now()
	case fsm.KindOf(err) == fsm.Unauthorized:
		c.setRights(nil)
	}
	return err
}

// setRights changes the client's rights. A client without any may be evicted from a full port.
func (c *client) setRights(rights *fsm.Token) {
	c.rights = rights
	connlimit.Of(c.conn).SetAuthenticated(rights != nil)
}

// may reports whether the client has the right to what a command does with data.
func (c *client) may(cmd *command, own connCommand) bool {
	use := own.use
	if own.run == nil {
		if use = writes; cmd.reads {
			use = reads
		}
	}
	return use == noToken || use == noData || c.rights.MayUseData(c.keyspace, use == writes)
}

func shorten(b []byte) []byte { return b[:min(len(b), 128)] }

func quoted(args [][]byte) (s string) {
	for _, a := range args {
		if len(s) > 128 {
			break
		}
		s += fmt.Sprintf("'%s' ", shorten(a))
	}
	return s
}
