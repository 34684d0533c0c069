package proxy

import (
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// replyError sends an answer of the proxy itself, and reports whether the client may
// send another request.
func (x *exchange) replyError(a problem) bool {
	x.t.events.failed[a.cause].Add(1)
	a.page, a.headers = x.t.spec.ErrorPage, x.t.headers
	x.status, x.reason = a.status, a.message
	x.latency = x.now() - x.began
	a.close = a.close || (!isBodyKept(x.req) && !x.isBuffered)
	return x.to.sendProblem(a)
}

// replyBodyError answers a request whose body did not arrive.
func (x *exchange) replyBodyError(err error) bool {
	if failure, ok := errors.AsType[*spoolError](err); ok {
		return x.replySpoolError(failure)
	}

	x.err = asClientGone(err)
	var bad *http1.Error
	switch {
	case errors.As(err, &bad):
		if bad.Status == http.StatusRequestEntityTooLarge {
			x.t.events.tooLarge.Add(1)
		}
		return x.replyError(problem{status: bad.Status, code: "invalid", message: bad.Reason, close: true})
	case errors.Is(err, os.ErrDeadlineExceeded):
		return x.replyError(problem{status: http.StatusRequestTimeout, code: "timeout", message: "timed out reading the request body", close: true})
	}
	x.t.events.clientGone.Add(1)
	return false
}

const notH2C = ", or does not speak h2c, which the service's instanceProtocol asks for"

// replyFailure answers a request that no instance has answered; err is that of the last attempt.
func (x *exchange) replyFailure(o outcome, err error) bool {
	switch {
	case o == clientGone && x.upload != nil && x.upload.gone:
		return x.replyBodyError(x.upload.err)
	case o == clientGone:
		x.err = err
		x.t.events.clientGone.Add(1)
		return false
	}
	return x.replyError(x.failureProblem(o, err))
}

// failureProblem returns the response to such a request, and keeps its error for the log.
func (x *exchange) failureProblem(o outcome, err error) problem {
	a := problem{status: http.StatusBadGateway, code: "unavailable", cause: causeBroken, message: "the instance closed the connection unexpectedly"}
	isUnconnected := o == refused || o == unreachable || o == starved
	if o != noInstance {
		x.err = err
	}
	switch {
	case o == unsendable:
		a = problem{status: http.StatusBadRequest, code: "invalid",
			message: "the request cannot be sent to the instance by HTTP/2: its headers are too large or too many, or its URL is not valid"}
	case o == noQuorum:
		x.err = errNoQuorum
		a = problem{status: http.StatusServiceUnavailable, code: "no_leader", cause: causeNoQuorum, message: errNoQuorum.Error(), retryAfter: time.Second}
	case x.attempts.isSharded && x.shard.err != nil:
		a = x.shardProblem(o)
	case (o == noInstance || isUnconnected) && x.p.waker.isClosed(x.t):
		a.status, a.cause, a.retryAfter = http.StatusServiceUnavailable, causeNoInstance, time.Second
		a.message = "the service has no instances: its group has maxSize 0 or a ceiling of 0, or is being deleted"
	case (o == refused || o == unreachable || (o == noInstance && len(x.t.ups) == 0)) && x.isNodeDown():
		a.status, a.cause, a.retryAfter = http.StatusServiceUnavailable, causeNoInstance, time.Second
		a.message = "the node that runs the service is down"
	case isUnconnected && errors.Is(err, errClosedEarly):
		a.message += notH2C
	case x.attempts.isSharded && (nextByShard(o) == waitForOwner || o == refusedBodyLost):
		a = x.shardProblem(o)
	case o == noInstance:
		a.status, a.cause, a.retryAfter = http.StatusServiceUnavailable, causeNoInstance, time.Second
		a.message = "no instance of the service is available"
	case isUnconnected:
		a.cause, a.message, a.retryAfter = causeNoConnection, "cannot connect to an instance", time.Second
	case o == timedOut || o == tryTimedOut:
		a.cause, a.status, a.message = causeTimeout, http.StatusGatewayTimeout, "the instance did not respond in time"
	case o == superseded:
		a.cause, a.status, a.message = causeTimeout, http.StatusGatewayTimeout, "the instance responded after it had lost the shard; it may have processed the request"
	case o == hung:
		a.cause, a.message = causeTimeout, "the instance stopped responding; it may have processed the request"
	case o == invalid:
		a.message = invalidResponse(err)
	case o == cutOff:
		a.message = "the instance closed the connection in the middle of its response"
	case o == streamReset:
		a.message = "the instance reset the stream"
	case x.t.speaksH2C():
		a.message += notH2C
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
