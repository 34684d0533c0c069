package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// A client's request for an owner with turns is not sent to that owner. This proxy admits, counts and logs it, and passes it to
// the leader of its key's stored shard. That node's proxy sends the turn; see turn_send.go and ADR 129.

// turnCopies is how often the body of a request is in memory: as it came, twice in the turn's JSON, and in the call.
const turnCopies = 5

// needsTurn reports whether the request must reach an owner as a turn. Only a stream does not, unless the owner handles
// listeners. It has no body, so it cannot pass for a turn.
func (k *picker) needsTurn(owner *upstream) bool {
	if !owner.hasTurns {
		return false
	}

	isStream := len(upgradeTo(owner, k.req)) > 0 || header.PrefersEvents(k.req.Fields)
	return !isStream || !isBodylessGet(k.req) || owner.hasListeners()
}

func isBodylessGet(req *http1.Request) bool {
	isBodyless := req.Body == http1.BodyNone || (req.Body == http1.BodyLength && req.Length == 0)
	return isBodyless && string(req.Method) == http.MethodGet
}

// takeTurn responds to a request with its turn's response, and reports whether the client may send another. It is not done if
// the key has got an owner without such turns meanwhile.
func (x *exchange) takeTurn() (again, isDone bool) {
	x.t.release(x.up.instance, x.now(), unknownLatency) // the leader's proxy counts the turn there
	isOpening := x.opensListener()
	if !x.t.isDurable() || x.p.cfg.Turns == nil || (isOpening && x.p.cfg.Listeners == nil) {
		return x.replyError(problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", Cause: problem.CauseNoTurn,
			Message: "the instance has turns, but this node cannot reach durable keys for it", RetryAfter: time.Second}), true
	}
	if isOpening {
		return x.listen()
	}

	body, refusal, err := x.turnBody()
	switch {
	case err != nil:
		return x.replyBodyError(err), true
	case refusal != nil:
		return x.replyError(*refusal), true
	}
	if len(body) > smallHead {
		cost := memory(turnCopies * int64(len(body)))
		if !x.claim.Take(cost) {
			return x.replyError(overloaded()), true
		}
		defer x.claim.Give(cost) // it may come here again after a wait
	}

	x.w.toInstance = x.appendRequestHead(x.w.toInstance[:0])
	return x.settleTurn(x.p.cfg.Turns.TakeTurn(x.p.life, x.t.group, x.shard.key, x.w.toInstance, body, x.turnClient()))
}

// settleTurn is the end of [exchange.takeTurn], for a turn's response or error.
func (x *exchange) settleTurn(response []byte, err error) (again, isDone bool) {
	switch {
	case err == nil:
		return x.replyTurn(response), true
	case fsm.KindOf(err) == durablekeys.Withdrawn:
		return x.replyFailure(retry.ClientGone, errClientGone), true
	case fsm.KindOf(err) == durablekeys.Accepted:
		x.isAccepted = true
		return x.replyError(turnProblem(err)), true
	case fsm.KindOf(err) == durablekeys.NoTurns, fsm.KindOf(err) == durablekeys.Unhandled:
		x.shard.turnID = ""
		x.attempts.IsSharded = x.t.shards != nil // buffering has reset the attempts
		x.step = x.attempts.Next(retry.RefusedByOwner, retry.Allowance{})
		return false, false
	}

	x.err = err
	return x.replyError(turnProblem(err)), true
}

// turnClient implements [durablekeys.Client] and [durablekeys.LoggedClient].
type turnClient struct {
	requester
	shard *shardState
}

var _ durablekeys.LoggedClient = turnClient{}

func (x *exchange) turnClient() turnClient { return turnClient{x.watched, &x.shard} }

func (c turnClient) NoteTurn(id string) { c.shard.turnID = id }

func (c turnClient) HasLeft() bool { return c.requester != nil && c.hasLeft() }

