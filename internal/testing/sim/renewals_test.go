package sim_test

import (
	"testing"
	"testing/synctest"
)

// TestReturnAfterManyRenewals keeps a member off for more renewals of the cluster key than are linked, as pools may cause.
func TestReturnAfterManyRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, 4)
		must(t, f.awaitAll(f.hosts...))
		first, away := f.hosts[0], f.hosts[3]

		away.kill(true)
		must(t, f.awaitAll(f.hosts[:3]...))
		for range 100 {
			must(t, first.node().RenewKey(t.Context(), false))
		}

		must(t, f.awaitAll(f.hosts...))
		must(t, f.await("n4 has the newest key", func() bool { return away.savedKeys().Secret == first.savedKeys().Secret }))
	})
}
