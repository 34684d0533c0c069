package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"
)

// counterFault is a signal to the instance of one node, and perhaps to the node too.
type counterFault struct {
	section  string
	signal   syscall.Signal
	hitsNode bool
}

var (
	ownerKilled   = counterFault{"owner", syscall.SIGKILL, false}
	machineKilled = counterFault{"machine", syscall.SIGKILL, true}
	machineFrozen = counterFault{"frozen", syscall.SIGSTOP, true}
)

// measure gives each trial a new cluster, because a repaired one has its instances on other nodes.
func (f counterFault) measure(ctx context.Context, o *durableOptions, name string, r *report) error {
	for trial := range 2 * o.trials {
		if err := f.try(ctx, o, name, trial%2 == 1, r); err != nil {
			return err
		}
	}
	return nil
}

func (f counterFault) try(ctx context.Context, o *durableOptions, name string, hitsLeader bool, r *report) error {
	c, err := o.startStackOnKeys(ctx, name)
	if err != nil {
		return err
	}
	defer c.close()

	victims, err := f.aim(ctx, c, hitsLeader)
	if err != nil {
		return err
	}
	p := startProbes(ctx, &c.stack)
	took, err := f.strike(ctx, p, victims)
	if f.signal == syscall.SIGSTOP { // what hangs there goes on, and must neither undo a write nor repeat one
		err = errors.Join(err, signalAll(victims, syscall.SIGCONT), pause(ctx, afterThaw))
	}
	p.stop()
	if err != nil {
		return err
	}

	role := raftRole(hitsLeader)
	failed, example := p.failures()
	r.add(name, key{f.section, "until the next write, " + role, "ms", median}, ms(took))
	r.add(name, key{f.section, "the same, worst, " + role, "ms", worst}, ms(took))
	r.add(name, key{f.section, "failed requests, worst, " + role, "", worst}, float64(failed))
	o.log("  %s, %s, %s: %.0f ms until the next write; %d requests failed, such as: %v", name, f.section, role, ms(took), failed, example)
	return c.verify()
}

func raftRole(isLeader bool) string {
	if isLeader {
		return "Raft's leader"
	}
	return "a follower of Raft"
}

// aim returns the processes that get the signal, and turns the clients to the other nodes.
func (f counterFault) aim(ctx context.Context, c *counterCluster, hitsLeader bool) (pids []int, err error) {
	node, err := c.cluster.leader(ctx, c.cluster.endpoints)
	if err != nil {
		return nil, err
	}
	if !hitsLeader {
		node = (node + 1) % nodes
	}
	c.api = (node + 1) % nodes
	c.fronts = slices.Delete(c.fronts, node, node+1)

	instances, err := c.healthy(ctx)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(instances, func(i counterInstance) bool { return i.Node == fmt.Sprintf("n%d", node+1) && i.PID > 0 })
	if at < 0 {
		return nil, fmt.Errorf("node n%d has no instance: %+v", node+1, instances)
	}

	if f.hitsNode { // first, or it might still report the instance's end
		pids = append(pids, c.cluster.nodes[node].Pid())
	}
	return append(pids, instances[at].PID), nil
}

// strike sends the signal under load, and returns when all keys are served again.
func (f counterFault) strike(ctx context.Context, p *probes, victims []int) (took time.Duration, err error) {
	if err := errors.Join(pause(ctx, time.Second), signalAll(victims, f.signal)); err != nil {
		return 0, err
	}

	struck := time.Now()
	err = await(ctx, "a write to each key", func() error {
		var isComplete bool
		if took, isComplete = p.recovery(struck); !isComplete {
			return errors.New("some have none")
		}
		return nil
	})
	return took, err
}

func signalAll(pids []int, signal syscall.Signal) error {
	var errs []error
	for _, pid := range pids {
		errs = append(errs, syscall.Kill(pid, signal))
	}
	return errors.Join(errs...)
}

// measureMoves doubles and halves the group under load. Each key that gets another owner counts with its longest wait.
func measureMoves(ctx context.Context, o *durableOptions, name string, r *report) error {
	c, err := o.startStackOnKeys(ctx, name)
	if err != nil {
		return err
	}
	defer c.close()

	p := startProbes(ctx, &c.stack)
	defer p.stop()

	var waits []time.Duration
	for _, size := range slices.Repeat([]int{2 * nodes, nodes}, o.trials) {
		moved, err := c.resize(ctx, p, size)
		if err != nil {
			return err
		}
		slices.Sort(moved)
		o.log("  to %d instances: %d of %d keys have moved, and waited %.0f to %.0f ms",
			size, len(moved), len(p.keys), ms(quantile(moved, 0)), ms(quantile(moved, 1)))
		waits = append(waits, moved...)
	}
	p.stop()

	if len(waits) == 0 {
		return errors.New("no probed key has moved")
	}
	slices.Sort(waits)
	failed, example := p.failures()
	r.add(name, key{"move", "a moved key's longest wait, p50", "ms", median}, ms(quantile(waits, 0.5)))
	r.add(name, key{"move", "a moved key's longest wait, worst", "ms", worst}, ms(quantile(waits, 1)))
	r.add(name, key{"move", "failed requests", "", sum}, float64(failed))
	o.log("  %d requests failed, such as: %v", failed, example)
	return c.verify()
}

// resize scales the group, and returns the longest wait of each probed key that has moved.
func (c *counterCluster) resize(ctx context.Context, p *probes, size int) (waits []time.Duration, err error) {
	before, err := c.shards(ctx, counterGroup)
	if err != nil {
		return nil, err
	}

	began := time.Now()
	if err := c.call(ctx, http.MethodPost, "/v1/groups/"+counterGroup+"/scale", map[string]any{"desired": size, "reason": "benchmark"}, nil); err != nil {
		return nil, err
	}
	if err := c.awaitSettled(ctx, size); err != nil {
		return nil, err
	}

	after, err := c.shards(ctx, counterGroup)
	if err != nil {
		return nil, err
	}
	for n, key := range p.keys {
		if shard := shardOfCounter(key); before[shard].Owner != after[shard].Owner {
			waits = append(waits, p.longestWait(n, began))
		}
	}
	return waits, nil
}
