package backuptarget

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// patience is how long a failing request is repeated, and how long a call to a file system may hang.
	patience = 5 * time.Minute
	// startPatience takes its place before anything is uploaded: nothing is lost yet, and the endpoint may be misspelled.
	startPatience = 15 * time.Second
	// stallTimeout ends a request on whose connection nothing moves.
	stallTimeout = time.Minute
)

var retryBackoff = async.Backoff{First: 500 * time.Millisecond, Max: 20 * time.Second}

// transientCodes are those of errors that may pass although their status does not say so.
var transientCodes = []string{
	"InternalError", "SlowDown", "ServiceUnavailable", "RequestTimeout", "OperationAborted", // a completion reports errors with status 200
	"BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch", // a part was damaged on its way
}

// isTransient reports whether a request may succeed if it is repeated: all but the service's refusals.
func isTransient(err error) bool {
	response, isResponse := errors.AsType[minio.ErrorResponse](err)
	if !isResponse || slices.Contains(transientCodes, response.Code) {
		return true
	}

	status := response.StatusCode
	isServerError := status >= http.StatusInternalServerError && status != http.StatusNotImplemented
	return isServerError || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
}

func hasCode(err error, code string) bool {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.Code == code
}

// mayAppear is isTransient for an object that was just written, which some services show late.
func mayAppear(err error) bool { return isTransient(err) || hasCode(err, minio.NoSuchKey) }

// retry repeats a request while its error may pass, for some time after the first failure.
func retry(ctx context.Context, limit time.Duration, mayPass func(error) bool, request func() error) error {
	err := request()
	firstFailure := time.Now()

	for wait := retryBackoff.First; err != nil && mayPass(err); wait = retryBackoff.Next(wait) {
		if time.Since(firstFailure) >= limit {
			return fmt.Errorf("still failing after %s: %w", limit, err)
		}
		if !async.Sleep(ctx, wait) {
			break
		}
		err = request()
	}
	return err
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// withStallTimeout returns a dialer whose connections fail when nothing moves. A transfer may take any time.
func withStallTimeout(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return stallingConn{conn}, nil
	}
}

// stallingConn moves both deadlines at each call, because the response is awaited while a request is written.
type stallingConn struct{ net.Conn }

func (c stallingConn) Read(p []byte) (int, error)  { return c.move(c.Conn.Read, p) }
func (c stallingConn) Write(p []byte) (int, error) { return c.move(c.Conn.Write, p) }

func (c stallingConn) move(call func([]byte) (int, error), p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // it fails only if the call does

	n, err := call(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("no progress for %s: %w", stallTimeout, err)
	}
	return n, err
}
