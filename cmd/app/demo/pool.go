package demo

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

const (
	poolName = "workers"
	poolMax  = 3

	// A node holds two instances, so the three first nodes hold 6, and all six hold 12.
	poolInstanceCPU  = 0.5
	poolMaxInstances = 2 * (nodeCount + poolMax)

	// Requests per second. An instance handles 10.
	quietRate = 10
	peakRate  = 120

	poolKeys   = 10_000
	poolShards = 64
)

// poolNodeFlags give the first nodes the size of the pool's.
var (
	poolNodeSize  = fsm.Resources{CPU: 1, MemoryMiB: 1024}
	poolNodeFlags = []string{"--cpu", fmt.Sprint(poolNodeSize.CPU), "--memory", fmt.Sprint(poolNodeSize.MemoryMiB)}
)

// RunFleet plays the story of a node pool that grows and shrinks with the load, as [Run] does its own.
func RunFleet(ctx context.Context, o Options) error {
	return run(ctx, o, limit, (*story).playPool)
}

func (s *story) playPool(ctx context.Context) error {
	if err := inOrder(ctx, s.enablePools, s.form, s.declarePool); err != nil {
		return err
	}

	s.loads = append(s.loads, startLoad(ctx, s.fleet.proxies(), groupName, quietRate, 1))
	t := &traffic{story: s, pause: 20 * time.Millisecond}
	t.begin(ctx)

	err := inOrder(ctx, s.growPool, s.shrinkPool)
	t.end()
	if err != nil {
		return err
	}

	return errors.Join(s.checkRequests(t), s.verifyKeys(ctx, poolKeys))
}

// enablePools gives the first nodes a provider whose machines are agents on this computer.
func (s *story) enablePools(context.Context) (err error) {
	f := s.fleet
	f.machines, err = local.Install(local.Options{
		Dir: filepath.Join(f.dir, "pool"), Binary: f.agents[0].binary, Flags: []string{"--open-api", "--log-format", "text"},
	})

	for _, a := range f.agents {
		a.flags = append([]string{"--pool-command", string(f.machines)}, poolNodeFlags...)
	}
	return err
}

func (s *story) declarePool(ctx context.Context) error {
	s.chapter(fmt.Sprintf("Create a pool of 0 to %d nodes, a group of 2 to %d instances, and a keyspace with %d keys", poolMax, poolMaxInstances, poolKeys))
	c := s.fleet.client

	err := s.until(ctx, "the pool to be created", func() (bool, error) {
		_, err := c.PutPool(ctx, fsm.NodePool{
			Name: poolName, Provider: "command", Max: poolMax, Resources: poolNodeSize, Zones: []string{"a", "b", "c"},
			RemoveAfter: fsm.Duration(5 * time.Second),
		})
		return err == nil, err
	})
	if err != nil {
		return err
	}

	// Sticky sessions would keep the load on the first instances, and the autoscaler would then stop adding more.
	if err := s.declareGroup(ctx, poolInstanceCPU, poolMaxInstances, fsm.Stickiness{}); err != nil {
		return err
	}
	return s.writeKeys(ctx, fsm.Keyspace{Name: keyspaceName, Shards: poolShards}, poolKeys)
}

func (s *story) growPool(ctx context.Context) error {
	s.chapter(fmt.Sprintf("Send %d more requests/s: the instances no longer fit, so the pool adds nodes", peakRate))
	at := time.Now()
	s.loads = append(s.loads, startLoad(ctx, s.fleet.proxies(), groupName, peakRate, 1))

	if err := s.poolSize(ctx, poolMax); err != nil {
		return err
	}
	st, err := s.size(ctx, func(st *client.GroupStatus) bool { return st.Healthy >= poolMaxInstances }, "instances on the new nodes")
	if err != nil {
		return err
	}

	s.say("%d instances healthy %s after the load began, on %s", st.Healthy, round(time.Since(at)), places(st))
	s.fact("3 to 6 nodes               %s after the load rose", round(time.Since(at)))
	return s.placed(ctx, nodeCount+poolMax)
}

func (s *story) shrinkPool(ctx context.Context) error {
	s.chapter(fmt.Sprintf("Go back to %d requests/s: the pool drains its nodes and deletes their machines", quietRate))
	at := time.Now()
	s.loads[1].end()

	if err := s.poolSize(ctx, 0); err != nil {
		return err
	}

	s.say("the last machine was deleted %s after the load fell", round(time.Since(at)))
	s.fact("6 to 3 nodes               %s after the load fell", round(time.Since(at)))
	return s.placed(ctx, nodeCount)
}

// poolSize waits until the pool has so many nodes and no other machines. It prints decisions and changes as they come.
func (s *story) poolSize(ctx context.Context, nodes int) error {
	since := time.Now()
	var last client.PoolCounts

	return s.until(ctx, fmt.Sprintf("the pool to have %d nodes", nodes), func() (bool, error) {
		pool, err := s.fleet.client.GetPool(ctx, poolName)
		if err != nil {
			return false, err
		}

		decisions := pool.Status.Decisions
		if len(decisions) > 0 && decisions[0].At.After(since) {
			since = decisions[0].At
			s.say("%s goes from %d to %d nodes", poolName, decisions[0].From, decisions[0].To)
			for _, reason := range decisions[0].Reasons {
				s.say("  %s", reason)
			}
		}

		if pool.Counts != last {
			last = pool.Counts
			s.say("pool nodes: %d ready, %d joining, %d leaving", last.Nodes, last.Joining, last.Leaving)
		}
		return last == client.PoolCounts{Nodes: nodes}, fmt.Errorf("it has %+v, and is waiting for %q", last, pool.Status.Waiting)
	})
}

// checkRequests ends the load. No node was killed, so even a request that had to be retried counts as failed.
func (s *story) checkRequests(t *traffic) error {
	var sent, failed int64
	for _, l := range s.loads {
		l.end()
		sent += l.sent.Load()
		failed += l.retried.Load()
	}
	s.fact("HTTP requests              %d, %d failed", sent, failed)

	unanswered := t.unknown.Load()
	if err := t.report("key reads and writes"); err != nil {
		return err
	}
	if failed > 0 || unanswered > 0 {
		return fmt.Errorf("%d of %d HTTP requests and %d requests for keys failed", failed, sent, unanswered)
	}
	return nil
}
