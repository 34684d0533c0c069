package acme

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// The pause between two polls doubles from [Timing].Poll to this many times as long.
	longestPoll = 120
	// errorGrace is for how many times [Timing].Poll, and at least one poll, a challenge with an error may still succeed.
	// A CA may retry by itself (RFC 8555, 8.2), but step-ca never does, and leaves the authorization pending.
	errorGrace = 12
	// maxValidation is the age from which an order that is still being validated is given up.
	maxValidation = 10 * time.Minute
)

var errRowChanged = errors.New("the host has changed while its order was polled")

// awaitValidation polls an authorization until it is valid, or its challenge has failed.
func (o *ordering) awaitValidation(ctx context.Context, authz acme.Authorization) error {
	var failedAt time.Time
	for n := 1; authz.Status == acme.StatusPending; n++ {
		challenge := o.ownChallenge(authz)
		switch {
		case challenge.Status == acme.StatusInvalid:
			return o.validationError(authz)
		case !hasFailed(challenge):
			failedAt = time.Time{}
		case failedAt.IsZero():
			failedAt = time.Now()
		case time.Since(failedAt) >= errorGrace*o.timing.Poll:
			return o.validationError(authz)
		}

		next, err := authz, o.pause(ctx, n)
		if err == nil {
			next, err = o.ca.GetAuthorization(ctx, o.account, authz.Location)
		}
		switch {
		case err == nil:
			authz = next
		case ctx.Err() != nil && hasFailed(challenge):
			return o.validationError(authz)
		case ctx.Err() != nil:
			return fmt.Errorf("it is still validating the %s challenge: %w", challenge.Type, ctx.Err())
		default:
			return err
		}
	}

	if authz.Status != acme.StatusValid {
		return o.validationError(authz)
	}
	return nil
}

// endIfStuck ends an old order whose validation has run out of time again, so that the next one tries the other challenge.
func (o *ordering) endIfStuck(err error) error {
	order := o.row.Order
	if !errors.Is(err, context.DeadlineExceeded) || order.Challenge == nil || o.Cluster.Now().Sub(order.StartedAt) < maxValidation {
		return err
	}
	return orderError{error: err, challenge: order.Challenge.Type}
}

// ownChallenge returns the challenge that the order has begun with, or the zero value.
func (o *ordering) ownChallenge(authz acme.Authorization) (own acme.Challenge) {
	begun := o.row.Order.Challenge
	at := slices.IndexFunc(authz.Challenges, func(c acme.Challenge) bool { return begun != nil && c.Type == begun.Type })
	if at >= 0 {
		own = authz.Challenges[at]
	}
	return own
}

func hasFailed(c acme.Challenge) bool { return c.Error != nil && c.Status != acme.StatusValid }

// pause waits before the nth poll, at least as long as the CA has asked. It ends early if a user has changed the host's
// row, as `certificate renew` does.
func (o *ordering) pause(ctx context.Context, n int) error {
	left := async.Backoff{First: o.timing.Poll, Max: longestPoll * o.timing.Poll}.Nth(n)
	left = max(left, o.retryAfter.pollIn(o.Cluster.Now()))

	for ; left > 0; left -= o.timing.Plan {
		if !async.Sleep(ctx, min(left, o.timing.Plan)) {
			return ctx.Err()
		}
		if rowOf(o.Cluster.State(), o.task.Host).Revision > o.row.Revision {
			return clusterError{errRowChanged}
		}
	}
	return nil
}

// validationError returns why an authorization has failed.
func (o *ordering) validationError(authz acme.Authorization) error {
	own := o.ownChallenge(authz)
	for _, c := range slices.Insert(slices.Clone(authz.Challenges), 0, own) {
		if c.Error != nil && slices.Contains(challengeTypes, c.Type) {
			return orderError{error: *c.Error, challenge: c.Type}
		}
	}
	return orderError{error: fmt.Errorf("the authorization is %q, and the CA gave no reason", authz.Status), challenge: own.Type}
}
