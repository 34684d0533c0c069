package nodepool_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/pool/nodepool"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

// calm is a pair whose loop runs in virtual time, with a provider that fails only on request. New machines never join.
type calm struct {
	*pair
	t *testing.T

	guard   sync.Mutex
	exists  map[string]bool
	created int
	voters  []string
	listErr error
	loser   string // the node with lost changes
	// hangs makes create wait until its time is up, and createsNothing makes it leave no machine.
	hangs, createsNothing bool
}

// withCalm runs a test with a pool whose min keeps both machines. The loop starts with the first call of pass.
func withCalm(t *testing.T, test func(c *calm, pass func(time.Duration))) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		c := &calm{pair: p, t: t, exists: map[string]bool{p.a: true, p.b: true}}
		c.edit(func(pool *fsm.NodePool) { pool.Min = 2 })

		loop := &nodepool.Loop{Cluster: c, Members: c, Provider: c, HasLosses: c.hasLosses, Log: slog.New(slog.DiscardHandler)}
		start := sync.OnceFunc(func() {
			go func() { _ = loop.Run(t.Context(), fsmtest.Term) }() // it returns no error
		})
		test(c, func(d time.Duration) {
			start()
			synctest.Sleep(d)
		})
	})
}

func (c *calm) edit(change func(*fsm.NodePool)) {
	pool := *c.pool()
	change(&pool)
	c.Must(fsm.PutNodePool{Pool: pool})
}

func (c *calm) setExists(id string, exists bool) {
	c.guard.Lock()
	defer c.guard.Unlock()
	c.exists[id] = exists
}

func (c *calm) expectMachines(when string, want map[string]bool) {
	c.t.Helper()
	c.guard.Lock()
	defer c.guard.Unlock()

	for id, exists := range want {
		if c.exists[id] != exists {
			c.t.Errorf("%s: %s exists: %t", when, id, c.exists[id])
		}
	}
}

func (c *calm) expectCreated(when string, want int) {
	c.t.Helper()
	c.guard.Lock()
	defer c.guard.Unlock()

	if c.created != want {
		c.t.Errorf("%s: %d machines were created, want %d", when, c.created, want)
	}
}

func (c *calm) Create(ctx context.Context, r provider.Request) error {
	c.guard.Lock()
	c.exists[r.ID] = !c.createsNothing
	c.created++
	c.guard.Unlock()

	if c.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (c *calm) Delete(_ context.Context, _, id string) error {
	c.setExists(id, false)
	return nil
}

func (c *calm) List(context.Context, string) (listed []provider.Machine, err error) {
	c.guard.Lock()
	defer c.guard.Unlock()

	maps.DeleteFunc(c.exists, func(_ string, exists bool) bool { return !exists })
	for id := range c.exists {
		listed = append(listed, provider.Machine{ID: id, Pool: workers.Name})
	}
	return listed, c.listErr
}

func (c *calm) setListError(err error) {
	c.guard.Lock()
	defer c.guard.Unlock()
	c.listErr = err
}

func (c *calm) Alive(node string) bool {
	n, exists := c.State().Nodes.Get(node)
	return exists && n.State != fsm.NodeStateDown
}

func (c *calm) NeededVoters() []string { return c.voters }

func (c *calm) VoterProblems() []string { return []string{"n2 has a full disk"} }

func TestANodeThatIsDownIsReplacedAndThenDeleted(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.down(c.a)
		pass(9 * time.Minute)
		c.expectCreated("after 9m", 1)
		c.expectMachines("after 9m", map[string]bool{c.a: true})

		pass(2 * time.Minute)
		c.expectMachines("after 11m", map[string]bool{c.a: false, c.b: true})
	})
}

func TestOfSeveralNodesThatAreDownOnlyUnlistedOnesGo(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.down(c.a)
		c.down(c.b)
		pass(5 * time.Minute)
		c.expectCreated("while one is on its way", 1)

		pass(10 * time.Minute)
		c.expectMachines("after 15m", map[string]bool{c.a: true, c.b: true})

		c.setExists(c.a, false)
		pass(3 * time.Minute)
		if c.first().State != fsm.PoolMachineDeleted {
			t.Errorf("the machine that is no longer listed is %s", c.first().State)
		}
	})
}

