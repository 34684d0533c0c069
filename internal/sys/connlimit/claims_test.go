package connlimit_test

import (
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

func TestHowLongAClaimLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := listen(t, connlimit.Config{Max: 4})
		c := p.dial("10.0.0.1").accepted.Load()
		wantClaims := func(when string, want int) {
			t.Helper()
			if got := p.Claims().Used; got != want {
				t.Errorf("%s: %d claims, want %d", when, got, want)
			}
		}

		first, _ := c.Hold(fairlimit.Holder{Key: 1})
		second, _ := c.Hold(fairlimit.Holder{Key: 2})
		first()
		wantClaims("held", 1)
		second()
		wantClaims("released", 0)

		release, _ := c.Hold(fairlimit.Holder{Key: 1})
		c.SetAuthenticated(true)
		release()
		c.SetAuthenticated(false)
		wantClaims("once authenticated", 1)

		_ = c.Close()
		c.Hold(fairlimit.Holder{Key: 2})
		wantClaims("closed", 0)
	})
}

func TestClaimsLeavePlacesFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := listen(t, connlimit.Config{Max: 16, Reserve: 4})
		granted := 0
		for k := range uint64(30) {
			c := p.dial("10.0.0.1").accepted.Load()
			if c == nil {
				t.Fatalf("client %d has no place", k)
			}

			if _, isGranted := c.Hold(fairlimit.Holder{Key: k + 1}); isGranted {
				granted++
			} else {
				_ = c.Close()
			}
		}

		if u := p.Usage(); granted != 19 || !u.IsFull || u.CrowdedSince.IsZero() {
			t.Errorf("%d claims were granted, and the usage is %+v", granted, u)
		}
	})
}
