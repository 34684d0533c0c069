package acme_test

import (
	"strings"
	"testing"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/cert/acme"
)

func TestRemedies(t *testing.T) {
	const host = "shop.example.com"
	const renew = "paceline certificate renew " + host
	validation := []string{"check that DNS A and AAAA records of " + host, "port 80", "port 443", renew}

	for _, c := range []struct {
		name, problemType, host, challenge string
		want                               []string
	}{
		{"port 80 is closed", protocol.ProblemTypeConnection, host, fsm.ChallengeHTTP, validation},
		{"port 443 is closed, by Pebble", protocol.ProblemTypeUnauthorized, host, fsm.ChallengeTLSALPN, validation},
		{"no record, by Pebble", protocol.ProblemTypeMalformed, host, fsm.ChallengeTLSALPN, validation},
		{"no record, as the order's error", protocol.ProblemTypeDNS, host, "", validation},
		{"CAA", protocol.ProblemTypeCAA, host, fsm.ChallengeHTTP, []string{"CAA records", renew}},
		{"no validation", protocol.ProblemTypeMalformed, host, "", []string{"fix what the CA reports", renew}},
		{"new terms in an order", protocol.ProblemTypeUserActionRequired, host, "", []string{renew}},
		{"new terms for the account", protocol.ProblemTypeUserActionRequired, "", "", []string{"certificate renew HOST", "configure --yes"}},
	} {
		remedy := acme.RemedyOf(protocol.Problem{Type: c.problemType}, c.host, c.challenge)
		for _, want := range c.want {
			if !strings.Contains(remedy, want) {
				t.Errorf("%s: %q lacks %q", c.name, remedy, want)
			}
		}
	}
}