func TestASuspensionGivesANodeThatIsDownMoreTime(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.edit(func(p *fsm.NodePool) { p.Suspended = true })
		c.down(c.a)
		pass(11 * time.Minute)

		c.edit(func(p *fsm.NodePool) { p.Suspended = false })
		pass(9 * time.Minute)
		c.expectMachines("9m after the suspension", map[string]bool{c.a: true})

		pass(2 * time.Minute)
		c.expectMachines("11m after the suspension", map[string]bool{c.a: false})
	})
}

func TestRequestsKeepToTheRateAndTheMax(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.edit(func(p *fsm.NodePool) { p.Min, p.Rate = 5, 2 })
		pass(50 * time.Second)
		c.expectCreated("in the minute of the first two", 0)

		pass(time.Minute)
		c.expectCreated("in the second minute", 2)

		pass(time.Minute)
		c.expectCreated("in the third minute", 3)

		c.edit(func(p *fsm.NodePool) { p.Max = 5 })
		c.down(c.a)
		pass(time.Minute)
		c.expectCreated("at the max", 3)
		if c.pool().Status.AtMax == "" {
			t.Errorf("the status does not say that the pool is at its max: %+v", c.pool().Status)
		}
	})
}

func TestOnlyUnknownMachinesOfThisClusterAreSwept(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		lost, foreign := c.State().MachineIDPrefix(workers.Name)+"uuuuuu", "workers-000000-uuuuuu"
		c.setExists(lost, true)
		c.setExists(foreign, true)

		pass(9 * time.Minute)
		c.expectMachines("within the grace period", map[string]bool{lost: true, foreign: true})
		if unknown := c.pool().Status.Unknown; len(unknown) != 2 {
			t.Errorf("reported: %v", unknown)
		}

		pass(4 * time.Minute)
		c.expectMachines("after it", map[string]bool{lost: false, foreign: true, c.a: true, c.b: true})
	})
}

func TestADrainedVoterThatTheQuorumNeedsStays(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.voters = []string{c.a}
		c.Must(fsm.DeleteNodePool{Pool: workers.Name})
		c.drain()

		pass(3 * time.Minute)
		c.expectMachines("after 3m", map[string]bool{c.a: true, c.b: false})
	})
}

func (c *calm) hasLosses(_ context.Context, node string) bool {
	c.guard.Lock()
	defer c.guard.Unlock()
	return node == c.loser
}

func (c *calm) setLoser(node string) {
	c.guard.Lock()
	defer c.guard.Unlock()
	c.loser = node
}

func TestADrainedNodeStaysWhileItHoldsSavedData(t *testing.T) {
	setAside := func(c *calm, has bool) {
		n, _ := c.State().Nodes.Get(c.b)
		report := fsm.RecordConditions{Node: c.b, Incarnation: n.Incarnation, Term: fsmtest.Term}
		if has {
			report.Conditions = []fsm.NodeCondition{{Type: fsm.ConditionReplicaSetAside, Message: "keys were saved"}}
		}
		c.Must(report)
	}

	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.setLoser(c.a)
		setAside(c, true)
		c.Must(fsm.DeleteNodePool{Pool: workers.Name})
		c.drain()
		pass(3 * time.Minute)
		c.expectMachines("with saved data", map[string]bool{c.a: true, c.b: true})

		c.setLoser("")
		setAside(c, false)
		pass(3 * time.Minute)
		c.expectMachines("after an admin has dealt with it", map[string]bool{c.a: false, c.b: false})
	})
}

func TestAPoolRequestsNoMoreMachinesThanInvitationsAreLeft(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		for k := range c.State().InvitationsLeft(c.Now()) - 1 {
			invitation, _ := c.Invite(t.Context(), fmt.Sprint("guest", k), time.Hour)
			c.Must(invitation.Command)
		}
		c.edit(func(p *fsm.NodePool) { p.Min = 4 })

		pass(30 * time.Second)
		c.expectCreated("with one invitation left", 1)
		if got := c.pool().Status.ProviderError; !strings.Contains(got, "too many invitations") {
			t.Errorf("the status says %q", got)
		}
	})
}

func TestADeletedPoolSaysThatItWaitsForANewLeader(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.Must(fsm.DeleteNodePool{Pool: workers.Name})
		pass(30 * time.Second)
		if waiting := strings.Join(c.pool().Status.Waiting, "; "); !strings.Contains(waiting, "new leader") {
			t.Errorf("it waits for %q", waiting)
		}

		pass(2 * time.Minute)
		c.expectMachines("after the wait", map[string]bool{c.a: false, c.b: false})
	})
}

