package proxy

import (
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/routing/internal/h2c"
)

// A gRPC call that fails has the HTTP status 200. Its own status comes in the trailers, or in a head that ends the
// stream. Server errors count in rollouts and in the diagnosis, and other errors count in rollouts like a 4xx.
// They cause no retry or ejection, because the call may
// have had an effect, and they change no label of an HTTP status.

// grpcServerErrors are the statuses that google.rpc.Code maps to 5xx: UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED,
// INTERNAL, UNAVAILABLE and DATA_LOSS.
var grpcServerErrors = []string{"2", "4", "12", "13", "14", "15"}

// hasGRPCResponse reports whether the head of the response says nothing about the outcome yet.
func (c *upConn) hasGRPCResponse() bool {
	return c.call != nil && c.resp.Status == http.StatusOK && c.call.IsGRPC()
}

// settleGRPCCall counts the outcome of a call whose response was passed on as a whole.
func (x *exchange) settleGRPCCall(c *upConn) {
	switch status := c.call.GRPCStatus(); {
	case status == h2c.GRPCOK || status == "":
		c.inst.noteCompleted(x.now())
	case status == h2c.GRPCUnavailable && x.attempts.IsSharded && x.hasShardMoved(): // no error: the client is to call the next owner
	case slices.Contains(grpcServerErrors, status):
		if x.t.holdsState() {
			x.noteClient(http.StatusInternalServerError, x.now())
		}
		c.inst.stats.grpcErrors.Add(1)
		x.t.stats.grpcErrors.Add(1)
		x.t.tally.recordBrokenBody(x.up, x.splitPoint())
		x.t.compared.recordFailedCall(&x.picker, x.attemptAt, true)
	default:
		x.t.tally.recordRefusal(x.up, x.splitPoint())
		x.t.compared.recordFailedCall(&x.picker, x.attemptAt, false)
	}
}

// stillServes reports whether the newest plan has k.up, and it does not drain.
func (k *picker) stillServes() bool {
	t := k.newest()
	return t != nil && t.all[k.up.id] != nil && !t.all[k.up.id].Draining
}

// isGRPCRefusal reports whether a response consists only of a gRPC error with the refusal's field. After a message, the
// owner has begun the call.
func (c *upConn) isGRPCRefusal() bool {
	return c.hasGRPCResponse() && c.call.BeginsWithRefusal()
}

// hasShardMoved reports whether the request's owner has lost its shard, or has been asked to release it.
func (x *exchange) hasShardMoved() bool {
	t, s := x.newest(), &x.shard
	if !x.t.tenures.lasts(s.tenure, s.key, t) {
		return true
	}
	now, err := t.shards.tenureOf(s.key)
	return err != nil || t.shards.isMoving(now.shard)
}
