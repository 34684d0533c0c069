package store

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A leader reads the newest entries of an index, each shard under one hold of its lock. It responds once those entries are
// committed, and the cluster has confirmed that it still led the shards. So the reply has every turn that had responded, and
// nothing that could still be lost.

const (
	// firstShare is how many entries of a page a shard copies beyond twice its even share. It copies shareGrowth times as many
	// each time that this was too few.
	firstShare  = 2
	shareGrowth = 4
)

// indexShard is one shard's part in the read of an index.
type indexShard struct {
	*shard
	e *engine
	// led and done describe the last look at the shard. done is nil if all that it has seen was committed.
	led  claim
	done chan bool

	// found are the shard's first entries, at most share of them.
	found []*Entry
	share int
}

// readIndex responds to a read of some shards: with their first entries, or with an [entries.Tally].
func (d durableServer) readIndex(ctx context.Context, ids []replica.ID, read *entries.IndexRead) (out reply) {
	shards := make([]indexShard, len(ids))
	for n, id := range ids {
		shards[n] = indexShard{shard: d.e.shard(id), e: d.e}
		if shards[n].shard == nil {
			return d.e.behind()
		}
	}

	collect := firstOfIndex
	if read.Limit == 0 {
		collect = tallyIndex
	}
	out, leads := collect(ctx, shards, read)
	if !leads {
		return d.e.behind()
	}

	claims := make([]claim, len(shards))
	for n, s := range shards {
		if s.done != nil && !wait(ctx, s.done, nil) {
			return d.e.behind()
		}
		claims[n] = s.led
		claims[n].answer = &out
	}
	d.e.confirm(ctx, claims)
	return out
}

// look calls read under the shard's lock, and reports false if this store may not read the shard. read returns the entry
// on whose commit its result rests.
func (s *indexShard) look(ctx context.Context, read func() (restsOn replica.Number)) (leads bool) {
	if !s.lockAsLeader(ctx) {
		return false
	}
	defer s.mu.Unlock()

	// A provisional leader is settled, but may lack acknowledged writes. A read of a key waits for it in the same case.
	mayLackWrites := s.IsProvisional() && s.e.stuckOn(s.shard) != ""
	if mayLackWrites || s.isStaged() || !s.claim().holds(s.e.cluster.State(), s.e.number) {
		return false
	}

	s.led, s.done = s.claim(), nil
	if restsOn := read(); !s.IsCommitted(restsOn) {
		s.done = make(chan bool, 1)
		s.Wait(restsOn, s.done)
	}
	return true
}

// firstOfIndex returns a page and the entry after it. Keys are spread evenly, so each shard first copies only a few entries.
// One that may have further entries of the page is read anew, from the beginning: if it continued, an entry that has moved
// meanwhile could appear twice.
func firstOfIndex(ctx context.Context, shards []indexShard, read *entries.IndexRead) (out reply, leads bool) {
	wanted := read.Limit + 1
	var first []*Entry
	for isComplete := false; !isComplete; {
		isComplete = true
		for n := range shards {
			s := &shards[n]
			switch {
			case s.share == 0:
				s.share = min(wanted, firstShare+2*wanted/len(shards))
			case s.mayHaveMoreOf(first, wanted, read):
				s.share = min(wanted, shareGrowth*s.share)
			default:
				continue
			}

			isComplete = false
			if !s.look(ctx, func() replica.Number { return s.copyShare(read) }) {
				return reply{}, false
			}
		}

		if !isComplete {
			first = firstFound(shards, wanted, read)
		}
	}
	return withinARead(first), true
}

// copyShare replaces what the shard has found. The caller has its lock.
func (s *indexShard) copyShare(read *entries.IndexRead) (restsOn replica.Number) {
	s.found = s.found[:0]
	return replica.Number(s.Items().ScanNewestSpan(read.Span, func(i item) bool {
		s.found = append(s.found, &Entry{Key: i.Key, Value: residentValue(i)})
		return len(s.found) < s.share
	}))
}

// mayHaveMoreOf reports whether the shard's share has ended before the first entries of all shards do.
func (s *indexShard) mayHaveMoreOf(first []*Entry, wanted int, read *entries.IndexRead) bool {
	if len(s.found) < s.share {
		return false
	}
	return len(first) < wanted || read.Span.Compare(s.found[s.share-1].Key, first[wanted-1].Key) < 0
}

// firstFound returns the first of the entries that the shards have found.
func firstFound(shards []indexShard, wanted int, read *entries.IndexRead) (first []*Entry) {
	for n := range shards {
		first = append(first, shards[n].found...)
	}

	slices.SortFunc(first, func(a, b *Entry) int { return read.Span.Compare(a.Key, b.Key) })
	return first[:min(wanted, len(first))]
}

// withinARead returns a reply that ends early if the entries take more bytes than a page may.
func withinARead(found []*Entry) reply {
	bytes := 0
	for n, e := range found {
		bytes += len(e.Key) + len(e.Value)
		if bytes > durablekeys.MaxRead {
			return reply{entries: found[:n], more: true}
		}
	}
	return reply{entries: found}
}

// tallyIndex counts the entries, and adds up their field unless they are too many for that. It parses the bodies without a lock.
func tallyIndex(ctx context.Context, shards []indexShard, read *entries.IndexRead) (out reply, leads bool) {
	var tally entries.Tally
	var bodies []string
	for n := range shards {
		s := &shards[n]
		bodies = bodies[:0]
		leads := s.look(ctx, func() replica.Number {
			count, restsOn := s.CountSpan(read.Span)
			tally.Count += count
			if read.Sum != "" && tally.IsSummable() {
				s.Items().ScanNewestSpan(read.Span, func(i item) bool {
					bodies = append(bodies, residentValue(i))
					return true
				})
			}
			return restsOn
		})
		if !leads {
			return reply{}, false
		}

		for _, body := range bodies {
			if err := tally.AddField([]byte(body), read.Sum); err != nil {
				out.err = err // it counts once that body is committed
				break
			}
		}
	}

	out.raw = tally.Append(nil)
	return out, true
}
