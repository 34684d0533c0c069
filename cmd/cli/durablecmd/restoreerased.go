package durablecmd

import (
	"context"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// erasureCheck finds the keys of a `durable restore` that the cluster has erased since the backup.
type erasureCheck struct {
	c      *client.Client
	backup *archive.Contents
	// groups are the one that gets the keys, and any other one that they come from.
	groups []string
	// keys are those that are to be restored. With --include-erased it has none.
	keys []string
}

func (r *restore) newErasureCheck(ctx context.Context, c *client.Client, group string, b *savedKeys) (*erasureCheck, error) {
	check := &erasureCheck{c: c, backup: b.contents, groups: []string{group}}
	if r.from != "" && r.from != group {
		check.groups = append(check.groups, r.from)
	}

	switch {
	case r.includesErased:
		return check, nil
	case len(r.named) > 0:
		check.keys = slices.Collect(maps.Keys(r.named))
		return check, nil
	}
	err := b.read(ctx, r.selects, func(w *durablekeys.Whole) error {
		check.keys = append(check.keys, w.Key)
		return nil
	})
	return check, err
}

// takeErased removes the erased keys from the check, and returns them in order.
func (e *erasureCheck) takeErased(ctx context.Context) ([]string, error) {
	isErased := map[string]bool{}
	for _, group := range e.groups {
		found, err := findErased(ctx, e.c, group, e.keys, e.backup.State.Time(), e.backup.State.Index())
		if err != nil {
			return nil, err
		}
		if !found.isComplete {
			return nil, durablekeys.ErrForgottenErasures(e.backup.Summary.ID, group)
		}
		maps.Copy(isErased, found.has)
	}

	e.keys = slices.DeleteFunc(e.keys, func(key string) bool { return isErased[key] })
	return slices.Sorted(maps.Keys(isErased)), nil
}

// skipErased leaves the erased keys out of a prefix. It fails if the user has named one.
func (r *restore) skipErased(ctx context.Context, check *erasureCheck) error {
	erased, err := check.takeErased(ctx)
	switch {
	case err != nil:
		r.env.Out.Notef("cannot check for erased keys, so nothing was changed; --include-erased skips the check")
		return err
	case len(erased) == 0:
		return nil
	case len(r.named) > 0:
		return fsm.Errorf(fsm.Conflict, "", "", "key %.100q was erased after the backup", erased[0]).
			WithHint("nothing was changed; leave it out, or add --include-erased")
	case len(check.keys) == 0:
		return fsm.Errorf(fsm.Conflict, "", "", "all keys that begin with %.100q were erased after the backup", r.prefix).
			WithHint("nothing was changed; --include-erased restores them")
	}

	for _, key := range erased {
		r.erased[key] = true
	}
	r.env.Out.Notef("note: keys that were erased after the backup are left out: %d; --include-erased restores them", len(r.erased))
	return nil
}

// checkNoneErased follows the writes, which may have overtaken an erasure.
func (e *erasureCheck) checkNoneErased(ctx context.Context) error {
	return errErasedMeanwhile(e.takeErased(ctx))
}

// errErasedMeanwhile returns the outcome of a check for erased keys that has followed their writes.
func errErasedMeanwhile(erased []string, err error) error {
	switch {
	case err != nil:
		return fsm.Errorf(fsm.UnknownOutcome, "", "", "cannot check whether a key was erased during the writes: %v", err).
			WithHint("if one was, erase it again")
	case len(erased) > 0:
		return fsm.Errorf(fsm.Conflict, "", "", "keys that were erased during the writes may be back: %.100q", erased).WithHint("erase them again")
	}
	return nil
}
