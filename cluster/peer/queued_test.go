package peer_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/rpc"
)

func TestQueuedCallsHoldUpNoOthers(t *testing.T) {
	const method, calls = rpc.QueuedPrefix + "wait", 300 // more than a stream has places
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()

	p, arrived := ports(t, func(c *peer.Config) { c.Silence = time.Minute }, "a", "b"), make(chan struct{}, calls)
	p[1].Handle("echo", func(_ context.Context, req []byte) ([]byte, error) { return req, nil })
	p[1].Handle(method, func(context.Context, []byte) ([]byte, error) {
		arrived <- struct{}{}
		<-ctx.Done()
		return nil, nil
	})
	for _, port := range p {
		port.Serve()
		port.Open()
	}

	for n := range calls {
		callers.Go(func() { _, _ = p[0].Call(ctx, "b", peer.Bulk, method, nil) })
		select {
		case <-arrived:
		case <-ctx.Done():
			t.Fatalf("only %d calls have arrived", n)
		}
	}
	_, err := p[0].Call(ctx, "b", peer.Bulk, "echo", nil)
	must(t, err)
}
