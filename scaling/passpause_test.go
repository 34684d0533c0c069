package scaling_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

// planCounter counts the groups of all plans. The reconciler asks for the time once for each plan.
type planCounter struct {
	*cluster
	planned atomic.Int64
}

func (c *planCounter) Now() time.Time {
	c.planned.Add(int64(c.State().Groups.Len()))
	return c.cluster.Now()
}

// withIdleGroups runs a reconciler in a cluster with groups that have no instances, until it is idle.
func withIdleGroups(t *testing.T, groups int) *planCounter {
	c := &planCounter{cluster: newFleet(t)}
	for k := range groups {
		c.must(t, group(fmt.Sprint("g", k), 0, 0, 100))
	}

	r := scaling.NewReconciler(scaling.ReconcilerConfig{NewID: newIDs()}, c, c)
	loops(t, func(ctx context.Context) { _ = r.Run(ctx, 1) })
	elapse(time.Second)
	return c
}

func TestAStreamOfChangesPlansNoMoreAmongManyGroups(t *testing.T) {
	tier.Require(t, tier.CI)
	planned := map[int]int64{}
	for _, groups := range []int{200, 2000} {
		synctest.Test(t, func(t *testing.T) {
			c := withIdleGroups(t, groups)
			c.planned.Store(0)
			for k := range 200 {
				c.must(t, group("g0", 0, 0, 1+k))
				elapse(3 * time.Millisecond)
			}
			planned[groups] = c.planned.Load()
		})
	}

	t.Logf("planned %d groups among 200, %d among 2,000", planned[200], planned[2000])
	if planned[200] == 0 || planned[2000] > planned[200]*13/10 {
		t.Error("the same changes take more planning among many groups")
	}
}

func TestASingleChangeIsPlannedAtOnceAmongManyGroups(t *testing.T) {
	tier.Require(t, tier.CI)
	synctest.Test(t, func(t *testing.T) {
		c := withIdleGroups(t, 2000)
		c.must(t, fsm.SetDesired{Group: "g0", To: 1})

		elapse(11 * time.Millisecond)
		if c.proposed("LaunchInstances") != 1 {
			t.Error("nothing was launched after the debounce")
		}
	})
}

func TestThePauseAmongManyGroupsDelaysNoDeadline(t *testing.T) {
	tier.Require(t, tier.CI)
	synctest.Test(t, func(t *testing.T) {
		c := withIdleGroups(t, 2000)
		events := make(chan struct{}, 1)
		events <- struct{}{}

		began := time.Now()
		scaling.WaitForPass(t.Context(), scaling.NewReconciler(scaling.ReconcilerConfig{}, c, c), events, 20*time.Millisecond)
		if took := time.Since(began); took != 20*time.Millisecond { // in virtual time
			t.Errorf("a pass that was due in 20 ms began after %v", took)
		}
	})
}
