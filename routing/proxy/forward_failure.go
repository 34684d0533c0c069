package proxy

import (
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/spool"
)

// decline responds to a request without asking an instance, and reports whether the client may send another. The rest
// of its body is not read.
func (w *work) decline(to downstream, a *problem.Response) bool {
	a.Close = a.Close || w.req.Body != http1.BodyNone
	if w.visit.t != nil {
		a.Headers = w.visit.t.headers
	}

	again := to.sendProblem(*a)
	w.logDeclined(a)
	return again
}

// replyError sends an answer of the proxy itself, and reports whether the client may
// send another request.
func (x *exchange) replyError(a problem.Response) bool {
	x.t.events.failed[a.Cause].Add(1)
	x.countOwnResponse(a.Status)
	a.Page, a.Headers = x.t.spec.ErrorPage, x.t.headers
	x.status, x.reason = a.Status, a.Message
	x.latency = x.now() - x.began
	a.Close = a.Close || (!retry.IsBodyKept(x.req) && !x.isBuffered)
	return x.to.sendProblem(a)
}

// replyBodyError answers a request whose body did not arrive.
func (x *exchange) replyBodyError(err error) bool {
	if failure, ok := errors.AsType[*spool.Error](err); ok {
		return x.replySpoolError(failure)
	}

	x.err = asClientGone(err)
	var bad *http1.Error
	switch {
	case errors.As(err, &bad):
		if bad.Status == http.StatusRequestEntityTooLarge {
			x.t.events.denied[deniedBodySize].Add(1)
		}
		return x.replyError(problem.Response{Status: bad.Status, Code: "invalid", Message: bad.Reason, Close: true})
	case errors.Is(err, os.ErrDeadlineExceeded):
		return x.replyError(problem.Response{Status: http.StatusRequestTimeout, Code: "timeout", Message: "timed out reading the request body", Close: true})
	}
	x.t.events.clientGone.Add(1)
	return false
}

const notH2C = ", or does not speak h2c, which the service's instanceProtocol asks for"

// replyFailure answers a request that no instance has answered; err is that of the last attempt.
func (x *exchange) replyFailure(o retry.Outcome, err error) bool {
	switch {
	case o == retry.ClientGone && x.upload != nil && x.upload.gone:
		return x.replyBodyError(x.upload.err)
	case o == retry.ClientGone:
		x.err = err
		x.t.events.clientGone.Add(1)
		return false
	}
	return x.replyError(x.failureProblem(o, err))
}

// failureProblem returns the response to such a request, and keeps its error for the log.
func (x *exchange) failureProblem(o retry.Outcome, err error) problem.Response {
	a := problem.Response{Status: http.StatusBadGateway, Code: "unavailable", Cause: problem.CauseBroken, Message: "the instance closed the connection unexpectedly"}
	isUnconnected := o == retry.Refused || o == retry.Unreachable || o == retry.Starved
	if o != retry.NoInstance {
		x.err = err
	}
	switch {
	case o == retry.Unsendable:
		a = problem.Response{Status: http.StatusBadRequest, Code: "invalid",
			Message: "the request cannot be sent to the instance by HTTP/2: its headers are too large or too many, or its URL is not valid"}
	case o == retry.NoQuorum:
		x.err = errNoQuorum
		a = problem.Response{Status: http.StatusServiceUnavailable, Code: "no_leader", Cause: problem.CauseNoQuorum, Message: errNoQuorum.Error(), RetryAfter: time.Second}
	case x.attempts.IsSharded && x.shard.err != nil:
		a = x.shardProblem(o)
	case (o == retry.NoInstance || isUnconnected) && x.p.waker.isClosed(x.t):
		a.Status, a.Cause, a.RetryAfter = http.StatusServiceUnavailable, problem.CauseNoInstance, time.Second
		a.Message = "the service has no instances: its group has maxSize 0 or a ceiling of 0, or is being deleted"
	case (o == retry.Refused || o == retry.Unreachable || (o == retry.NoInstance && len(x.t.ups) == 0)) && x.isNodeDown():
		a.Status, a.Cause, a.RetryAfter = http.StatusServiceUnavailable, problem.CauseNoInstance, time.Second
		a.Message = "the node that runs the service is down"
	case isUnconnected && errors.Is(err, h2c.ErrClosedEarly):
		a.Message += notH2C
	case x.attempts.IsSharded && (retry.NextByShard(o) == retry.WaitForOwner || o == retry.RefusedBodyLost):
		a = x.shardProblem(o)
	case o == retry.NoInstance:
		a.Status, a.Cause, a.RetryAfter = http.StatusServiceUnavailable, problem.CauseNoInstance, time.Second
		a.Message = "no instance of the service is available"
	case isUnconnected:
		a.Cause, a.Message, a.RetryAfter = problem.CauseNoConnection, "cannot connect to an instance", time.Second
	case o == retry.TimedOut || o == retry.TryTimedOut:
		a.Cause, a.Status, a.Message = problem.CauseTimeout, http.StatusGatewayTimeout, "the instance did not respond in time"
	case o == retry.Superseded:
		a.Cause, a.Status, a.Message = problem.CauseTimeout, http.StatusGatewayTimeout, "the instance responded after it had lost the shard; it may have processed the request"
	case o == retry.Hung:
		a.Cause, a.Message = problem.CauseTimeout, "the instance stopped responding; it may have processed the request"
	case o == retry.Invalid:
		a.Message = invalidResponse(err)
	case o == retry.CutOff:
		a.Message = "the instance closed the connection in the middle of its response"
	case o == retry.StreamReset:
		a.Message = "the instance reset the stream"
	case x.t.speaksH2C():
		a.Message += notH2C
	}
	return a
}

// invalidResponse says what is wrong with a response, in words that may be shown to the client.
func invalidResponse(err error) string {
	reason := err.Error()
	if bad, ok := errors.AsType[*http1.Error](err); ok {
		reason = bad.Reason
	}
	return "the instance's response is not valid: " + reason
}
