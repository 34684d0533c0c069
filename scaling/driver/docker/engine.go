package docker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
)

// callTimeout bounds a call that neither waits for a container nor moves an image.
const callTimeout = time.Minute

// engine is the Docker engine behind a socket.
type engine struct{ socket string }

// request is one or more calls of the Engine API. It returns the client's errors unchanged.
type request func(ctx context.Context, api *client.Client) error

// connect returns a client that has negotiated the API version. A client negotiates only once, so
// none is kept: the engine may be upgraded under a running node, and drop the old version.
func (e engine) connect(ctx context.Context, more ...client.Opt) (*client.Client, error) {
	options := append([]client.Opt{client.WithHost("unix://" + e.socket)}, more...)
	api, err := client.New(options...)
	if err != nil {
		return nil, err
	}

	_, err = api.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true})
	if err == nil {
		return api, nil
	}
	_ = api.Close()

	// A proxy in front of the socket may refuse pings. Paths without a version get the engine's own.
	if errdefs.IsPermissionDenied(err) || errdefs.IsNotFound(err) {
		return client.New(append(options, client.WithAPIVersion(client.MaxAPIVersion), client.WithHTTPRequestHook(dropVersion))...)
	}
	return nil, err
}

func dropVersion(r *http.Request) error {
	r.URL.Path = strings.TrimPrefix(r.URL.Path, "/v"+client.MaxAPIVersion)
	return nil
}

// stream makes a request that only ctx bounds.
func (e engine) stream(ctx context.Context, do request) error {
	api, err := e.connect(ctx)
	if err != nil {
		return unavailable("is not responding: %v", err)
	}
	defer api.Close() //nolint:errcheck // it only closes idle connections

	return engineError(do(ctx, api))
}

// call makes a short request.
func (e engine) call(ctx context.Context, do request) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	return e.stream(ctx, do)
}

// awaitProgress reads the progress of a pull or a load to its end, and closes it. The engine responds
// with 200 at once, and reports a failure in the stream.
func awaitProgress(body io.ReadCloser) error {
	defer body.Close() //nolint:errcheck // only read

	for stream := json.NewDecoder(body); ; {
		var progress jsonstream.Message
		switch err := stream.Decode(&progress); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case progress.Error != nil:
			return progress.Error
		}
	}
}

// statusClasses are the errors that the client makes of the engine's HTTP statuses.
var statusClasses = []error{
	errdefs.ErrInvalidArgument, errdefs.ErrUnauthenticated, errdefs.ErrPermissionDenied, errdefs.ErrNotFound, errdefs.ErrConflict,
	errdefs.ErrFailedPrecondition, errdefs.ErrResourceExhausted, errdefs.ErrInternal, errdefs.ErrNotImplemented, errdefs.ErrUnavailable,
}

// engineError gives an error of the client its [fsm.Kind].
func engineError(err error) error {
	_, inStream := errors.AsType[*jsonstream.Error](err)
	switch {
	case err == nil:
		return nil
	case client.IsErrConnectionFailed(err), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return unavailable("is not responding: %v", err)
	case inStream, isAny(err, statusClasses):
		return &refusal{cause: err, message: strings.TrimPrefix(err.Error(), "Error response from daemon: ")}
	}
	return unavailable("returned an invalid or incomplete response: %v", err)
}

// refusal is an error that the engine has sent. It blames the node, unless the caller knows better.
type refusal struct {
	cause   error
	message string
}

// Error implements error.
func (r *refusal) Error() string { return r.Unwrap().Error() }

// Unwrap gives the refusal its [fsm.Kind].
func (r *refusal) Unwrap() error { return unavailable("%s", r.message) }

func isAny(err error, classes []error) bool {
	return slices.ContainsFunc(classes, func(class error) bool { return errors.Is(err, class) })
}

// refusedAs reports whether the engine has refused with a status of one of the classes.
func refusedAs(err error, classes ...error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && isAny(r.cause, classes)
}

func isNotFound(err error) bool { return refusedAs(err, errdefs.ErrNotFound) }

// mentions reports whether the engine has refused with one of the phrases. Many causes have no status of their own.
func mentions(err error, phrases ...string) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(strings.ToLower(r.message), p) })
}

func unavailable(format string, args ...any) error {
	return fsm.Errorf(fsm.Unavailable, "docker engine", "", format, args...)
}
