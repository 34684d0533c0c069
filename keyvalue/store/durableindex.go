package store

import (
	"context"
	"errors"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// An index has its entries in the shards of their keys (ADR 155). So a read asks each node that leads any of the group's shards,
// once, and merges the replies. durableindexserve.go is the side of those nodes.

// ReadIndex implements [durablekeys.IndexReader].
func (d durableKeys) ReadIndex(ctx context.Context, group string, q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	read, err := entries.PlanIndexRead(q)
	if err != nil {
		return durablekeys.IndexPage{}, err
	}
	parts, err := d.survey(ctx, group, read)
	if err != nil {
		return durablekeys.IndexPage{}, err
	}

	if !q.IsCount {
		found, hasMore := merge(parts, read.Limit, read.Span.Compare)
		return entries.IndexPageOf(q.Index, found, hasMore)
	}

	var tally entries.Tally
	for _, part := range parts {
		if err := tally.Merge(part.raw); err != nil {
			return durablekeys.IndexPage{}, err
		}
	}
	return tally.Page(q)
}

// NextIndex implements [durablekeys.Inspector].
func (d durableKeys) NextIndex(ctx context.Context, group, after string) (index string, err error) {
	read := entries.PlanNextIndex(after)
	parts, err := d.survey(ctx, group, read)
	if err != nil {
		return "", err
	}

	found, _ := merge(parts, read.Limit, read.Span.Compare)
	if len(found) == 0 {
		return "", nil
	}
	first, err := entries.ParseIndexEntry(found[0].Key, "")
	return first.Index, err
}

// survey returns the replies of all leaders to a read. An error of the kind Unavailable says that a shard could not be read.
func (d durableKeys) survey(ctx context.Context, group string, read *entries.IndexRead) ([]reply, error) {
	ctx, cancel := context.WithTimeout(ctx, durablekeys.IndexTimeout)
	defer cancel()

	data, err := d.data(ctx, group, fsm.NotFound)
	if err != nil {
		return nil, err
	}

	parts, err := d.store.askLeaders(ctx, data.Name, request{op: opSurvey, hooked: &entries.Request{Op: entries.ReadIndex, Index: read}})
	if cause, is := errors.AsType[*fsm.Error](err); is && cause.Kind != fsm.Conflict { // a conflict is a body that has no sum
		return nil, fsm.Errorf(fsm.Unavailable, "", "", "the index cannot be read in full: %v", cause).WithHint("see `paceline keyspace status %s`", data.Name)
	}
	return parts, err
}
