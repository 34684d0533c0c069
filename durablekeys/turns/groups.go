package turns

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has what differs for a message to another group (ADR 135). Any call needs the link between the two groups'
// data. A message also needs the receiver's permission, which only the receiver checks.

// origin is the other group that a delivery comes from, and the ID of its data.
type origin struct {
	group    string
	keyspace uint64
}

// encode returns what precedes the call of a delivery; nothing for nil.
func (o *origin) encode() []byte {
	if o == nil {
		return nil
	}
	return appendNumbers(appendTexts([]byte{callsGroupBatch}, o.group), o.keyspace)
}

func readGroupDelivery(in *replica.Reader) *delivery {
	o := &origin{group: readText(in), keyspace: in.Uint()}
	if in.Uint() != callsBatch {
		in.Bad = true
	}

	d := readDelivery(in)
	d.origin = o
	return d
}

// resolveGroups makes a reply's messages to its own group plain ones.
func (t *turn) resolveGroups(messages []durablekeys.Message) {
	for n, m := range messages {
		if m.Group == t.group {
			messages[n].Group = ""
		}
	}
}

// linkedData returns the data of a receiving group, or nil unless it is linked to a sending one.
func linkedData(st *fsm.State, from, to string) *fsm.Keyspace {
	if data, exists := st.DurableData(to); exists && slices.Contains(data.Linked, from) {
		return data
	}
	return nil
}

// address turns a delivery with its sender's group into one with its receiver's, and reports whether it can be sent. If it
// cannot, and there is no error, no receiver needs its releases.
func (d *delivery) address(ctx context.Context, cluster Cluster) (isLinked bool, err error) {
	if d.ToGroup == "" {
		return true, nil
	}

	data := linkedData(cluster.State(), d.group, d.ToGroup)
	if data == nil && len(d.Release) > 0 { // this node may be behind
		ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
		defer cancel()

		st, err := cluster.StrongState(ctx)
		if err != nil {
			return false, err
		}
		data = linkedData(st, d.group, d.ToGroup)
	}
	if data == nil {
		return false, nil
	}

	d.origin = &origin{group: d.group, keyspace: d.keyspace}
	d.group, d.keyspace = d.ToGroup, data.ID
	return true, nil
}

// sendToGroup sends a batch to the group of its receiver, unless that has never accepted the sender's.
func (r *Runner) sendToGroup(ctx context.Context, d delivery) entries.BatchOutcome {
	isLinked, err := d.address(ctx, r.cfg.Cluster)
	if isLinked {
		return r.sendUnlessParked(ctx, d)
	}

	o := entries.BatchOutcome{IsReleased: err == nil}
	switch {
	case len(d.Messages) > 0:
		o.Failure = failureOf(d.Tries, durablekeys.Outcome{Err: errNotAllowed(d.group, d.ToGroup), Due: d.Messages[0].Due})
	case err != nil:
		o.Failure = failureOf(d.Tries, durablekeys.Outcome{Err: err, Due: d.since})
	}
	return o
}

func errNotAllowed(from, to string) error {
	return fsm.Errorf(durablekeys.NotAllowed, "", "", "group %s does not exist, or does not accept messages from group %s", to, from)
}

// guard makes a step for another group's delivery check both groups under the shard's lock. The store compares the receiver's ID.
func (t *turn) guard(step *Step) {
	run, from := step.Run, t.foreign.origin
	step.Run = func(shard entries.Shard, now time.Time) (entries.Result, error) {
		st := t.cfg.Cluster.State()
		sender, exists := st.DurableData(from.group)
		if !exists || sender.ID != from.keyspace || linkedData(st, from.group, t.group) == nil { // either node may be behind
			return entries.Result{}, fsm.Errorf(durablekeys.NotLeader, "", "", "the data of one of the two groups has been replaced")
		}

		t.Refusal = t.foreign.refusal(st)
		return run(shard, now)
	}
}

// refusal returns why the receiver does not get another group's messages now, or nil. The proxy checks the version too, but
// it would first wake a group without instances.
func (d *delivery) refusal(st *fsm.State) error {
	switch {
	case d.origin == nil:
	case !st.MaySend(d.origin.group, d.group):
		return errNotAllowed(d.origin.group, d.group)
	case !scheduler.IsDeliverable(st, d.group):
		return fsm.Errorf(durablekeys.Paused, "", "", "the group is paused")
	case !Handles(st, d.group, d.To, fsm.HandlesGroups):
		return fsm.Errorf(durablekeys.Unhandled, "", "", "group %s has a version without --handles %s", d.group, fsm.HandlesGroups)
	}
	return nil
}

// fieldsOf returns the members that describe one of a delivery's messages to the program.
func (d *delivery) fieldsOf(m entries.Message) []byte {
	fields := turnjson.MessageFields(d.From, m.JSON)
	if d.origin == nil {
		return fields
	}
	return turnjson.AppendFromGroup(fields, d.origin.group)
}

// redact returns the error of a message's turn, or nil, as its sender may store it.
func (d *delivery) redact(err error) error {
	if err == nil || d.origin == nil {
		return err
	}
	return redacted(err, d.group)
}

// redacted leaves only the kind of an error that may quote a group's reply or data. Another group would store its text,
// and that group's readers have no right to those.
func redacted(err error, group string) error {
	kind := fsm.KindOf(err)
	switch kind {
	case durablekeys.NotAllowed, durablekeys.Unhandled, durablekeys.OwnerLost:
		return err
	}
	return fsm.Errorf(kind, "", "", "the turn in group %s has failed with %s; `paceline durable turns %[1]s` has the reason", group, kind)
}
