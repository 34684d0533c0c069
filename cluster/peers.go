package cluster

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// The streams that this package has on the peer port, beside calls.
const (
	kindRaft  peer.Kind = 'r' // Raft's own transport
	kindState peer.Kind = 's' // the state, streamed to the dialler
)

// addressBook gives the peer port this node's address book.
type addressBook struct{ c *Cluster }

// Hello implements [peer.Members].
func (b addressBook) Hello(to string) peer.Hello {
	me := b.c.dir.me()
	return peer.Hello{Cluster: me.Cluster, From: me.Name, To: to, Inc: me.Inc, Held: b.c.heldBy(to)}
}

// Addr implements [peer.Members].
func (b addressBook) Addr(node string) (string, bool) { return b.c.dir.addr(node) }

// Heard implements [peer.Members].
func (b addressBook) Heard(node string) { b.c.dir.seen(node) }

// Handle registers a method of the peer port.
func (c *Cluster) Handle(method string, h func(ctx context.Context, req []byte) ([]byte, error)) {
	c.port.Handle(method, h)
}

// Call sends a request to a node and returns its reply. The node may be this one.
func (c *Cluster) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return c.callOn(ctx, node, peer.Bulk, method, req)
}

// CallData is [Cluster.Call] on a stream of its own, for what stores send to each other.
func (c *Cluster) CallData(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return c.callOn(ctx, node, peer.Data, method, req)
}

// CallFiles is [Cluster.Call] on a stream of its own, for the copying of large files.
func (c *Cluster) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return c.callOn(ctx, node, peer.Files, method, req)
}

func (c *Cluster) callOn(ctx context.Context, node string, lane peer.Lane, method string, req []byte) ([]byte, error) {
	if _, has := ctx.Deadline(); !has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timing.PeerTimeout)
		defer cancel()
	}
	resp, err := c.port.Call(ctx, node, lane, method, req)
	var e *fsm.Error
	switch {
	case err == nil || errors.As(err, &e):
		return resp, err
	case errors.Is(err, peer.ErrNotLeader):
		return nil, errLeaderless()
	}
	why := ErrNoAnswer
	if errors.Is(err, peer.ErrNotSent) {
		why = ErrNotSent
	}
	return nil, &callError{why, fsm.Errorf(fsm.Unavailable, "node", node, "did not answer %s: %v", method, err).
		WithHint("see `paceline cluster status`")}
}

// Why a call has failed. After [ErrNotSent] the node cannot have got the request.
var (
	ErrNotSent  = peer.ErrNotSent
	ErrNoAnswer = errors.New("the node did not answer")
)

// callError is what the user is told, and why.
type callError struct{ why, told error }

// Error implements error.
func (e *callError) Error() string { return e.told.Error() }

// Unwrap lets callers find both.
func (e *callError) Unwrap() []error { return []error{e.why, e.told} }

// callFor calls a method of this package on a node, with a time limit.
func (c *Cluster) callFor(ctx context.Context, d time.Duration, node, method string, req []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return c.port.Call(ctx, node, peer.Core, method, req)
}

// askAll asks all nodes at the same time and yields their answers as they arrive,
// until ctx ends.
func askAll[T any](ctx context.Context, g *async.Group, nodes []string, ask func(node string) T) iter.Seq[T] {
	return func(yield func(T) bool) {
		answers, asked := make(chan T, len(nodes)), 0
		for _, node := range nodes {
			if g.Go(func() { answers <- ask(node) }) {
				asked++
			}
		}
		for range asked {
			select {
			case a := <-answers:
				if !yield(a) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// members lists the nodes in Raft's configuration, including this one.
func (c *Cluster) members() []string {
	return c.servers(func(raft.Server) bool { return true })
}

// voters lists the voters in Raft's configuration.
func (c *Cluster) voters() []string {
	return c.servers(func(s raft.Server) bool { return s.Suffrage == raft.Voter })
}

// servers lists the nodes in Raft's configuration that match a filter.
func (c *Cluster) servers(which func(raft.Server) bool) []string {
	var list []string
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		if which(s) {
			list = append(list, string(s.ID))
		}
	}
	return list
}

// without returns the names except the given ones.
func without(names []string, but ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(but, n) })
}

// closeQuietly closes c and ignores the error.
func closeQuietly(c io.Closer) {
	_ = c.Close() // nothing can be done about a close that fails here
}
