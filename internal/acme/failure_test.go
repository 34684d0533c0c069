package acme

import (
	"strings"
	"testing"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
)

func TestRemedies(t *testing.T) {
	const host = "shop.example.com"
	const renew = "paceline certificate renew " + host
	validation := []string{"check that DNS A and AAAA records of " + host, "port 80", "port 443", renew}

	for _, c := range []struct {
		name, problemType, host, challenge string
		want                               []string
	}{
		{"port 80 is closed", acme.ProblemTypeConnection, host, "http-01", validation},
		{"port 443 is closed, by Pebble", acme.ProblemTypeUnauthorized, host, fsm.ChallengeTLSALPN, validation},
		{"no record, by Pebble", acme.ProblemTypeMalformed, host, fsm.ChallengeTLSALPN, validation},
		{"no record, as the order's error", acme.ProblemTypeDNS, host, "", validation},
		{"CAA", acme.ProblemTypeCAA, host, "http-01", []string{"CAA records", renew}},
		{"no validation", acme.ProblemTypeMalformed, host, "", []string{"fix what the CA reports", renew}},
		{"new terms in an order", acme.ProblemTypeUserActionRequired, host, "", []string{renew}},
		{"new terms for the account", acme.ProblemTypeUserActionRequired, "", "", []string{"certificate renew HOST", "configure --yes"}},
	} {
		remedy := judge(orderError{error: acme.Problem{Type: c.problemType}, challenge: c.challenge}, c.host).remedy
		for _, want := range c.want {
			if !strings.Contains(remedy, want) {
				t.Errorf("%s: %q lacks %q", c.name, remedy, want)
			}
		}
	}
}
