package proxy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
)

// A service that routes by shard has one instance for a request: the owner of its key in the newest plan. No balancer,
// pool or stand-in applies. While the owner cannot take the request, it waits. See ADR 104.

// shardState is what one request knows of its shard.
type shardState struct {
	prefix    int                   // see visit
	isCounted bool                  // see countShardRequest
	delivery  *durablekeys.Delivery // of the alarm or message that the request brings; nil for a client's
	turn      *durablekeys.Run      // nil unless the request is a run of a turn
	turnID    string                // for the access log; "" unless the request is a turn or a run of one
	// isOperator says that an operator has sent the request through the API. It suits either protocol.
	isOperator bool
	// isBatch says that the request carries turns, which have their own exchanges, and count as in flight in its place.
	isBatch bool
	// stopped is closed once nobody waits for the turn any more.
	stopped <-chan struct{}

	key    string
	tenure tenure    // of the last choice; zero without a shard map
	full   *upstream // the owner, if it was at its limit at the last choice
	err    error     // why the request has no shard

	refusal refusal
}

// isBackground reports whether the request brings an alarm or a message.
func (s *shardState) isBackground() bool { return s.delivery != nil }

// isTask reports whether the request brings a task, whose duration says nothing of its owner.
func (s *shardState) isTask() bool { return s.delivery != nil && s.delivery.TaskTimeout > 0 }

// isQuestion reports whether the request brings another key's question.
func (s *shardState) isQuestion() bool {
	return s.turn != nil && s.turn.Kind == durablekeys.KindQuestion
}

// isOwn reports whether Paceline has made the request for a durable key, and has named that key.
func (s *shardState) isOwn() bool { return s.delivery != nil || s.turn != nil || s.isOperator }

// errOtherProtocol ends a turn for an owner without turns, and an alarm's plain request for one with them.
var errOtherProtocol = errors.New("the key's owner has another protocol")

// errUnhandled ends a turn of a kind that its owner's version does not know.
var errUnhandled = errors.New("the key's owner has a version without this kind of turn")

// errOtherVersion ends a turn's later run, if its owner's version has changed since the first.
var errOtherVersion = errors.New("the key's owner has another version than the turn's earlier runs")

// isHopeless reports whether waiting cannot give the request a shard. A missing keyspace may be on its way to this node.
func (s *shardState) isHopeless() bool { return s.err != nil && !errors.Is(s.err, errNoKeyspace) }

// chooseOwner returns the owner of the request's shard, or nil if it cannot take the request now.
func (k *picker) chooseOwner() *upstream {
	m, s, before := k.t.shards, &k.shard, k.shard.tenure
	s.tenure, s.full = tenure{}, nil
	if s.key, s.err = k.shardKey(); s.err != nil {
		return nil
	}
	if s.tenure, s.err = m.tenureOf(s.key); s.err != nil {
		return nil
	}
	k.countShardRequest()
	if s.tenure != before {
		k.pause = 0 // a new owner is about to be ready
	}

	u := k.t.all[m.Shards[s.tenure.shard].Owner]
	if u == nil || u.Draining || m.isMoving(s.tenure.shard) || m.isPaused(u) {
		return nil
	}

	// An ejected owner still gets its requests, unless its machine has vanished, which would lose them. This proxy's
	// connections say nothing about a request that it only passes on.
	isPassedOn := k.onlyPassesOn(u)
	if u.ejection.IsNodeDead() && !isPassedOn {
		return nil
	}
	if s.isOwn() && !s.isOperator && u.hasTurns != (s.turn != nil) {
		s.err = errOtherProtocol
		return nil
	}
	if s.turn != nil && s.turn.Needs != "" && !slices.Contains(u.handles, s.turn.Needs) {
		s.err = errUnhandled
		return nil
	}
	if s.turn != nil && !s.turn.MayReach(u.release) {
		s.err = errOtherVersion
		return nil
	}
	if s.isBackground() && m.withoutStorage[u.id] {
		return nil
	}
	if s.isBackground() && !s.delivery.MayReach(u.id) {
		s.err = errOtherOwner
		return nil
	}

	limit := k.t.spec.Limits.MaxInFlightPerInstance
	if k.isCall() || isPassedOn {
		limit = 0
	}
	if !u.stats.begin(int64(limit)) {
		s.full = u
		return nil
	}
	u.load.Begin()
	return u
}

// onlyPassesOn reports whether the request goes to the leader of its key's stored shard, and not to its owner.
func (k *picker) onlyPassesOn(owner *upstream) bool {
	if k.shard.isOwn() {
		return k.shard.isOperator && owner.hasTurns
	}
	return k.needsTurn(owner)
}

// shardKey returns the key of the request.
func (k *picker) shardKey() (string, error) {
	if k.shard.isOwn() {
		return k.shard.key, nil
	}

	key, err := k.t.shards.key.Of(k.req, k.shard.prefix, k.trusted)
	if errors.Is(err, routekey.ErrMissing) && k.isCall() {
		key, err = routekey.OfCall(k.req)
	}
	if err == nil && k.t.isDurable() {
		err = durablekeys.CheckKey(key)
	}
	return key, err
}

