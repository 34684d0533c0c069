package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// quietTime is how often an open attempt checks that its node has sent anything.
	quietTime = 2 * time.Second
	// liveTime is how long a node may take to show that it is alive.
	liveTime = 2 * time.Second
)

// errSilent ends an attempt at a node that is frozen or cut off, while another one responds.
var errSilent = errors.New("it has stopped responding")

// guard sends a request to endpoint n with do, and ends the attempt with [errSilent] if that node stops responding. A node
// that is only slow keeps its request. It guards the response's body only if the caller resumes one that breaks off: a
// download is better off waiting.
func (c *Client) guard(req *http.Request, n uint32, resumes bool, do func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	if len(c.endpoints) == 1 {
		return do(req)
	}

	attempt, endAttempt := context.WithCancelCause(req.Context())
	watching, endWatch := context.WithCancel(attempt)
	heard := c.heard[n].Load()
	timer := time.AfterFunc(quietTime, func() { // so a fast call starts no goroutine
		if c.awaitSilence(watching, n, heard) {
			endAttempt(errSilent)
		}
	})
	end := func() {
		timer.Stop()
		endWatch()
		endAttempt(nil)
	}

	resp, err := do(req.WithContext(attempt))
	if err != nil {
		end()
		return nil, silenceOr(attempt, err)
	}

	c.heard[n].Add(1)
	isConnection := resp.StatusCode == http.StatusSwitchingProtocols
	if isConnection || !resumes {
		timer.Stop()
		endWatch()
	}
	if isConnection { // its body must stay writable
		return resp, nil
	}
	resp.Body = &guardedBody{body: resp.Body, attempt: attempt, heard: &c.heard[n], end: end}
	return resp, nil
}

// awaitSilence reports true once endpoint n has stopped responding and the client has left it, or false when ctx
// ends. heard is its count in the client at the start. While no endpoint responds it waits, because this machine's
// network may be down.
func (c *Client) awaitSilence(ctx context.Context, n uint32, heard uint64) bool {
	isQuiet := func() bool { return c.heard[n].Load() == heard }
	for {
		isSilent := isQuiet() && c.probe(ctx, n, "/livez", liveTime) == 0
		if isSilent && c.isAnotherLive(ctx, n) && isQuiet() {
			c.leave(n)
			return true
		}

		heard = c.heard[n].Load()
		if !async.Sleep(ctx, quietTime) {
			return false
		}
	}
}

// isAnotherLive asks all endpoints but one at once, and reports whether any of them is alive.
func (c *Client) isAnotherLive(ctx context.Context, except uint32) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var probes sync.WaitGroup
	var isFound atomic.Bool
	for n := range uint32(len(c.endpoints)) {
		probes.Go(func() {
			if n != except && c.probe(ctx, n, "/livez", liveTime) == http.StatusOK {
				isFound.Store(true)
				cancel()
			}
		})
	}

	probes.Wait()
	return isFound.Load()
}

// silenceOr returns [errSilent] if that has ended an attempt, and otherwise err.
func silenceOr(attempt context.Context, err error) error {
	if errors.Is(context.Cause(attempt), errSilent) {
		return errSilent
	}
	return err
}

// guardedBody is the body of a response under [Client.guard].
type guardedBody struct {
	body    io.ReadCloser
	attempt context.Context
	heard   *atomic.Uint64
	end     func()
}

// Read implements [io.Reader].
func (b *guardedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if n > 0 {
		b.heard.Add(1)
	}
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	return n, silenceOr(b.attempt, err)
}

// Close implements [io.Closer].
func (b *guardedBody) Close() error {
	defer b.end()
	return b.body.Close()
}
