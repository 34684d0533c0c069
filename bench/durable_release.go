package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/internal/testing/release"
)

// manyClients is the most that a load of the counter has.
const manyClients = 256

// releaseLoads are those that rounds and batches must make faster, or leave as they are.
var releaseLoads = []counterLoad{
	{clients: saturationConns, keys: readKeys},
	{clients: saturationConns, keys: readKeys, nappers: 4},
	{clients: 1, keys: readKeys},
	{clients: 16, keys: readKeys},
	{clients: saturationConns, keys: 1},
	{clients: manyClients, keys: readKeys},
	{clients: saturationConns, keys: readKeys, prefix: callPrefix},
	{clients: 1, keys: readKeys, prefix: orderPrefix},
	{clients: 8, keys: 100, prefix: bigPrefix},
}

// lastRelease returns the binary of the last release. In a clone without its history, it notes what is skipped, and returns "".
func lastRelease(ctx context.Context, what string, r *report) (binary string, err error) {
	binary, err = release.Latest().Binary(ctx)
	if errors.Is(err, release.ErrNoHistory) {
		r.notes = append(r.notes, what+" is skipped, because "+err.Error())
		return "", nil
	}
	return binary, err
}

// compareWithRelease measures one Go program on the last release's nodes, and on today's with and without batches.
func compareWithRelease(ctx context.Context, o *durableOptions, r *report) error {
	old, err := lastRelease(ctx, "the section release", r)
	if old == "" {
		return err
	}

	var stacks []*stack
	for _, name := range []string{baseline, stackTurns, stackBatches} {
		system := o.paceline
		system.hasTurns, system.hasTasks, system.hasBatches = true, true, name == stackBatches
		if name == baseline {
			system.path = old
		}

		c, err := startCounterCluster(ctx, &system, o.self, o.dir)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer c.close()

		c.name = name
		if err := c.fill(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		stacks = append(stacks, &c.stack)
	}
	return o.compareLoads(ctx, stacks, "release", releaseLoads, r)
}

// startNappers runs clients whose turns are slow, until stop is called. The ledger has their outcomes.
func (s *stack) startNappers(clients int) (stop func()) {
	var isOver atomic.Bool
	var wg sync.WaitGroup
	for client := range clients {
		wg.Go(func() {
			for !isOver.Load() {
				_ = s.add(client, napPrefix+counterKey(rand.N(readKeys)))
			}
		})
	}

	return func() {
		isOver.Store(true)
		wg.Wait()
	}
}
