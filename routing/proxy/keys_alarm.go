package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// An alarm finds its owner, and is sent, as a client's request is. But its outcome reaches nothing that judges the
// clients' requests. See [exchange.deliver].

// errOtherOwner ends a delivery that is bound to an instance which no longer owns the key.
var errOtherOwner = errors.New("the key has another owner")

// SendAlarm implements [durablekeys.AlarmSender]. Like a client's request,
// the alarm waits for the owner and wakes a group of size 0, but no access rule or rate limit applies.
//
// The proxy's own responses are errors. A 421 is not retried, because it may mean that the alarm was moved or cancelled.
func (p *Proxy) SendAlarm(ctx context.Context, delivery durablekeys.Delivery) (status int, err error) {
	t, err := p.ownTarget(delivery.Group)
	if err != nil {
		return 0, err
	}
	if !t.isDurable() || delivery.Alarm == 0 {
		return 0, fsm.Errorf(fsm.NotFound, "group", delivery.Group, "has no durable keys with this alarm")
	}

	r := &ownRequest{ctx: ctx, shard: shardState{key: delivery.Key, delivery: &delivery}, run: (*exchange).deliver}
	r.head, r.body = t.alarmRequest(delivery.Key)
	return p.sendOwn(t, r)
}

// emptyGRPCMessage is the flag and the length of a message without fields.
var emptyGRPCMessage = make([]byte, h2c.GRPCPrefixSize)

// alarmRequest returns the request that the owner of a key gets, without the fields of its shard.
func (t *target) alarmRequest(key string) (head, body []byte) {
	settings := t.spec.RouteByShard.Alarms
	path := cmp.Or(settings.Path, "/")
	if settings.GRPCMethod != "" {
		path, body = "/"+strings.TrimPrefix(settings.GRPCMethod, "/"), emptyGRPCMessage
	}

	head = fmt.Appendf(nil, "POST %s HTTP/1.1\r\n", path)
	head = http1.AppendField(head, "Host", t.ownHostFor(key))
	head = http1.AppendField(head, "User-Agent", "paceline-alarm")
	if settings.GRPCMethod != "" {
		head = http1.AppendField(head, "Content-Type", "application/grpc")
	}
	head = header.AppendNumber(head, "Content-Length", uint64(len(body)))
	return append(head, "\r\n"...), body
}

// readAlarmResponse reads a response whose head has arrived. The status of gRPC follows its body. Any other body is read only
// if it has arrived, and otherwise costs the connection.
func (x *exchange) readAlarmResponse(c *upConn) keyAttempt {
	a := keyAttempt{outcome: retry.Answered, status: c.resp.Status}
	isGRPC := c.call != nil && c.resp.Status/100 == 2 && (x.isGRPCCall() || c.hasGRPCResponse() || header.Has(c.resp.Fields, h2c.GRPCStatusField))
	if !isGRPC && (!hasArrived(c) || c.resp.Status == http.StatusSwitchingProtocols) {
		c.mustClose = true
		return a
	}

	_, err := c.reader.CopyBody(io.Discard, c.resp.Body, c.resp.Length, http1.CopyOptions{})
	switch {
	case err != nil:
		return keyAttempt{outcome: asTimeout(retry.CutOff, err), err: err}
	case !isGRPC:
	case c.call.GRPCStatus() == h2c.GRPCOK:
		a.status = http.StatusOK
	case c.call.BeginsWithRefusal(), c.call.EndsWithRefusal():
		a.status = http.StatusMisdirectedRequest
	default:
		a.status = durablekeys.GRPCFailure(c.call.GRPCStatus())
	}
	return a
}
