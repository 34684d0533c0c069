package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// ErrNotLeader is the answer of a node that does not lead (any more) what the
// request is about. It is definite: nothing was done.
var ErrNotLeader = errors.New("the node is not the leader")

// Handler answers one method of the peer port. Its errors travel as
// [fsm.Error] values. ctx is cancelled when the caller's stream ends, and before a later stream of its [Bulk] lane is served.
type Handler func(ctx context.Context, req []byte) ([]byte, error)

type callerKey struct{}

// CallerFrom returns the hello of the process whose call a handler answers; the zero value if it is
// this one.
func CallerFrom(ctx context.Context) Hello { h, _ := ctx.Value(callerKey{}).(Hello); return h }

// WithCaller returns the context in which a handler answers a call of a process.
func WithCaller(ctx context.Context, h Hello) context.Context {
	return context.WithValue(ctx, callerKey{}, h)
}

// Handle has f answer a method.
func (p *Port) Handle(method string, f Handler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.methods[method] = f
}

// run calls a handler; a panic becomes an error of this one request.
func (p *Port) run(ctx context.Context, method string, req []byte) (resp []byte, err error) {
	p.mu.RLock()
	f := p.methods[method]
	p.mu.RUnlock()
	if f == nil {
		return nil, fsm.Errorf(fsm.Unavailable, "method", method, "is not supported by this node").
			WithHint("all nodes should run the same version")
	}
	defer func() {
		if what := recover(); what != nil {
			p.log.Error("panic in a peer RPC", "method", method, "panic", what, "stack", string(debug.Stack()))
			resp, err = nil, fsm.Errorf(fsm.Internal, "method", method, "panicked: %v", what).WithHint("this is a bug; the stack trace is in the node's log")
		}
	}()
	return f(ctx, req)
}

// serveCalls answers the requests of one stream until it ends.
func (p *Port) serveCalls(s *Stream) {
	f := newFrameConn(s)
	ctx, cancel := context.WithCancel(WithCaller(p.ctx, s.Peer))
	end := func() {
		cancel()
		f.close()
	}
	from := p.linkTo(s.Peer.From)
	if from != nil && s.Peer.Seq != 0 {
		if !from.fence.pass(s.Peer, end) { // its dial was given up
			end()
			return
		}
		defer from.fence.leave(s.Peer)
	}

	var wg sync.WaitGroup
	wg.Go(f.writeLoop)
	handlers := newWorkers(f.done)
	places := make(chan struct{}, maxConnCalls)
	f.readLoop(func(frame []byte) error {
		id, method, req, err := splitRequest(frame)
		if err != nil {
			return err
		}
		if ctx.Err() != nil { // it was buffered when the stream ended
			return errConnLost
		}
		if from != nil && s.Peer.Via == "" {
			from.heard.Store(int64(p.uptime()))
		}
		takesPlace := !strings.HasPrefix(method, rpc.QueuedPrefix)
		if takesPlace {
			select {
			case places <- struct{}{}:
			case <-f.done:
				return errConnLost
			}
		}

		f.calls.Add(1)
		handlers.run(func() {
			if takesPlace {
				defer func() { <-places }()
			}
			defer f.calls.Add(-1)
			resp, err := p.run(ctx, method, req)
			status := replyOK
			if len(resp)+16 > maxFrame {
				err = fsm.Errorf(fsm.TooLarge, "reply", method, "is %d bytes long; at most %d are allowed", len(resp), maxFrame)
			}
			if err != nil {
				status, resp = encodeError(err)
			}
			_ = f.send(replyFrame(id, status, resp), nil) // a lost stream is the caller's to notice
		})
		return nil
	})
	cancel()
	handlers.wg.Wait()
	wg.Wait()
}

func encodeError(err error) (byte, []byte) {
	if errors.Is(err, ErrNotLeader) {
		return replyNotLeader, nil
	}
	var e *fsm.Error
	if !errors.As(err, &e) {
		e = fsm.Errorf(fsm.Internal, "", "", "%v", err)
	}
	body, merr := json.Marshal(e)
	if merr != nil {
		return replyError, []byte(`{"kind":"internal","message":"an error could not be encoded"}`)
	}
	return replyError, body
}

func decodeReply(status byte, payload []byte) ([]byte, error) {
	switch status {
	case replyOK:
		return payload, nil
	case replyNotLeader:
		return nil, ErrNotLeader
	}
	e := &fsm.Error{}
	if err := json.Unmarshal(payload, e); err != nil {
		return nil, fmt.Errorf("cannot decode the peer's error: %w", err)
	}
	return nil, e
}
