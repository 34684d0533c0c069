package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// callTimeout bounds a call that neither waits for a container nor moves an image.
	callTimeout = time.Minute
	maxAnswer   = 32 << 20
	maxRefusal  = 4 << 10
)

// engine speaks the Engine API. Paths name no version: no single one is accepted by all
// engines in use, and the fields used here have not changed since 1.41.
type engine struct{ client *http.Client }

func newEngine(socket string) engine {
	return engine{&http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}}
}

// open sends a request, whose body is a tar stream or a value for JSON, and returns the answer's body.
func (e engine) open(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	body, isStream := in.(io.Reader)
	media := "application/x-tar"
	if !isStream && in != nil {
		raw, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body, media = bytes.NewReader(raw), "application/json"
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", media)
	resp, err := e.client.Do(req)
	if err != nil {
		return nil, unavailable("is not responding: %v", errors.Unwrap(err))
	}
	if resp.StatusCode < http.StatusBadRequest {
		return resp.Body, nil
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	r := &refusal{status: resp.StatusCode, Message: resp.Status}
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxRefusal)).Decode(r) // or the status says it
	return nil, r
}

// call makes a short call, and decodes the answer unless out is nil.
func (e engine) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err := e.open(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer body.Close() //nolint:errcheck // only read
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(body, maxAnswer)).Decode(out); err != nil {
		return unavailable("returned an invalid response: %v", err)
	}
	return nil
}

// await makes a long call. The engine answers 200 at once, and reports a failure in the stream that follows.
func (e engine) await(ctx context.Context, path string, in any) error {
	body, err := e.open(ctx, http.MethodPost, path, in)
	if err != nil {
		return err
	}
	defer body.Close() //nolint:errcheck // only read
	for stream := json.NewDecoder(body); ; {
		var progress struct{ ErrorDetail *refusal }
		switch err := stream.Decode(&progress); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return unavailable("returned an incomplete response: %v", err)
		case progress.ErrorDetail != nil:
			return progress.ErrorDetail
		}
	}
}

// refusal is an error that the engine has sent. It blames the node, unless the caller knows better.
type refusal struct {
	status  int
	Message string
}

// Error implements error.
func (r *refusal) Error() string { return r.Unwrap().Error() }

// Unwrap gives the refusal its [fsm.Kind].
func (r *refusal) Unwrap() error { return unavailable("%s", r.Message) }

func hasStatus(err error, statuses ...int) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && slices.Contains(statuses, r.status)
}

// mentions reports whether the engine has refused with one of the phrases. Many causes have no status of their own.
func mentions(err error, phrases ...string) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(strings.ToLower(r.Message), p) })
}

func unavailable(format string, args ...any) error {
	return fsm.Errorf(fsm.Unavailable, "docker engine", "", format, args...)
}
