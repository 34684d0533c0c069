package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/release"
)

// measureDisk measures nodes that have far more data than memory.
func measureDisk(ctx context.Context, o *durableOptions, r *report) error {
	c, err := startDiskCluster(ctx, o, o.paceline.path, o.keys)
	if err != nil {
		return err
	}
	defer c.close()

	err = measureWrittenBytes(ctx, o, r) // while the receipts of the import expire
	for _, measure := range []func(context.Context, *durableOptions, *report) error{c.compareWithMemory, c.measureUpkeep, c.measureKill} {
		if err == nil {
			err = measure(ctx, o, r)
		}
	}
	if err == nil {
		err = c.verify()
	}
	if err := errors.Join(err, c.checkNoKills()); err != nil {
		return fmt.Errorf("%w\n%s", err, c.cluster.nodes[0].lastLog())
	}

	addDiskRow(r, "data that a node serves, to its memory", "×", c.dataMiB()/diskNodeMiB)
	return nil
}

func addDiskRow(r *report, what, unit string, v float64) {
	r.add(stackTurns, key{"disk", what, unit, median}, v)
}

// measureWrittenBytes replaces all values several times, so that the cleaner is at work. That would take too long with all keys.
func measureWrittenBytes(ctx context.Context, o *durableOptions, r *report) error {
	c, err := startDiskCluster(ctx, o, o.paceline.path, o.keys/10)
	if err != nil {
		return err
	}
	defer c.close()

	if err := c.takeTurns(ctx, warmRounds*c.keys, c.keys); err != nil {
		return err
	}
	before, beforeErr := c.cluster.mean((*proc).writtenBytes)
	turnsErr := c.takeTurns(ctx, measuredRounds*c.keys, c.keys)
	after, afterErr := c.cluster.mean((*proc).writtenBytes)
	if err := errors.Join(beforeErr, turnsErr, afterErr, c.verify(), c.checkNoKills()); err != nil {
		return err
	}

	ratio := (after - before) / float64(measuredRounds*c.keys*largeValueBytes)
	addDiskRow(r, "bytes that a node writes for each changed byte", "×", ratio)
	o.log("  a node writes %.2f bytes for each changed byte", ratio)
	return nil
}

// compareWithMemory lets three loads take turns: on the busy keys in a release that has only those, on the same keys here, and on all keys.
func (c *diskCluster) compareWithMemory(ctx context.Context, o *durableOptions, r *report) error {
	binary, err := inMemoryBinary(ctx)
	if err != nil {
		return err
	}
	inMemory, err := startDiskCluster(ctx, o, binary, readKeys)
	if err != nil {
		return err
	}
	defer inMemory.close()

	if err := errors.Join(c.awaitFewReceipts(ctx), inMemory.takeTurns(ctx, readKeys, readKeys)); err != nil {
		return err
	}

	loads := []struct {
		name    string
		cluster *diskCluster
		keys    int
		used    time.Duration
	}{{"in-memory", inMemory, readKeys, 0}, {"busy", c, readKeys, 0}, {"even", c, c.keys, 0}}
	turns := c.keys / 100
	for pass := range diskPasses {
		for k := range loads {
			l := &loads[(k+pass)%len(loads)]
			used, err := l.cluster.cpuOfTurns(ctx, o, fmt.Sprintf("disk-%s-pass%d", l.name, pass+1), turns, l.keys)
			if err != nil {
				return err
			}
			l.used += used
		}
	}

	for _, l := range loads {
		addDiskRow(r, "the nodes' CPU a turn, "+l.name+" keys", "µs", perRequest(l.used, diskPasses*turns))
		o.log("  %s keys: %.0f µs a turn", l.name, perRequest(l.used, diskPasses*turns))
	}
	for _, l := range loads[1:] {
		addDiskRow(r, "CPU a turn on "+l.name+" keys, to that in memory", "×", float64(l.used)/float64(loads[0].used))
	}
	return inMemory.verify()
}

// inMemoryBinary returns the last release that keeps all values in memory.
func inMemoryBinary(ctx context.Context) (string, error) {
	last, err := release.Find("0.7.0")
	if err != nil {
		return "", err
	}
	return last.Binary(ctx)
}

