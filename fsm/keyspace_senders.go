package fsm

import (
	"slices"
	"strings"
)

// A group lists the other groups that may send messages to its durable keys. Its data remembers each of them, because a
// delivery can outlast its permission. The data of two such groups is linked: one has the messages, and the other their
// receipts, so they are saved, restored and deleted together. See ADR 135.

const (
	maxSendingGroups = 64
	maxLinked        = 256
)

// senders returns those of a route, which may be nil.
func (r *ShardRoute) senders() []string {
	if r == nil || r.Senders == nil {
		return nil
	}
	return *r.Senders
}

func (r *ShardRoute) validateSenders(f *fieldErrors) {
	const field = "service.routeByShard.senders"
	senders := r.senders()
	if len(senders) == 0 {
		return
	}

	f.check(r.Durable, field, "needs durable keys")
	f.check(len(senders) <= maxSendingGroups, field, "has %d groups; at most %d are allowed", len(senders), maxSendingGroups)
	if n := slices.IndexFunc(senders, func(name string) bool { return !ValidName(name) }); n >= 0 {
		f.add(field, "has %q, which is not the name of a group", short(senders[n]))
	}
}

// sendersOf returns the groups that may send messages to a group now.
func (s *State) sendersOf(group string) []string {
	if !s.hasDurableKeys(group) {
		return nil
	}
	g, _ := s.Groups.Get(group)
	return g.shardRoute().senders()
}

// MaySend reports whether a group accepts messages from another.
func (s *State) MaySend(from, to string) bool { return slices.Contains(s.sendersOf(to), from) }

// union returns the sorted names that either list has; nil for none.
func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// linkSenders adds a group's senders to the links of its data, and drops the former senders that have no data.
func (tx *Tx) linkSenders(group string) error {
	data, exists := tx.DurableData(group)
	if !exists {
		return nil
	}

	linked := slices.DeleteFunc(union(data.Linked, tx.sendersOf(group)), func(sender string) bool {
		_, hasData := tx.DurableData(sender)
		return sender == group || (!hasData && !tx.MaySend(sender, group))
	})
	if len(linked) > max(maxLinked, len(data.Linked)) {
		return Errorf(Exhausted, "group", group, "would have had %d senders; at most %d are allowed", len(linked), maxLinked).
			WithHint("a former sender counts until its data is deleted; see `paceline keyspace get %s -o yaml`", data.Name)
	}

	if !slices.Equal(linked, data.Linked) {
		tx.edit(&tx.State.Keyspaces, data, func(k *Keyspace) { k.Linked = union(linked, nil) })
	}
	return nil
}

// unlinkDeleted makes the receivers forget a former sender whose data was deleted.
func (tx *Tx) unlinkDeleted(deleted *Keyspace) {
	for _, name := range tx.linkedTo(deleted) {
		if k, exists := tx.Keyspaces.Get(name); exists {
			_ = tx.linkSenders(k.Durable) // it adds none
		}
	}
}

// keepLinks gives a keyspace that replaces another in a restore the links of both.
func (k *Keyspace) keepLinks(replaced *Keyspace) {
	if replaced != nil && k.IsDurableData() && replaced.Durable == k.Durable {
		k.Linked = union(k.Linked, replaced.Linked)
	}
}

// linkedTo returns the names of the state's keyspaces that have the data of a keyspace's senders or receivers.
func (s *State) linkedTo(data *Keyspace) (names []string) {
	if !data.IsDurableData() {
		return nil
	}
	for name, k := range s.Keyspaces.All() {
		isLinked := slices.Contains(data.Linked, k.Durable) || slices.Contains(k.Linked, data.Durable)
		if isLinked && k.IsDurableData() && k.Staged == nil {
			names = append(names, name)
		}
	}
	return names
}

// LinkedKeyspaces returns the sorted names of a keyspace and of all that are linked to it, also through others.
func (s *State) LinkedKeyspaces(name string) []string {
	names := []string{name}
	for n := 0; n < len(names); n++ {
		k, exists := s.Keyspaces.Get(names[n])
		if !exists {
			continue
		}
		for _, other := range s.linkedTo(k) {
			if !slices.Contains(names, other) {
				names = append(names, other)
			}
		}
	}
	return union(names, nil)
}

// checkDeletesLinked refuses to delete a keyspace without those that are linked to it.
func (tx *Tx) checkDeletesLinked(k *Keyspace) error {
	if k.Staged != nil {
		return nil
	}

	left := slices.DeleteFunc(tx.linkedTo(k), func(name string) bool {
		isWritten, isApplied := tx.pending[Ref{KindKeyspace, name}]
		return isApplied && !isWritten
	})
	if len(left) == 0 {
		return nil
	}
	return Errorf(Conflict, "keyspace", k.Name, "exchanges messages with %s: its unsent messages would be lost, the receipts of its last ones would never expire, and messages to it would wait", strings.Join(left, ", ")).
		WithHint("to accept that: paceline keyspace delete %s --yes --force", k.Name)
}

// CheckRestoredLinks refuses to restore keyspaces, as a backup has them, without those that are linked to them in the state.
func (s *State) CheckRestoredLinks(restored []*Keyspace) error {
	isRestored := func(name string) bool {
		return slices.ContainsFunc(restored, func(k *Keyspace) bool { return k.IsDurableData() && DurableDataName(k.Durable) == name })
	}

	for _, saved := range restored {
		k := *saved
		live, _ := s.DurableData(k.Durable)
		k.keepLinks(live)

		if left := slices.DeleteFunc(s.linkedTo(&k), isRestored); len(left) > 0 {
			return Errorf(Conflict, "keyspace", DurableDataName(k.Durable), "exchanges messages with %s, which would not be restored: a restored receiver loses the messages that it has got since the backup, and a restored sender can repeat its own", strings.Join(left, ", ")).
				WithHint("restore them together, or accept that with --force")
		}
	}
	return nil
}

// checkLinks is [State.CheckRestoredLinks] for the staged keyspaces, in the live state and in the restored one.
func (c CommitBackup) checkLinks(s *State) error {
	if c.Force {
		return nil
	}

	restored := slices.DeleteFunc(s.StagedKeyspaces(), func(k *Keyspace) bool { return k.Staged.Attempt != c.Attempt })
	if err := s.CheckRestoredLinks(restored); err != nil || c.State == nil {
		return err
	}
	return s.restore.staged().state.CheckRestoredLinks(restored)
}

// explainSenders says what a group's write or deletion means for other groups' messages. old is nil for a new group.
func (i *PlanItem) explainSenders(s *State, old *Group) {
	before, after := old.shardRoute().senders(), s.sendersOf(i.Name)
	for _, sender := range union(before, after) {
		switch {
		case sender == i.Name:
		case !slices.Contains(before, sender):
			i.say("accepts messages from group %s, so their data is backed up and restored together", sender)
		case !slices.Contains(after, sender):
			i.say("messages from group %s will wait", sender)
		}
	}
}
