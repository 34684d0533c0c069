package store_test

import (
	"testing"
	"time"
)

func TestLargeRequestsTakeTurns(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{mib}, func(t *testing.T, w limited) {
		reserve := func() (release func(), waited time.Duration) {
			began := time.Now()
			release = w.store("n1").ReserveBuffer(t.Context())
			return release, time.Since(began)
		}

		for range 3 {
			reserve() // clients that stall
		}
		for range 10 {
			release, waited := reserve()
			release()
			release()
			if waited != 0 {
				t.Fatalf("the fourth request has waited for %s", waited)
			}
		}

		reserve()
		release, waited := reserve()
		defer release()
		if waited != 2*time.Second {
			t.Errorf("the fifth request has waited for %s of virtual time, not until the others lapsed", waited)
		}
	})
}
