package agent

import (
	"context"
	"errors"
	"net"
	"time"
)

// A full accept queue drops SYNs, and the kernel retransmits them at intervals that grow from a second to a minute.
// Clients take each free place long before that. So a late check first makes many short attempts.
const (
	shortDialTimeout = 50 * time.Millisecond
	// maxShortDials ends the short attempts when the next late check may begin, so that only one check redials at a time.
	maxShortDials = int(lateCheckEvery / shortDialTimeout)
)

// lateCheckKey marks the context of a late check. An HTTP transport passes nothing else from a request to its dialer.
type lateCheckKey struct{}

// dialKey is the context's key for a function that replaces the dial of a check; see [Agent.AskThrough].
type dialKey struct{}

// dialInstance opens the connection of a check.
func dialInstance(ctx context.Context, network, addr string) (net.Conn, error) {
	if dial, isReplaced := ctx.Value(dialKey{}).(func(context.Context) (net.Conn, error)); isReplaced {
		return dial(ctx)
	}
	return redialIfLate(ctx, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	})
}

// redialIfLate dials once for an ordinary check. A late check makes short attempts, and then a long one, which also
// reaches a distant instance.
func redialIfLate(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	if ctx.Value(lateCheckKey{}) == nil {
		return dial(ctx)
	}

	for range maxShortDials {
		attempt, cancel := context.WithTimeout(ctx, jitter(shortDialTimeout)) // out of step with the server
		conn, err := dial(attempt)
		cancel()

		failure, ofNetwork := errors.AsType[net.Error](err)
		if !ofNetwork || !failure.Timeout() {
			return conn, err
		}
	}
	return dial(ctx)
}
