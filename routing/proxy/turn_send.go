package proxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// The proxy of a stored shard's leader sends each run of a turn to the key's owner. A run counts at the instance and in
// rollouts with the status of its reply: that of a client's request or of a question as a request, and any other as an alarm.
// A run that only reads counts only as load.

// SendTurn implements [durablekeys.TurnSender].
func (p *Proxy) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	t, err := p.ownTarget(run.Group)
	if err != nil {
		return fsm.Errorf(durablekeys.NotLeader, "", "", "%v", err)
	}
	if !t.isDurable() {
		return fsm.Errorf(fsm.Unavailable, "group", run.Group, "has no durable keys")
	}

	r := &ownRequest{ctx: ctx, head: t.turnHead(run, "application/json"), body: run.JSON, shard: shardState{key: run.Key, turn: run, delivery: run.Delivery}, run: (*exchange).deliver}
	r.shard.turnID, r.shard.stopped = run.ID, ctx.Done()
	r.isRelayed, r.shard.isCounted = run.Kind == "", run.Kind == ""
	_, err = p.sendOwn(t, r)
	return err
}

// turnHead returns the head of a turn's request, without the fields of its shard.
func (t *target) turnHead(run *durablekeys.Run, contentType string) []byte {
	head := append(make([]byte, 0, 160+2*len(run.Trace)+2*len(run.TraceState)), "POST / HTTP/1.1\r\n"...)
	head = http1.AppendField(head, "Host", t.ownHostFor(run.Key))
	head = append(append(append(head, "User-Agent: paceline-"...), cmp.Or(run.Kind, "turn")...), "\r\n"...)
	if run.Trace != "" {
		head = http1.AppendField(head, durablekeys.TraceHeader, run.Trace)
	}
	if run.TraceState != "" {
		head = http1.AppendField(head, durablekeys.TraceStateHeader, run.TraceState)
	}
	head = http1.AppendField(head, "Content-Type", contentType)
	head = header.AppendNumber(head, "Content-Length", uint64(len(run.JSON)))
	return append(head, "\r\n"...)
}

// readTurnResponse reads and checks the reply, whose head has arrived.
func (x *exchange) readTurnResponse(c *upConn) keyAttempt {
	reply, o, err := x.readReply(c)
	switch {
	case o != retry.Answered:
		return keyAttempt{outcome: c.blame(o), err: err}
	case err != nil:
		return keyAttempt{outcome: o, status: http.StatusBadGateway, err: err}
	}
	return x.acceptReply(reply)
}

// acceptReply has the reply of x.up checked.
func (x *exchange) acceptReply(reply []byte) keyAttempt {
	x.shard.turn.Handles, x.shard.turn.Release = x.up.handles, x.up.release
	status, err := x.shard.turn.Accept(reply)
	return keyAttempt{outcome: retry.Answered, status: status, err: err}
}

// readReply reads the body of a response whose head has arrived. The outcome Answered comes with an error if it is no reply.
func (x *exchange) readReply(c *upConn) ([]byte, retry.Outcome, error) {
	if c.resp.Status != http.StatusOK {
		c.mustClose = true
		return nil, retry.Answered, errNoReply(c.resp.Status, len(x.shard.turn.JSON))
	}
	if c.resp.Body == http1.BodyLength && hasArrived(c) && x.shard.turn.Progress == nil {
		return append([]byte(nil), c.reader.Take(int(c.resp.Length))...), retry.Answered, nil
	}

	reply, o, err := x.readReplyBody(c)
	if err == nil && endsByClosing(c) && endsEarly(reply) {
		return nil, retry.CutOff, io.ErrUnexpectedEOF // without a length, only the JSON shows that the owner has died
	}
	return reply, o, err
}

// endsByClosing reports whether only the end of the connection ends a response.
func endsByClosing(c *upConn) bool { return c.call == nil && c.resp.Body == http1.BodyUntilClose }

// readReplyBody is readReply for a body that may come in parts, and have lines for the run's Progress.
func (x *exchange) readReplyBody(c *upConn) ([]byte, retry.Outcome, error) {
	body := replyBuffer{writeBuffer{claim: x.claim}, x.shard.turn.Progress}
	c.startWait(x.attemptAt, false) // an owner may freeze between the head and the body
	_, err := c.reader.CopyBody(&body, c.resp.Body, c.resp.Length, http1.CopyOptions{})
	bad, isBad := errors.AsType[*http1.Error](err)
	switch isCancelled := !c.endWait(); {
	case isCancelled:
		return nil, retry.Hung, errUnresponsive
	case err == nil:
		return body.bytes, retry.Answered, nil
	case isBad:
		c.mustClose = true
		return nil, retry.Answered, fsm.Errorf(durablekeys.BadReply, "", "", "cannot read the program's reply, which may have up to %d MiB: %s", durablekeys.MaxBody>>20, bad.Reason)
	case errors.Is(err, errOverloaded):
		return nil, retry.Starved, err
	case isTimeout(err):
		return nil, retry.TimedOut, err
	}
	return nil, retry.CutOff, err
}

// errNoReply returns the error for a response to a turn whose status is not 200.
func errNoReply(status, turnSize int) error {
	if status == http.StatusRequestEntityTooLarge {
		return fsm.Errorf(durablekeys.BadReply, "", "", "the program's web server has refused a turn of %d bytes with status 413; "+
			"a turn carries its key's values, so raise that server's limit for request bodies to 16 MiB", turnSize)
	}
	if status == http.StatusForbidden {
		return fsm.Errorf(durablekeys.BadReply, "", "", "the program has refused the turn with status 403; exempt turns from CSRF checks, "+
			"and let its web server pass the header %s, which must equal $%s", durablekeys.TurnSecretHeader, durablekeys.TurnSecretVariable)
	}
	return fsm.Errorf(durablekeys.BadReply, "", "", "the program has responded to the turn with status %d instead of 200; its log may say why", status)
}

// endsEarly reports whether a reply is empty, or only the beginning of JSON.
func endsEarly(reply []byte) bool {
	reply = bytes.TrimPrefix(reply, []byte("\uFEFF"))
	if json.Valid(reply) { // which copies nothing
		return false
	}

	err := json.NewDecoder(bytes.NewReader(reply)).Decode(new(json.RawMessage))
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