// retry.WaitForOwner waits until choose finds an instance by the newest plan, or returns nil. It has a group at size 0 started.
func (k *picker) waitForOwner() *upstream {
	svc := k.t.service
	defer svc.held.Add(-1)
	if svc.held.Add(1) > int64(k.t.spec.Limits.MaxQueue) {
		svc.events.queueFull.Add(1)
		return nil
	}

	ctx, cancel := k.untilShed()
	defer cancel()
	for !k.shard.isHopeless() && !k.p.waker.isClosed(k.t) && !k.isNodeDown() {
		left := k.waitLeft(k.t)
		if left <= 0 {
			svc.events.queueTimeouts.Add(1)
			return nil
		}

		k.p.waker.request(svc)
		if k.shard.full != nil {
			k.awaitTurn(ctx, k.shard.full, left)
		} else {
			k.awaitChange(ctx, left)
		}
		if ctx.Err() != nil || !k.use(k.newest()) {
			return nil
		}

		// The client is checked after the choice, so that a turn is passed on.
		if u := k.choose(false); u != nil || k.t.shards == nil || k.hasClientLeft() {
			return u
		}
	}
	return nil
}

// awaitTurn waits for the next plan, or until a full owner has finished a request. Only this wait is a sign of overload.
func (k *picker) awaitTurn(ctx context.Context, owner *upstream, most time.Duration) {
	k.t.atFullOwners.Add(1)
	defer k.t.atFullOwners.Add(-1)

	turn := owner.turns.Join(math.MaxInt)
	if owner.stats.inflight.Load() >= int64(k.t.spec.Limits.MaxInFlightPerInstance) { // else it has finished one since the choice
		select {
		case <-turn:
			return
		case <-k.t.replaced:
		case <-time.After(most):
		case <-ctx.Done():
		}
	}
	owner.turns.Leave(turn)
}

// isRefusal reports whether an owner says that it has not begun the request. The owner of durable keys needs no header
// for that.
func (x *exchange) isRefusal(c *upConn) bool {
	if !x.attempts.IsSharded {
		return false
	}
	if c.isGRPCRefusal() {
		return true
	}
	return c.resp.Status == http.StatusMisdirectedRequest && (x.t.isDurable() || header.Has(c.resp.Fields, header.ShardRefused))
}

var errOwnerRefused = errors.New("the shard's owner refused the request")

// dropRefusal closes the connection of a refusal, because the owner may not have read the body. The next attempt needs the
// whole body again.
func (x *exchange) dropRefusal(c *upConn) retry.Outcome {
	x.drop(c, unknownLatency)
	x.t.events.shardRefusals.Add(1)

	if !x.rewindBody() {
		return retry.RefusedBodyLost
	}
	return retry.RefusedByOwner
}

// shardProblem returns the response to a request that has not reached an owner, or that was refused. It is never a refusal
// itself: an instance that relays it from a link must not get its own request again.
func (x *exchange) shardProblem(o retry.Outcome) problem.Response {
	m, s := x.t.shards, &x.shard
	a := problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", Cause: problem.CauseNoInstance, RetryAfter: time.Second}
	switch {
	case errors.Is(s.err, errNoKeyspace):
		a.Message = fmt.Sprintf("the service routes by keyspace %s, which does not exist or belongs to another group", m.name)
	case errors.Is(s.err, errNeedsKey):
		a.Message = fmt.Sprintf("the service has no shard key, but keyspace %s has several shards; set --shard-key", m.name)
	case s.err != nil:
		return problem.Response{Status: http.StatusBadRequest, Code: "invalid", Message: fmt.Sprintf("the shard key %s; it belongs in %s", routekey.DescribeError(s.err), m.key)}
	case o == retry.RefusedBodyLost:
		a.Message = fmt.Sprintf("the owner of %s refused the request, whose body is above %d MiB or found no space on this node; "+
			"send it again, or set --buffer-requests", s.tenure, copiedBodyLimit>>20)
	case s.full != nil:
		a.Message = fmt.Sprintf("the owner of %s is at its limit of requests", s.tenure)
	case o == retry.RefusedByOwner:
		a.Message = fmt.Sprintf("the owner of %s refused the request", s.tenure)
	case o == retry.Refused && x.hasTriedPresentOwner():
		a.Cause, a.Message = problem.CauseNoConnection, fmt.Sprintf("the owner of %s does not accept connections", s.tenure)
	default:
		a.Message = fmt.Sprintf("%s is moving, or its owner is not available", s.tenure)
	}
	return a
}

// hasTriedPresentOwner reports whether the last attempt went to the instance that still has to serve the request's shard.
func (k *picker) hasTriedPresentOwner() bool {
	return k.hasSameTenure(k.t) && k.t.shards.Shards[k.shard.tenure.shard].Owner == k.up.id
}
