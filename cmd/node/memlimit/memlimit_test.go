package memlimit_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/memlimit"
)

func TestLimits(t *testing.T) {
	const mib, none = 1 << 20, memlimit.None
	for name, c := range map[string]struct {
		limits         memlimit.Limits
		store, runtime int64
	}{
		"unknown":    {memlimit.Limits{Physical: none, Mapped: none, Soft: none}, 0, none},
		"cgroup":     {memlimit.Limits{Physical: 500 * mib, Mapped: none, Soft: none}, 202 * mib, 450 * mib},
		"ulimit":     {memlimit.Limits{Physical: 8000 * mib, Mapped: 240 * mib, Soft: none}, 72 * mib, 150 * mib},
		"GOMEMLIMIT": {memlimit.Limits{Physical: 8000 * mib, Mapped: none, Soft: 1096 * mib}, 500 * mib, 1096 * mib},
		"tiny":       {memlimit.Limits{Physical: 80 * mib, Mapped: none, Soft: none}, 10 * mib, 72 * mib},
	} {
		store, runtime := c.limits.StoreLimit(), c.limits.RuntimeLimit()
		if store != c.store || runtime != c.runtime {
			t.Errorf("%s: the store gets %d bytes and the runtime %d, want %d and %d", name, store, runtime, c.store, c.runtime)
		}
		if traffic := c.limits.TrafficLimit(store); (traffic == 0) != (runtime == none) || store+traffic > runtime {
			t.Errorf("%s: traffic gets %d bytes", name, traffic)
		}
		if most := c.limits.MaxStoreLimit(); most < store || most >= c.limits.Hard() {
			t.Errorf("%s: the store may get %d bytes at most", name, most)
		}
	}
}