func TestAMachineThatAnEarlierLeaderNeverCreatedIsReplaced(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.edit(func(p *fsm.NodePool) { p.Min, p.JoinTimeout = 4, fsm.Duration(time.Hour) })
		prefix := c.State().MachineIDPrefix(workers.Name)
		absent, booting := prefix+"cccccc", prefix+"dddddd"
		for _, id := range []string{absent, booting} {
			invitation, _ := c.Invite(t.Context(), id, time.Hour)
			c.resize(fsm.ResizeNodePool{Add: []fsm.MachineRequest{{Invitation: invitation.Command}}})
		}
		c.setExists(booting, true)

		pass(fsm.MachineCreateWindow - time.Second)
		c.expectCreated("while it may still appear", 0)

		pass(2 * time.Minute)
		c.expectCreated("after a later list", 1)
		c.expectMachines("after a later list", map[string]bool{booting: true})
	})
}

func TestAPoolSaysThatANodeIsDown(t *testing.T) {
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.down(c.a)
		pass(30 * time.Second)

		want := c.a + " is down; it is deleted unless it returns within 10m"
		if waiting := strings.Join(c.pool().Status.Waiting, "; "); !strings.Contains(waiting, want) {
			t.Errorf("it waits for %q", waiting)
		}
	})
}

func TestADeletedPoolTakesItsUnknownMachinesAlong(t *testing.T) {
	for name, goesByItself := range map[string]bool{"swept": false, "deleted by hand": true} {
		t.Run(name, func(t *testing.T) {
			withCalm(t, func(c *calm, pass func(time.Duration)) {
				lost, foreign := c.State().MachineIDPrefix(workers.Name)+"uuuuuu", "workers-000000-uuuuuu"
				c.setExists(lost, true)
				c.setExists(foreign, true)
				pass(time.Minute)

				c.Must(fsm.DeleteNodePool{Pool: workers.Name})
				pass(4 * time.Minute)
				c.expectMachines("within the grace period", map[string]bool{lost: true, c.a: false, c.b: false})
				if goesByItself {
					c.setExists(lost, false)
				}

				pass(10 * time.Minute)
				c.expectMachines("after it", map[string]bool{lost: false, foreign: true})
				if pool := c.pool(); pool != nil {
					t.Errorf("the pool is still there: %+v", pool.Status)
				}
			})
		})
	}
}

// A restore clears the unknown machines of the pools that it suspends.
func TestADeletedPoolAwaitsAListAfterARestore(t *testing.T) {
	for name, listErr := range map[string]error{"lists work": nil, "lists fail at first": errors.New("throttled")} {
		t.Run(name, func(t *testing.T) {
			withCalm(t, func(c *calm, pass func(time.Duration)) {
				restore := slices.Collect(c.State().RestoreCommands())
				later := workers
				later.Name = "later"
				c.Must(fsm.PutNodePool{Pool: later})

				pool, _ := c.State().NodePools.Get(later.Name)
				unknown := map[string]time.Time{c.State().MachineIDPrefix(later.Name) + "uuuuuu": c.Now()}
				c.Must(fsm.RecordNodePoolStatus{Pool: later.Name, Term: fsmtest.Term, Revision: pool.Revision, Unknown: unknown})
				c.Must(fsm.DeleteNodePool{Pool: later.Name})
				for _, cmd := range restore {
					c.Must(cmd)
				}

				if listErr != nil {
					c.setListError(listErr)
					pass(time.Minute)
					if !c.State().NodePools.Has(later.Name) {
						t.Error("the pool went although its machine may still run")
					}
					c.setListError(nil)
				}

				pass(time.Minute)
				if c.State().NodePools.Has(later.Name) {
					t.Error("the pool stays although the provider lists none of its machines")
				}
			})
		})
	}
}

func TestAPoolNamesTheSickVoterForWhichItKeepsANode(t *testing.T) {
	const want = "the quorum needs its vote; n2 has a full disk"
	withCalm(t, func(c *calm, pass func(time.Duration)) {
		c.voters = []string{c.a, c.b}
		c.edit(func(p *fsm.NodePool) { p.Min = 0 })
		c.drain()

		pass(time.Minute)
		if waiting := c.pool().Status.Waiting; !slices.Contains(waiting, c.b+" stays: "+want) {
			t.Errorf("the pool waits because: %q", waiting)
		}

		pass(time.Hour + time.Minute)
		if reasons := c.pool().Status.Decisions[0].Reasons; !strings.HasSuffix(reasons[0], want) {
			t.Errorf("the drain was undone because: %q", reasons)
		}
	})
}
