package repair

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// recordErasures adds the keys that a batch has erased to the cluster's record. They are deleted already, so it goes on
// after its client has left.
func (b batch) recordErasures(ctx context.Context, repairs []durablekeys.Repair, isErased []bool) error {
	if !slices.Contains(isErased, true) {
		return nil
	}

	var keys []string
	for n, r := range repairs {
		if isErased[n] {
			keys = append(keys, r.Key)
		}
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	if err := b.proposeRecord(ctx, keys); err != nil {
		return fsm.Errorf(fsm.UnknownOutcome, "", "", "the key was deleted, but its erasure may not be recorded, so a restore could bring it back: %s", durablekeys.MessageOf(err)).
			WithHint("repeat the change")
	}
	return nil
}

func (b batch) proposeRecord(ctx context.Context, keys []string) error {
	if hasSecret := b.Cluster.State().ErasureHash(b.group, keys[0]) != ""; !hasSecret {
		if _, err := b.Cluster.Propose(ctx, fsm.InitErasures{Secret: rand.Text()}); err != nil {
			return err
		}
	}

	st := b.Cluster.State() // another node's secret may have come first
	record := fsm.RecordErasures{Group: b.group, Keyspace: b.keyspace}
	for _, key := range keys {
		record.Hashes = append(record.Hashes, st.ErasureHash(b.group, key))
	}
	_, err := b.Cluster.Propose(ctx, record)
	return err
}
