package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// The keyspaces of groups that exchange messages are linked (ADR 135). They agree on those messages only if they come from one cut.

const (
	// noCut is in [saver].cutOf for a keyspace that shares no cut.
	noCut = 0
	// maxLinkRounds is how often a backup looks for new links, and saves their keyspaces again.
	maxLinkRounds = 3
)

// linkedIn returns the keyspaces of the backup that a state links to one, with that one.
func (v *saver) linkedIn(st *fsm.State, k *fsm.Keyspace) (set []*fsm.Keyspace) {
	for _, name := range st.LinkedKeyspaces(k.Name) {
		if other, exists := v.state.Keyspaces.Get(name); exists && other.IsDurableData() && !v.lacks(other) {
			set = append(set, other)
		}
	}
	return set
}

// lacks reports whether a keyspace is excluded, or could not be saved.
func (v *saver) lacks(k *fsm.Keyspace) bool {
	name := archive.Keyspace + k.Name
	return slices.Contains(v.exclude, name) || slices.ContainsFunc(v.Summary.LeftOut, func(o client.BackupOmission) bool { return o.Name == name })
}

// tornSets returns the sets of linked keyspaces that the file does not have from one cut.
func (v *saver) tornSets(st *fsm.State) (sets [][]*fsm.Keyspace) {
	for _, k := range v.state.Keyspaces.All() {
		set, cut := v.linkedIn(st, k), v.cutOf[k.Name]
		isApart := func(other *fsm.Keyspace) bool { return cut == noCut || v.cutOf[other.Name] != cut }
		if len(set) > 1 && set[0] == k && slices.ContainsFunc(set, isApart) {
			sets = append(sets, set)
		}
	}
	return sets
}

// saveLinked saves each set of linked keyspaces from one cut, and again if a link has appeared meanwhile. If that fails, it
// saves each alone: any group can name a sender, and must not cost it its backup.
func (v *saver) saveLinked(ctx context.Context) (err error) {
	st, cuts := v.state, 0
	failures := map[string]error{} // by the first keyspace of a set
	for range maxLinkRounds {
		for _, set := range v.tornSets(st) {
			if first := set[0].Name; failures[first] == nil {
				cuts++
				if failures[first], err = v.saveSet(ctx, set, cuts); err != nil {
					return err
				}
			}
		}
		if st, err = v.currentState(ctx); err != nil {
			return err
		}
		if len(v.tornSets(st)) == 0 {
			return nil
		}
	}

	for _, set := range v.tornSets(st) {
		reason := "their senders kept changing"
		if failure := failures[set[0].Name]; failure != nil {
			reason = failure.Error()
		}

		names := keyspaceNames(set)
		v.Apart = append(v.Apart, names...)
		v.Summary.LeftOut = append(v.Summary.LeftOut, client.BackupOmission{Name: "one snapshot of " + strings.Join(names, ", "), Reason: reason, Failed: true})
	}
	return nil
}

func keyspaceNames(set []*fsm.Keyspace) (names []string) {
	for _, k := range set {
		names = append(names, k.Name)
	}
	return names
}

// saveSet saves keyspaces from one cut, which gets a number, and leaves out those that cannot be saved even alone. If it
// returns a failure, it has saved each alone. err ends the backup.
func (v *saver) saveSet(ctx context.Context, set []*fsm.Keyspace, number int) (failure, err error) {
	v.updateLayouts(set)
	for lostCuts := 0; ; lostCuts++ {
		if failure, err = v.writeSet(ctx, set); err != nil {
			return nil, err
		}
		if failure == nil {
			for _, k := range set {
				v.cutOf[k.Name] = number
			}
			return nil, nil
		}

		isLost := fsm.KindOf(failure) == turns.CutLost
		mayPass := v.updateLayouts(set) || isLost
		if !mayPass || lostCuts == maxLostCuts {
			break
		}
		if isLost {
			pauseAfterLostCuts(ctx, lostCuts+1)
		}
	}

	for _, k := range set {
		if err := v.saveKeyspace(ctx, k); err != nil {
			return nil, err
		}
	}

	// One keyspace that cannot be saved must not separate the others.
	if rest := slices.DeleteFunc(slices.Clone(set), v.lacks); len(rest) > 1 && len(rest) < len(set) {
		return v.saveSet(ctx, rest, number)
	}
	return failure, nil
}

// updateLayouts gives keyspaces their newest layouts, and reports whether any has changed.
func (v *saver) updateLayouts(set []*fsm.Keyspace) (hasChanged bool) {
	for n, k := range set {
		set[n] = v.newestLayout(k)
		hasChanged = hasChanged || set[n] != k
	}
	return hasChanged
}

// writeSet makes one cut of keyspaces, and writes them until one fails.
func (v *saver) writeSet(ctx context.Context, set []*fsm.Keyspace) (failure, err error) {
	for _, k := range set {
		if failure := k.Validate(); failure != nil { // as a restore does
			return failure, nil
		}
	}

	limited, share := newTimeShare(ctx, false)
	stopWaiting := v.reportIfLate("the shards of " + strings.Join(keyspaceNames(set), ", "))
	cuts, failure := v.cfg.Store.Turns().Cut(limited, set...)
	stopWaiting()
	share.end()

	for n, cut := range cuts {
		if failure == nil && err == nil {
			failure, err = v.writeKeyspace(ctx, set[n], func(ctx context.Context, w *partWriter) error { return v.copyShards(ctx, w, set[n], cut.ReadShard) })
		}
		cut.Close()
	}
	return failure, err
}

// checkLinks refuses to restore linked keyspaces from anything but one cut, unless the user forces it.
func (p *plan) checkLinks(b *archive.Contents, live *fsm.State, isForced bool) error {
	if isForced {
		return nil
	}

	var restored []*fsm.Keyspace
	for _, name := range p.named(archive.Keyspace) {
		if slices.Contains(b.Apart, name) {
			return fsm.Errorf(fsm.Conflict, "keyspace", name, "was not saved at the same moment as the groups with which it exchanges messages, so those can be lost or repeated").
				WithHint("use a complete backup, or accept that with --force")
		}
		k, _ := b.Keyspace(name) // it was verified
		restored = append(restored, k)
	}

	return cmp.Or(live.CheckRestoredLinks(restored), b.State.CheckRestoredLinks(restored)) // the live state forgets a deleted sender
}
