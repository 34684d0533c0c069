package nodepool_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/pool/nodepool"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

const maxMachines = 6

var (
	clusterKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	size       = fsm.Resources{CPU: 1, MemoryMiB: 1024}
	errCloud   = errors.New("the cloud has failed")
)

// cloud is a faulty provider whose machines register as nodes, and the membership of their cluster.
type cloud struct {
	*fsmtest.Cluster
	life context.Context
	bug  string
	wg   sync.WaitGroup

	mu         sync.Mutex
	rng        *rand.Rand
	calls      map[string]int
	machines   map[string]bool
	joins      int
	violations []string
}

func (c *cloud) draw(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.IntN(n)
}

func (c *cloud) change(edit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit()
}

// wait takes up to so many seconds, and reports whether the caller is still there.
func (c *cloud) wait(ctx context.Context, seconds int) bool {
	return async.Sleep(ctx, time.Duration(1+c.draw(seconds))*time.Second)
}

func (c *cloud) Create(ctx context.Context, r provider.Request) error {
	c.change(func() {
		c.calls[r.ID]++
		if c.calls[r.ID] > 1 {
			c.violations = append(c.violations, "doubled: "+r.ID)
		}
	})
	if r.Zone == "full" {
		return errCloud
	}

	fault := c.draw(8)
	c.wg.Go(func() { c.boot(r, fault == 0) })
	if !c.wait(ctx, 10) || fault <= 1 {
		return errCloud
	}
	return nil
}

// boot starts a machine, whatever has become of the call. Some never join.
func (c *cloud) boot(r provider.Request, isLate bool) {
	if isLate && !c.wait(c.life, 180) {
		return
	}
	c.change(func() {
		c.machines[r.ID] = true
		if len(c.machines) > maxMachines {
			c.violations = append(c.violations, fmt.Sprintf("above max: %d machines", len(c.machines)))
		}
	})
	if c.draw(10) == 0 || !c.wait(c.life, 30) {
		return
	}

	_, err := c.Propose(c.life, fsm.RegisterNode{Node: fsm.Node{Name: r.ID, Incarnation: 1, Zone: r.Zone, Resources: size}})
	if err == nil {
		c.change(func() { c.joins++ })
	}
}

func (c *cloud) Delete(ctx context.Context, _, id string) error {
	if c.State().Nodes.Has(id) {
		c.change(func() { c.violations = append(c.violations, "deleted with its node: "+id) })
	}
	if !c.wait(ctx, 5) || c.draw(5) == 0 {
		return errCloud
	}
	c.change(func() { delete(c.machines, id) })
	return nil
}

func (c *cloud) List(ctx context.Context, _ string) (listed []provider.Machine, err error) {
	c.change(func() {
		for id := range c.machines {
			listed = append(listed, provider.Machine{ID: id, Pool: "workers"})
		}
	})
	if c.bug == "empty lists" {
		return nil, nil
	}
	if !c.wait(ctx, 5) || c.draw(4) == 0 {
		return nil, errCloud
	}
	return listed, nil
}

func (c *cloud) Alive(node string) bool             { return c.bug == "" && c.State().Nodes.Has(node) }
func (c *cloud) IsServer(string) bool               { return false }
func (c *cloud) NeededVoters() []string             { return nil }
func (c *cloud) VoterProblems() []string            { return nil }
func (c *cloud) RenewOwedKey(context.Context) error { return nil }

func (c *cloud) Invite(_ context.Context, id string, ttl time.Duration) (nodepool.Invitation, error) {
	key := sha256.Sum256([]byte(id))
	cmd := fsm.CreateInvitation{ID: id, Key: key[:], Uses: 1, TTL: fsm.Duration(ttl)}
	cmd.Signature = ed25519.Sign(clusterKey, cmd.Signed())
	return nodepool.Invitation{Command: cmd}, nil
}

func (c *cloud) RemovePoolNode(ctx context.Context, node string) error {
	_, err := c.Propose(ctx, fsm.RemoveNode{Node: node, ByPool: true})
	return err
}

// lead runs the loop for one term.
func (c *cloud) lead(term uint64, d time.Duration) {
	ctx, cancel := context.WithTimeout(c.life, d)
	defer cancel()

	c.SetTerm(term)
	loop := &nodepool.Loop{Cluster: c, Members: c, Provider: c, Log: slog.New(slog.DiscardHandler)}
	_ = loop.Run(ctx, term) // it returns no error
}

// simulate changes a pool's minimum while leaders come and go, deletes the pool, and returns what is left.
func simulate(t *testing.T, seed uint64, losses int, bug string) (c *cloud) {
	synctest.Test(t, func(t *testing.T) {
		life, cancel := context.WithCancel(t.Context())
		c = &cloud{Cluster: fsmtest.New(), life: life, bug: bug, rng: rand.New(rand.NewPCG(seed, 1)), calls: map[string]int{}, machines: map[string]bool{}}
		defer c.wg.Wait()
		defer cancel()

		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: clusterKey.Public().(ed25519.PublicKey)})
		pool := fsm.NodePool{
			Name: "workers", Provider: fsm.PoolProviderCommand, Max: maxMachines, Resources: size, Zones: []string{"a", "b", "full"},
			RemoveAfter: fsm.Duration(5 * time.Second), JoinTimeout: fsm.Duration(time.Minute),
		}
		for k := range losses {
			if k%3 == 0 {
				pool.Min = c.draw(maxMachines + 1)
				c.Must(fsm.PutNodePool{Pool: pool})
			}
			c.lead(uint64(k+1), time.Duration(1+c.draw(90_000))*time.Millisecond)
		}

		c.Must(fsm.DeleteNodePool{Pool: pool.Name})
		c.lead(uint64(losses+1), 20*time.Minute)
		c.change(func() {
			if left := len(c.machines) + c.State().NodePools.Len(); left > 0 {
				c.violations = append(c.violations, fmt.Sprintf("leaked: %v, with %d pools", c.machines, c.State().NodePools.Len()))
			}
		})
	})
	return c
}

// TestLeaderLosses ends 500 terms at random moments, with a provider that is slow, fails before and after it has
// acted, creates late, and has a zone without capacity.
func TestLeaderLosses(t *testing.T) {
	requested, joins := 0, 0
	for seed := range uint64(10) {
		c := simulate(t, seed, 50, "")
		if len(c.violations) > 0 {
			t.Errorf("seed %d: %s", seed, strings.Join(c.violations, "\n"))
		}
		requested += len(c.calls)
		joins += c.joins
	}

	if joins < 50 {
		t.Errorf("only %d machines have joined", joins)
	}
	t.Logf("%d machines were requested, and %d joined", requested, joins)
}

// TestChecksFindALeak plants lists that are empty without an error, while no running node can refute them.
func TestChecksFindALeak(t *testing.T) {
	if c := simulate(t, 1, 50, "empty lists"); len(c.violations) == 0 {
		t.Error("the checks found nothing")
	}
}
