package loss

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// redialAfter is how long a probe waits for a connection before it asks for another: the system's own repetition comes too late.
const redialAfter = 150 * time.Millisecond

var errSilent = errors.New("the address does not react")

// Probe connects to an address, with a further attempt every now and then: a bad network may lose the packets of one.
// It fails at once with [syscall.ECONNREFUSED], and with any other error only when its patience or ctx has ended.
func Probe(ctx context.Context, address string, patience time.Duration) (net.Conn, error) {
	var dials sync.WaitGroup
	defer dials.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	dial := func() {
		dialer := net.Dialer{KeepAlive: -1}
		conn, err := dialer.DialContext(ctx, "tcp", address)
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if conn != nil {
				_ = conn.Close()
			}
		}
	}

	// Counting ticks, and not the time, keeps a pause of this process from passing for the silence of the address.
	again := time.NewTicker(min(redialAfter, patience))
	defer again.Stop()
	ticksLeft := (patience + redialAfter - 1) / redialAfter

	failure := errSilent
	for dials.Go(dial); ; {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-again.C:
			if ticksLeft--; ticksLeft == 0 {
				return nil, failure
			}
			dials.Go(dial)
		case r := <-results:
			if r.err == nil || errors.Is(r.err, syscall.ECONNREFUSED) {
				return r.conn, r.err
			}
			if shortage.Is(r.err) { // of this machine, so the silence means nothing
				failure = r.err
			}
		}
	}
}