// turnBody returns the request's whole body, or else a refusal or the error of reading it.
func (x *exchange) turnBody() (body []byte, refusal *problem.Response, err error) {
	switch {
	case x.req.Body == http1.BodyLength && x.req.Length > durablekeys.MaxRequest:
		return nil, turnTooLarge(), nil
	case x.isBuffered || retry.IsBodyKept(x.req):
	case x.bodyCopy != nil: // it was streamed to the last owner, which has refused it
		return nil, &problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", Cause: problem.CauseNoInstance,
			Message: "the service has changed its version during the upload; nothing was changed, so send it again", RetryAfter: time.Second}, nil
	default:
		err = x.bufferBody(durablekeys.MaxRequest)
		if bad, isBad := errors.AsType[*http1.Error](err); isBad && bad.Status == http.StatusRequestEntityTooLarge {
			return nil, turnTooLarge(), nil
		}
		if err != nil {
			return nil, nil, err
		}
	}

	if retry.IsBodyKept(x.req) {
		return x.w.body, nil, nil
	}

	whole := bytes.NewBuffer(make([]byte, 0, x.req.Length))
	_, err = x.spool.WriteTo(whole)
	return whole.Bytes(), nil, err
}

func turnTooLarge() *problem.Response {
	return &problem.Response{Status: http.StatusRequestEntityTooLarge, Code: "too_large",
		Message: fmt.Sprintf("the body of a request may have at most %d MiB; nothing was changed", durablekeys.MaxRequest>>20)}
}

// replyTurn sends a turn's response as that of an instance is sent, and reports whether the client may send another request.
func (x *exchange) replyTurn(response []byte) bool {
	if len(response) > smallHead {
		x.claim.Charge(memory(int64(len(response))))
	}

	source := openMemoryConn(response)
	defer source.release()

	c := &source.up
	c.Clock, c.inst = x.p.clock, x.up.instance
	if err := c.reader.ReadResponse(x.req.Method, &c.resp); err != nil {
		x.err = err
		return x.replyError(turnProblem(fsm.Errorf(fsm.UnknownOutcome, "", "", "%s", invalidResponse(err))))
	}

	x.status, x.latency = c.resp.Status, x.now()-x.began
	if !header.Has(c.resp.Fields, "Date") {
		header.Set(&c.resp, "Date", time.Now().UTC().AppendFormat(source.date[:0], http.TimeFormat))
	}
	if x.t.shapesResponses {
		x.shapeResponse(&c.resp)
	}
	x.session.setCookies(&c.resp)

	again, err := x.to.reply(x, c, false)
	x.err = err
	return again && err == nil
}

// turnProblem returns the response for the error of a turn.
func turnProblem(err error) problem.Response {
	kind, message := fsm.KindOf(err), err.Error()
	a := problem.Response{Code: string(kind), Message: message + "; nothing was changed"}
	switch kind {
	case fsm.Invalid:
		a.Status = http.StatusBadRequest
	case fsm.TooLarge:
		a.Status = http.StatusRequestEntityTooLarge
	case durablekeys.Compressed:
		a.Status = http.StatusUnsupportedMediaType
	case fsm.KeyReused:
		a.Status, a.Message = http.StatusUnprocessableEntity, message
	case fsm.Exhausted:
		a.Status, a.RetryAfter = http.StatusTooManyRequests, time.Second
	case fsm.OutOfMemory: // its text names nodes and keyspaces
		a.Status, a.Cause, a.Message = http.StatusInsufficientStorage, problem.CauseStorageFull, "the service's storage is full; nothing was changed"
	case durablekeys.BadReply:
		a.Status, a.Cause = http.StatusBadGateway, problem.CauseInstance
	case durablekeys.OwnerLost:
		a.Status, a.Cause = http.StatusBadGateway, problem.CauseBroken
	case durablekeys.TimedOut:
		a.Status, a.Cause = http.StatusGatewayTimeout, problem.CauseTimeout
	case durablekeys.Accepted:
		a.Status, a.Message = http.StatusGatewayTimeout, message
	case durablekeys.NoAnswer:
		a.Status, a.Cause, a.RetryAfter = http.StatusServiceUnavailable, problem.CauseNoAnswer, time.Second
	case fsm.Unavailable:
		a.Status, a.Cause, a.RetryAfter = http.StatusServiceUnavailable, problem.CauseNoTurn, time.Second
	default:
		a.Status, a.Cause, a.Code, a.Message = http.StatusGatewayTimeout, problem.CauseNoTurn, string(fsm.UnknownOutcome), message
	}
	return a
}
