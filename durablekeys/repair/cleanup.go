package repair

import (
	"context"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// maxParallel is how many keys of a batch are worked on at a time.
const maxParallel = 32

// cleanup is a key with a committed repair of the revision unrenewed. There is nothing to do if that is 0.
type cleanup struct {
	key       string
	unrenewed uint64
}

// finish ends the caches of the keys' owners, and deletes the keys' old values. It returns an error, or nil, for each.
func (b batch) finish(ctx context.Context, cleanups []cleanup) []error {
	errs := make([]error, len(cleanups))
	renewalErr := b.renew(ctx, cleanups)

	inParallel(len(cleanups), func(n int) {
		switch c := cleanups[n]; {
		case c.unrenewed == 0:
		case renewalErr != nil:
			errs[n] = renewalErr
		default:
			_, errs[n] = b.sweep(ctx, c.key, c.unrenewed)
		}
	})
	return errs
}

// renew gives the keys' shards new epochs. It spares an owner with turns, which has no cache, and would lose its streams.
// Any later owner gets a new epoch anyway.
func (b batch) renew(ctx context.Context, cleanups []cleanup) error {
	cleanups = slices.DeleteFunc(slices.Clone(cleanups), func(c cleanup) bool { return c.unrenewed == 0 })
	if len(cleanups) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	st, err := b.Cluster.StrongState(ctx)
	if err != nil {
		return err
	}
	owners, _, isDurable := st.DurableKeyspaces(b.group)
	if !isDurable {
		return nil
	}

	var shards []int
	for _, c := range cleanups {
		if owner := entries.OwnerOf(st, b.group, c.key); owner != nil && !owner.Turns {
			shard, _ := sharding.ShardOf(owners, c.key) // it has an owner
			shards = append(shards, shard)
		}
	}
	if len(shards) == 0 {
		return nil
	}

	slices.Sort(shards)
	renewal := fsm.RenewShardEpochs{Group: b.group, Keyspace: owners.ID, Generation: owners.Generation, Divided: owners.Shards, Shards: slices.Compact(shards)}
	_, err = b.Cluster.Propose(ctx, renewal)
	return err
}

// sweep deletes a key's old values, and returns the revision of a repair that needs a renewal after the one of renewed.
func (b batch) sweep(ctx context.Context, key string, renewed uint64) (unrenewed uint64, err error) {
	for {
		p, err := b.send(ctx, key, &entries.Request{Op: entries.Sweep, Renewed: renewed})
		if err != nil || !p.HasMore {
			return p.Unrenewed, err
		}
	}
}

// inParallel calls do with the numbers below count, and waits for all calls.
func inParallel(count int, do func(n int)) {
	var wg sync.WaitGroup
	for first := range min(count, maxParallel) {
		wg.Go(func() {
			for n := first; n < count; n += maxParallel {
				do(n)
			}
		})
	}
	wg.Wait()
}
