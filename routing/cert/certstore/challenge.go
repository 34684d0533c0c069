package certstore

import (
	"crypto/tls"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
)

// challenge is a pending challenge that the node can answer.
type challenge struct {
	fsm.Challenge
	// pair answers TLS-ALPN-01; nil for HTTP-01. Its key proves nothing, so each node makes its own.
	pair *tls.Certificate
}

// loadChallenges replaces the challenges with those of the rows' orders.
func (s *Store) loadChallenges(rows []*fsm.Certificate) {
	before := *s.challenges.Load()
	next := map[string]*challenge{}
	for _, row := range rows {
		if row.Order == nil || row.Order.Challenge == nil {
			continue
		}

		wanted := *row.Order.Challenge
		last := before[row.Host]
		if last != nil && last.Challenge == wanted {
			next[row.Host] = last
			continue
		}

		c, err := newChallenge(row.Host, wanted)
		if err != nil {
			s.log.Warn("cannot answer an ACME challenge", "host", row.Host, "error", err)
			continue
		}
		next[row.Host] = c
	}
	s.challenges.Store(&next)
}

func newChallenge(host string, c fsm.Challenge) (*challenge, error) {
	if c.Type != fsm.ChallengeTLSALPN {
		return &challenge{Challenge: c}, nil
	}

	pair, err := acmez.TLSALPN01ChallengeCert(acme.Challenge{
		Identifier: acme.Identifier{Type: "dns", Value: host}, KeyAuthorization: c.KeyAuthorization,
	})
	if err != nil {
		return nil, err
	}
	return &challenge{Challenge: c, pair: pair}, nil
}
