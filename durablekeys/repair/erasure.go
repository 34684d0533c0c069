package repair

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// refuseErased returns an error for each repair that would bring an erased key back, by the newest state of the cluster.
// A batch calls it before its commits, and again afterwards, because they may have overtaken an erasure.
func (b batch) refuseErased(ctx context.Context, repairs []durablekeys.Repair) []error {
	errs := make([]error, len(repairs))
	if !slices.ContainsFunc(repairs, storesSavedData) {
		return errs
	}

	st, err := b.Cluster.StrongState(ctx)
	for n, r := range repairs {
		if !storesSavedData(r) {
			continue
		}
		if err != nil {
			errs[n] = err
			continue
		}

		if last := st.LastErasure(b.group, r.Key); last != 0 && last != r.AfterErasure {
			errs[n] = fsm.Errorf(fsm.Conflict, "", "", "the cluster has erased the key").
				WithHint("leave it out; to bring it back, use --include-erased with a current CLI, or set afterErasure to %d", last)
		}
	}
	return errs
}

// storesSavedData reports whether a repair is a replacement, or a part of one, that leaves the key values or an alarm.
func storesSavedData(r durablekeys.Repair) bool {
	isReplacement := r.Action == durablekeys.Stage || r.Action == durablekeys.Replace
	return isReplacement && (len(r.Values) > 0 || r.Part > 0 || !r.Alarm.IsZero())
}

// errAfterReplacement returns the outcome of a committed replacement for which [batch.refuseErased] has an error.
func errAfterReplacement(err error) error {
	if fsm.KindOf(err) == fsm.Conflict {
		return fsm.Errorf(fsm.Conflict, "", "", "the key was erased while it was being written, and may be back").WithHint("erase it again")
	}
	return fsm.Errorf(fsm.UnknownOutcome, "", "", "the key was written, but may have been erased meanwhile: %s", durablekeys.MessageOf(err)).
		WithHint("repeat the change with the same ID")
}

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
