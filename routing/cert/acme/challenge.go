package acme

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// tokenPattern is base64url (RFC 8555, section 8.3). The nodes serve what follows from a token.
var tokenPattern = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

const maxToken = 256

// challengeTypes are those that nodes can answer.
var challengeTypes = []string{fsm.ChallengeHTTP, fsm.ChallengeTLSALPN}

// authorize proves to the CA that the cluster serves the host.
func (o *ordering) authorize(ctx context.Context) error {
	for _, url := range o.order.Authorizations {
		authz, err := o.ca.GetAuthorization(ctx, o.account, url)
		if err != nil {
			return err
		}

		if authz.Status == acme.StatusPending {
			err = o.startChallenge(ctx, authz)
		}
		if err == nil {
			err = o.awaitValidation(ctx, authz)
		}
		if err != nil {
			return o.endIfStuck(err)
		}
	}
	return nil
}

// startChallenge commits a challenge, waits until the nodes answer it, and then asks the CA to validate it.
func (o *ordering) startChallenge(ctx context.Context, authz acme.Authorization) error {
	offer, err := o.chooseChallenge(authz.Challenges)
	if err != nil {
		return err
	}

	order := *o.row.Order
	challenge := fsm.Challenge{Type: offer.Type, Token: offer.Token, KeyAuthorization: offer.KeyAuthorization}
	isResumed := order.Challenge != nil && *order.Challenge == challenge
	if !isResumed {
		order.Challenge = &challenge
		if err := o.commit(ctx, fsm.RecordOrder{Fence: o.fence(), Order: order}); err != nil {
			return err
		}
	}
	if offer.Status != acme.StatusPending || (offer.Error != nil && isResumed) { // an earlier attempt has asked already
		return nil
	}

	o.waitForNodes(ctx, challenge)
	_, err = o.ca.InitiateChallenge(ctx, o.account, offer)
	if problem, is := problemOf(err); is && problem.Status == http.StatusConflict {
		return nil // Let's Encrypt is validating it already, and shows it as pending meanwhile
	}
	if hasProblemType(err, acme.ProblemTypeMalformed) && o.hasBegun(ctx, authz.Location, offer.URL) {
		return nil
	}
	return err
}

// hasBegun reports whether the CA has accepted a challenge after all. acmez repeats a request whose response was
// lost, an earlier leader's may arrive late, and some CAs refuse the second one.
func (o *ordering) hasBegun(ctx context.Context, authzURL, challengeURL string) bool {
	authz, err := o.ca.GetAuthorization(ctx, o.account, authzURL)
	return err == nil && slices.ContainsFunc(authz.Challenges, func(c acme.Challenge) bool {
		return c.URL == challengeURL && c.Status != acme.StatusPending
	})
}

// chooseChallenge prefers the type that the order has begun with, then one that did not fail last time.
func (o *ordering) chooseChallenge(offers []acme.Challenge) (acme.Challenge, error) {
	types := answerable(o.state)
	if len(types) > 1 && types[0] == o.row.FailedChallenge {
		slices.Reverse(types)
	}
	if begun := o.row.Order.Challenge; begun != nil {
		types = slices.Insert(types, 0, begun.Type)
	}

	for _, wanted := range types {
		at := slices.IndexFunc(offers, func(c acme.Challenge) bool { return c.Type == wanted })
		if at < 0 {
			continue
		}

		offer := offers[at]
		if len(offer.Token) > maxToken || !tokenPattern.MatchString(offer.Token) || len(offer.KeyAuthorization) > fsm.MaxACMEURL {
			return offer, orderError{error: errors.New("the challenge's token is not base64url")}
		}
		return offer, nil
	}
	return acme.Challenge{}, orderError{error: errNoChallenge}
}

// waitForNodes waits until every node with the challenge's listener answers it. The wait is bounded, or one frozen
// node would stop all renewals.
func (o *ordering) waitForNodes(ctx context.Context, challenge fsm.Challenge) {
	limited, cancel := context.WithTimeout(ctx, o.timing.Nodes)
	defer cancel()

	for n := 1; ; n++ {
		lacking := o.Nodes.Lacking(limited, o.task.Host, challenge)
		if len(lacking) == 0 || ctx.Err() != nil {
			return
		}

		if !async.Sleep(limited, async.Backoff{First: o.timing.Poll / 8, Max: o.timing.Poll}.Nth(n)) {
			o.Metrics.waitTimeouts.Inc()
			o.Log.Warn("some nodes do not answer a challenge yet; asking the CA to validate it anyway", "host", o.task.Host, "nodes", lacking)
			return
		}
	}
}