// cpuOfTurns returns the nodes' CPU time for some turns. As many unmeasured ones come first, because another load has had the page cache.
func (c *diskCluster) cpuOfTurns(ctx context.Context, o *durableOptions, profile string, turns, keys int) (used time.Duration, err error) {
	if err := c.takeTurns(ctx, turns, keys); err != nil {
		return 0, err
	}

	_, err = c.cpuDuring(o.profiles, profile, func() error {
		before, beforeErr := c.cluster.cpu()
		turnsErr := c.takeTurns(ctx, turns, keys)
		after, afterErr := c.cluster.cpu()
		used = after - before
		return errors.Join(beforeErr, turnsErr, afterErr)
	})
	return used, err
}

// measureUpkeep compares the latency of turns during an erasure and during a backup with that just before.
func (c *diskCluster) measureUpkeep(ctx context.Context, o *durableOptions, r *report) error {
	if err := c.run(ctx, "cluster", "recovery-key", "recovery.key"); err != nil {
		return err
	}

	for _, upkeep := range []struct {
		name string
		args []string
	}{
		{"a backup", []string{"backup", "save", "-"}},
		{"an erasure", []string{"durable", "erase", counterGroup, "--wait=" + bulkDeadline.String()}},
	} {
		before, err := c.p99During(ctx, func() error { return pause(ctx, calmTurns) })
		if err != nil {
			return err
		}

		began := time.Now()
		during, err := c.p99During(ctx, func() error {
			_, err := c.cpuDuring(o.profiles, "disk-"+upkeep.args[0], func() error { return c.run(ctx, upkeep.args...) })
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", upkeep.name, err)
		}

		addDiskRow(r, "the time of "+upkeep.name, "s", time.Since(began).Seconds())
		addDiskRow(r, "p99 of turns before "+upkeep.name, "ms", ms(before))
		addDiskRow(r, "p99 of turns during "+upkeep.name+", to that", "×", float64(during)/float64(before))
		o.log("  %s took %s; p99 was %.1f ms before, and %.1f ms during it", upkeep.name, time.Since(began).Round(time.Second), ms(before), ms(during))
	}
	return nil
}

// p99During sends turns to the busy keys at a fixed rate while do runs. A turn's time counts from when it was due.
func (c *diskCluster) p99During(ctx context.Context, do func() error) (time.Duration, error) {
	var (
		mu      sync.Mutex
		result  loadResult
		running sync.WaitGroup
	)
	ctx, stop := context.WithCancel(ctx)
	running.Go(func() {
		due := time.Now()
		for n := 0; pause(ctx, time.Until(due)) == nil; n++ {
			began := due
			running.Go(func() {
				err := c.add(n, counterKey(rand.N(readKeys)))
				took := time.Since(began)

				mu.Lock()
				defer mu.Unlock()
				result.add(took, err)
			})
			due = due.Add(time.Second / upkeepTurnRate)
		}
	})

	err := do()
	stop()
	running.Wait()
	if result.errs > 0 {
		err = errors.Join(err, fmt.Errorf("%d turns have failed, such as: %s", result.errs, result.text))
	}
	slices.Sort(result.latency)
	return result.quantile(0.99), err
}

// measureKill kills a follower of Raft with its instance, and starts it again. Its restart lasts until all its replicas are in sync.
func (c *diskCluster) measureKill(ctx context.Context, o *durableOptions, r *report) error {
	victims, err := machineKilled.aim(ctx, c.counterCluster, false)
	if err != nil {
		return err
	}
	killed := c.cluster.nodes[slices.Index(processIDs(c.cluster.nodes), victims[0])]

	p := startProbes(ctx, &c.stack)
	took, err := machineKilled.strike(ctx, p, victims)
	p.stop()
	if err != nil {
		return err
	}
	failed, example := p.failures()
	addDiskRow(r, "a killed machine, until the next write", "ms", ms(took))
	o.log("  a killed machine: %.0f ms until the next write; %d requests failed, such as: %v", ms(took), failed, example)

	began := time.Now()
	if err := errors.Join(killed.Wait(stopDeadline), killed.start()); err != nil {
		return err
	}
	if err := awaitWithin(ctx, bulkDeadline, slowPoll, "the restarted node", func() error { return c.checkData(ctx) }); err != nil {
		return err
	}

	used, err := cpuOf([]*proc{killed})
	addDiskRow(r, "the time of its restart", "s", time.Since(began).Seconds())
	addDiskRow(r, "a restart's CPU for each GiB of values", "s", used.Seconds()/(c.dataMiB()/1024))
	return err
}
