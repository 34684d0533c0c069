package proxy

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// An operator's request comes from the API, and names its key as an alarm does. No access rule, rate limit or maintenance
// applies to it. From there on it is treated as a client's: it becomes a turn if its owner has turns, and counts in rollouts.

// SendOperatorRequest implements [durablekeys.OperatorSender].
func (p *Proxy) SendOperatorRequest(ctx context.Context, request durablekeys.OperatorRequest) (durablekeys.OperatorResponse, error) {
	t, err := p.ownTarget(request.Group)
	if err != nil {
		return durablekeys.OperatorResponse{}, err
	}
	if !t.isDurable() {
		return durablekeys.OperatorResponse{}, fsm.Errorf(fsm.Unavailable, "group", request.Group, "has no durable keys")
	}

	call := &operatorCall{ctx: ctx}
	r := &ownRequest{ctx: ctx, head: operatorHead(t, request), body: request.Body, shard: shardState{key: request.Key, isOperator: true}, run: call.run}
	status, err := p.sendOwn(t, r)
	switch {
	case err == nil:
		return durablekeys.OperatorResponse{Status: status, Excerpt: call.body}, nil
	case ctx.Err() != nil: // its attempt may go on
		err = fsm.Errorf(fsm.UnknownOutcome, "", "", "no response in time; the request may have taken effect")
	}
	return durablekeys.OperatorResponse{}, err
}

// operatorHead returns the head of an operator's request, without the fields of its shard.
func operatorHead(t *target, r durablekeys.OperatorRequest) []byte {
	head := fmt.Appendf(nil, "%s %s HTTP/1.1\r\n", r.Method, r.Target)
	head = http1.AppendField(head, "Host", t.ownHostFor(r.Key))
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		head = http1.AppendField(head, name, r.Headers[name])
	}

	if r.Method != http.MethodGet || len(r.Body) > 0 {
		head = header.AppendNumber(head, "Content-Length", uint64(len(r.Body)))
	}
	return append(head, "\r\n"...)
}

// operatorCall makes the attempts of one operator's request.
type operatorCall struct {
	ctx  context.Context
	body excerpt // of the response
}

// run sends the request until an owner has got it, and returns the status of the response.
func (o *operatorCall) run(x *exchange) (status int, err error) {
	for x.find() {
		if x.up.hasTurns {
			status, err = o.takeTurn(x)
		} else {
			status, err = o.attempt(x)
		}
	}

	switch {
	case status != 0:
		x.status, x.latency, x.err = status, x.now()-x.began, err
		return status, err
	case x.attempts.Last() == retry.Answered: // by the leader of the key's stored shard
		x.status, x.err = turnProblem(err).Status, err
		return 0, err
	}

	a := x.failureProblem(x.attempts.Last(), err)
	x.status, x.reason = a.Status, a.Message
	if last := x.attempts.Last(); retry.NextByShard(last) == retry.WaitForOwner || last == retry.Starved || last == retry.Unsendable {
		return 0, errorOf(a)
	}
	return 0, fsm.Errorf(fsm.UnknownOutcome, "", "", "%s; the request may have taken effect", a.Message)
}

// takeTurn passes the request to the leader of its key's stored shard.
func (o *operatorCall) takeTurn(x *exchange) (status int, err error) {
	x.t.release(x.up.instance, x.now(), unknownLatency) // the leader's proxy counts the turn there
	x.step = x.attempts.Next(retry.Answered, retry.Allowance{})
	if x.p.cfg.Turns == nil {
		return 0, fsm.Errorf(fsm.Unavailable, "node", x.p.cfg.Node, "has no store")
	}

	response, err := x.p.cfg.Turns.TakeTurn(o.ctx, x.t.group, x.shard.key, x.appendRequestHead(nil), x.w.body, turnClient{shard: &x.shard})
	if fsm.KindOf(err) == durablekeys.NoTurns {
		x.shard.turnID = ""
		x.step = x.attempts.Next(retry.RefusedByOwner, retry.Allowance{})
	}
	if fsm.KindOf(err) == durablekeys.Accepted { // its sender must repeat it with the same Idempotency-Key
		err = fsm.Errorf(fsm.UnknownOutcome, "", "", "the request has been accepted, but has no response yet")
	}
	if err != nil {
		return 0, err
	}

	parsed, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(response)), nil)
	if err != nil {
		return 0, fsm.Errorf(fsm.UnknownOutcome, "", "", "%s", invalidResponse(err))
	}
	defer func() { _ = parsed.Body.Close() }()

	_, _ = io.Copy(&o.body, parsed.Body) // it is in memory
	return parsed.StatusCode, nil
}

// attempt sends the request to x.up, which has the storage protocol. The status is 0 without a whole response.
func (o *operatorCall) attempt(x *exchange) (status int, err error) {
	c, err := x.try()
	if c == nil {
		return 0, err
	}

	_, err = c.reader.CopyBody(&o.body, c.resp.Body, c.resp.Length, http1.CopyOptions{})
	took := x.now() - x.attemptAt
	if err != nil {
		x.drop(c, took)
		x.step = x.attempts.Next(retry.CutOff, retry.Allowance{})
		return 0, err
	}

	status = c.resp.Status
	c.mustClose = c.mustClose || status == http.StatusSwitchingProtocols
	if c.hasGRPCResponse() && c.call.GRPCStatus() != h2c.GRPCOK {
		status, o.body = http.StatusBadGateway, excerpt(durablekeys.DescribeFailure(durablekeys.GRPCFailure(c.call.GRPCStatus())))
	}

	c.inst.stats.count(status, took)
	c.inst.backlog.Answered(took, x.alone)
	x.release(c, took)
	x.parkOrClose(c)
	return status, nil
}

// excerpt keeps the beginning of what is written to it.
type excerpt []byte

// Write implements [io.Writer].
func (e *excerpt) Write(p []byte) (int, error) {
	*e = append(*e, p[:min(len(p), durablekeys.MaxExcerpt-len(*e))]...)
	return len(p), nil
}
