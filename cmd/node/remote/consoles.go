package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// MaxConsoles is how many consoles the instances and runs of one node may have.
	MaxConsoles = 64
	// admissionTimeout is how long a node may take to apply the entry that has admitted a client.
	admissionTimeout = 10 * time.Second
	// defaultTerm is the type of a terminal whose client names none.
	defaultTerm = "xterm"
)

// The outcomes of a console, as metrics name them.
const (
	consoleExited  = "exited"
	consoleAborted = "aborted"
	consoleRefused = "refused"
)

// consoleRequest is the first message on a console stream.
type consoleRequest struct {
	// Index is that of the OpenConsole command.
	Index    uint64 `json:"index"`
	Instance string `json:"instance"`
	console.Request
}

// ConsoleCluster is what consoles need of the cluster.
type ConsoleCluster interface {
	console.Replica
	// WaitIndex returns a state whose index is at least index.
	WaitIndex(ctx context.Context, index uint64) (*fsm.State, error)
	// HandleConsoles registers the handler of console streams.
	HandleConsoles(serve func(net.Conn))
	// DialConsole opens a console stream to another node.
	DialConsole(ctx context.Context, node string) (net.Conn, error)
}

// ConsoleAgent starts the commands of this node's consoles.
type ConsoleAgent interface {
	// Exec starts a command inside an instance.
	Exec(ctx context.Context, id string, argv []string, c driver.Console) (driver.Session, error)
	// Attach starts the command of an interactive run.
	Attach(ctx context.Context, id string, c driver.Console) (driver.Session, error)
}

// Consoles connects clients to commands on the node of their instance.
type Consoles struct {
	node    string
	cluster ConsoleCluster
	agent   ConsoleAgent

	life     context.Context
	end      context.CancelCauseFunc
	serving  async.Group
	open     atomic.Int64
	outcomes *prometheus.CounterVec
}

// NewConsoles returns the consoles of a node, and registers their metrics.
func NewConsoles(node string, c ConsoleCluster, a ConsoleAgent, reg prometheus.Registerer) *Consoles {
	cs := &Consoles{node: node, cluster: c, agent: a}
	cs.life, cs.end = context.WithCancelCause(context.Background())

	cs.outcomes = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "paceline_consoles_total", Help: "Consoles on this node that have ended, by outcome: exited, aborted or refused.",
	}, []string{"outcome"})
	for _, outcome := range []string{consoleExited, consoleAborted, consoleRefused} {
		cs.outcomes.WithLabelValues(outcome)
	}

	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "paceline_consoles_open", Help: "Open consoles whose command runs on this node.",
	}, func() float64 { return float64(cs.open.Load()) })
	reg.MustRegister(cs.outcomes, open)
	return cs
}

// Serve accepts the consoles that other nodes pass on.
func (cs *Consoles) Serve() { cs.cluster.HandleConsoles(cs.accept) }

// Close kills the commands of all consoles, and waits for that.
func (cs *Consoles) Close() {
	cs.end(console.ErrShutdown(cs.node))
	cs.serving.Wait()
}

// OpenConsole implements [httpapi.Consoles].
func (cs *Consoles) OpenConsole(ctx context.Context, i *fsm.Instance, index uint64, req console.Request) (*console.Conn, error) {
	stream, err := cs.dial(ctx, i.Node)
	if err != nil {
		return nil, err
	}

	conn := console.OverStream(stream)
	defer context.AfterFunc(ctx, conn.Close)()
	if err := conn.WriteJSON(console.KindOpen, consoleRequest{Index: index, Instance: i.ID, Request: req}); err != nil {
		conn.Close()
		return nil, fsm.Errorf(fsm.Unavailable, "node", i.Node, "cannot open a console: %v", err)
	}
	return conn, nil
}

func (cs *Consoles) dial(ctx context.Context, node string) (net.Conn, error) {
	if node != cs.node {
		return cs.cluster.DialConsole(ctx, node)
	}

	near, far := net.Pipe()
	cs.accept(far)
	return near, nil
}

func (cs *Consoles) accept(stream net.Conn) {
	conn := console.OverStream(stream)
	if !cs.serving.Go(func() { cs.serve(conn) }) {
		conn.Close()
	}
}

func (cs *Consoles) serve(conn *console.Conn) {
	var req consoleRequest
	stop := context.AfterFunc(cs.life, conn.Close)
	err := conn.ReadOpen(&req)
	stop()
	if err != nil {
		conn.Close()
		return
	}

	if cs.open.Add(1) > MaxConsoles {
		cs.open.Add(-1)
		cs.outcomes.WithLabelValues(consoleRefused).Inc()
		conn.Refuse(fsm.Errorf(fsm.Exhausted, "node", cs.node, "has reached its limit of %d consoles", MaxConsoles).
			WithHint("close one; to see who has opened them: paceline audit list"))
		return
	}
	defer cs.open.Add(-1)

	ctx, cancel := console.WhileInContact(cs.life, cs.node, cs.cluster)
	defer cancel()

	outcome := consoleRefused
	err = console.Serve(ctx, conn, func(ctx context.Context) (console.Command, error) {
		session, err := cs.start(ctx, req)
		if err != nil {
			return nil, err
		}
		outcome = consoleAborted
		return command{session}, nil
	})
	if err == nil {
		outcome = consoleExited
	}
	cs.outcomes.WithLabelValues(outcome).Inc()
}

// start starts the command, once this node's state is as new as the client's admission.
func (cs *Consoles) start(ctx context.Context, req consoleRequest) (driver.Session, error) {
	bounded, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	if _, err := cs.cluster.WaitIndex(bounded, req.Index); err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", cs.node, "is behind the cluster, and cannot verify the console").WithHint("see: paceline cluster status")
	}

	var c driver.Console
	if t := req.Terminal; t != nil {
		c = driver.Console{Terminal: true, Rows: t.Rows, Columns: t.Columns, Term: cmp.Or(t.Type, defaultTerm)}
	}
	if req.User != "" || len(req.Environment) > 0 {
		c.Overrides = &driver.Overrides{User: req.User, Environment: req.Environment}
	}
	if len(req.Command) == 0 {
		return cs.agent.Attach(ctx, req.Instance, c)
	}
	return cs.agent.Exec(ctx, req.Instance, req.Command, c)
}

// command is a driver's session as a [console.Command].
type command struct{ driver.Session }

// Wait implements [console.Command].
func (c command) Wait(stdout, stderr io.Writer) (console.Exit, error) {
	exit, err := c.Session.Wait(stdout, stderr)
	if err != nil {
		return console.Exit{}, err
	}

	code := agent.ExitCode(exit)
	switch {
	case code != nil:
		return console.Exit{Code: *code, Reason: exit.Note}, nil
	case exit.Note != "":
		return console.Exit{}, fmt.Errorf("the command has no exit status: %s", exit.Note)
	}
	return console.Exit{}, errors.New("the command has no exit status")
}
