package logged

import (
	"context"
	"errors"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxCached is how many values one run takes from the system's cache, which bounds its time under the lock.
	maxCached = 64
	// maxMissing is about how many bytes are loaded between two runs, and maxLoaded how many for all runs together.
	maxMissing = 1 << 20
	maxLoaded  = 64 << 20
	// maxRuns ends work whose values keep changing while they are loaded.
	maxRuns = 128
)

// Reads gives values to work that runs under a shard's lock, and so cannot wait for the disk:
//
//	lock ─► run ─► unlock ─► IsComplete? ─no─► Load ─► lock ─► run again ─► …
//
// A run that has lacked a value is void, and its caller must discard all its results. A nil Reads is for a table without spots.
type Reads struct {
	// IsFrozen says that the runs read a frozen table, in which a dropped value gets no new spot.
	IsFrozen bool

	reader *Reader
	shard  Shard

	loaded map[Spot]string
	lost   map[Spot]error
	bytes  int
	runs   int

	// These describe the current run.
	cached       int
	missing      []Item
	missingBytes int
	err          error
}

// Text returns an item's value. If it cannot, the run is void.
func (r *Reads) Text(item *Item) (text string, isRead bool) {
	spot, isInLog := item.Value.Spot()
	switch {
	case !isInLog:
		return item.Value.text, true
	case r == nil:
		panic("a value that is in the log was read without a way to load it")
	}

	if text, isLoaded := r.loaded[spot]; isLoaded {
		return text, true
	}
	if err := r.lost[spot]; err != nil {
		r.err = err
		return "", false
	}
	if r.cached < maxCached {
		r.cached++
		if text, isCached := r.reader.readCached(spot); isCached {
			return text, true
		}
	}

	if !r.IsSaturated() {
		r.missing = append(r.missing, *item)
		r.missingBytes += item.Value.Len()
	}
	return "", false
}

// IsLost reports whether an earlier run has lacked a value, and nobody could read it. Work that can do without it need not fail.
func (r *Reads) IsLost(v Value) bool { return r != nil && r.lost[v.spot] != nil }

// IsComplete reports whether the current run has got every value that it has asked for.
func (r *Reads) IsComplete() bool { return r == nil || (len(r.missing) == 0 && r.err == nil) }

// IsRepeat reports whether an earlier run was void.
func (r *Reads) IsRepeat() bool { return r != nil && r.runs > 0 }

// IsSaturated reports whether a void run may end, because it would find nothing more to load.
func (r *Reads) IsSaturated() bool { return r != nil && (r.missingBytes >= maxMissing || r.err != nil) }

// Load reads what a void run has lacked, and prepares the next one. An error ends the work.
func (r *Reads) Load(ctx context.Context) error {
	missing := r.missing
	r.bytes += r.missingBytes
	r.runs++
	r.cached, r.missing, r.missingBytes = 0, nil, 0
	switch {
	case r.err != nil:
		return r.err
	case r.bytes > maxLoaded || r.runs > maxRuns:
		return fsm.Errorf(fsm.Unavailable, "", "", "the request needs too many reads from the disk")
	case r.loaded == nil:
		r.loaded, r.lost = map[Spot]string{}, map[Spot]error{}
	}

	for n, result := range r.reader.loadAll(ctx, r.shard, missing) {
		switch spot := missing[n].Value.spot; {
		case result.err == nil:
			r.loaded[spot] = result.text
		case IsLost(result.err):
			r.lost[spot] = result.err
		case !errors.Is(result.err, errDropped), r.IsFrozen: // the cleaner has moved such a value, and the next run finds its new spot
			return result.err
		}
	}
	return nil
}
