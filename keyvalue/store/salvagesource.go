package store

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file is the side of a salvage's sources: damaged stores, and open ones.

const (
	// callFragment returns a page of a fragment, and callMultiPage one of a multi shard. Both requests begin with the
	// [inventory.Opening] that the plan rests on.
	callFragment  = "shard-fragment"
	callMultiPage = "shard-multi-page"
)

var (
	errSourceChanged = fsm.Errorf(fsm.Unavailable, "", "", "the store has changed since the salvage was planned")
	errUnreadable    = fsm.Errorf(fsm.Unavailable, "", "", "the store's files cannot be salvaged")
)

// inventory is what a source has of a keyspace.
type inventory struct {
	// Store is its number.
	Store uint64 `json:"store"`
	// Opening changes when the source reads its files again.
	Opening        uint64           `json:"opening"`
	IsOpen         bool             `json:"open,omitempty"`
	HasLostHistory bool             `json:"lostHistory,omitempty"`
	Holes          int              `json:"holes,omitempty"`
	Extents        []replica.Extent `json:"extents,omitempty"`
}

// salvageSource is a store from which shards can be salvaged.
type salvageSource interface {
	openingID() uint64
	inventory(keyspace uint64, losses map[string]uint64) inventory
	readFragment(ctx context.Context, q replica.FragmentQuery) (replica.FragmentPage, error)
	readMulti(ctx context.Context, id replica.ID, behind string) (multi.Page, error)
}

// source returns this store as a source. While it reads its files the error is [errClosed], for which others wait.
func (s *Store) source() (salvageSource, error) {
	if e := s.engine.Load(); e != nil {
		return openSource{e}, nil
	}

	switch r := s.remains.Load(); {
	case r == nil:
		return nil, errClosed()
	case r.store == nil:
		return nil, errUnreadable
	default:
		return r, nil
	}
}

// sourceOpened is [Store.source] for a request that was planned on an inventory.
func (s *Store) sourceOpened(opening uint64, in *replica.Reader) (salvageSource, error) {
	if in.Bad {
		return nil, errors.New("cannot decode request")
	}

	source, err := s.source()
	if err == nil && source.openingID() != opening {
		return nil, errSourceChanged
	}
	return source, err
}

func (s *Store) lostLogs() map[string]uint64 {
	if s.cfg.LostLogs == nil {
		return nil
	}
	return s.cfg.LostLogs()
}

func (s *Store) serveExtents(_ context.Context, keyspace uint64) (inventory, error) {
	source, err := s.source()
	if err != nil {
		return inventory{}, err
	}
	return source.inventory(keyspace, s.lostLogs()), nil
}

func (s *Store) serveFragment(ctx context.Context, raw []byte) ([]byte, error) {
	in := &replica.Reader{B: raw}
	opening, q := in.Uint(), in.FragmentQuery()
	source, err := s.sourceOpened(opening, in)
	if err != nil {
		return nil, err
	}

	page, err := source.readFragment(ctx, q)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "cannot send its data: %v", err)
	}
	return replica.AppendFragmentPage(nil, page), nil
}

func (s *Store) serveMultiPage(ctx context.Context, raw []byte) ([]byte, error) {
	in := &replica.Reader{B: raw}
	opening, id, behind := in.Uint(), replica.IDAt(in.Uint(), in.Uint()), string(in.Bytes())
	source, err := s.sourceOpened(opening, in)
	if err != nil {
		return nil, err
	}

	page, err := source.readMulti(ctx, id, behind)
	if err != nil {
		return nil, err
	}
	return multi.AppendPage(nil, page), nil
}

// remoteSource is a source as a salvage calls it. It may be on the same node.
type remoteSource struct {
	cluster Cluster
	node    string
	inventory
}

func (s remoteSource) call(ctx context.Context, method string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, bulkAttempt)
	defer cancel()
	return s.cluster.CallFiles(ctx, s.node, method, append(binary.AppendUvarint(nil, s.Opening), request...))
}

func (s remoteSource) readFragment(ctx context.Context, q replica.FragmentQuery) (replica.FragmentPage, error) {
	raw, err := s.call(ctx, callFragment, replica.AppendFragmentQuery(nil, q))
	if err != nil {
		return replica.FragmentPage{}, err
	}

	in := replica.Reader{B: raw}
	page := in.FragmentPage()
	if in.Bad {
		return replica.FragmentPage{}, errors.New("cannot decode response")
	}
	return page, nil
}

func (s remoteSource) readMulti(ctx context.Context, id replica.ID, behind string) (multi.Page, error) {
	request := binary.AppendUvarint(binary.AppendUvarint(nil, id.Keyspace), id.Place())
	raw, err := s.call(ctx, callMultiPage, replica.AppendText(request, behind))
	if err != nil {
		return multi.Page{}, err
	}
	return multi.ReadPage(raw)
}

func (r *remains) openingID() uint64 { return r.opening }

func (r *remains) inventory(keyspace uint64, losses map[string]uint64) inventory {
	_, isAffected := r.lostFrom(losses)
	hasLostHistory := isAffected || r.spansLoss

	r.mu.Lock()
	defer r.mu.Unlock()
	return inventory{Store: r.store.Number, Opening: r.opening, HasLostHistory: hasLostHistory, Holes: r.fragments.Holes(), Extents: r.fragments.Extents(keyspace)}
}

func (r *remains) readFragment(ctx context.Context, q replica.FragmentQuery) (replica.FragmentPage, error) {
	r.mu.Lock()
	page, err := r.fragments.ReadFragment(q)
	r.mu.Unlock()
	if err != nil {
		return page, err
	}

	id := q.Extent.Shard
	return page, r.values.Load(ctx, logged.Shard{Keyspace: id.Keyspace, Place: id.Place()}, page.Items)
}

func (r *remains) readMulti(_ context.Context, id replica.ID, behind string) (multi.Page, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.multi.Page(id, behind, salvageLimits), nil
}

// multiShards returns the multi shards of a keyspace of which the log has anything.
func (r *remains) multiShards(keyspace uint64) []replica.ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.multi.Shards(keyspace)
}

// openSource is an open store as a source.
type openSource struct{ e *engine }

func (o openSource) openingID() uint64 { return o.e.self.Opened }

func (o openSource) inventory(keyspace uint64, losses map[string]uint64) inventory {
	out := inventory{Store: o.e.number, Opening: o.openingID(), IsOpen: true, HasLostHistory: o.e.lineage.isAffectedBy(losses)}

	o.e.seeing.Lock() // in the middle of a split, neither a shard nor its parts might be listed
	defer o.e.seeing.Unlock()
	o.e.each(func(s *shard) {
		if s.id.Keyspace != keyspace {
			return
		}
		if x, exists := s.Extent(); exists {
			out.Extents = append(out.Extents, x)
		}
	})
	return out
}

func (o openSource) readFragment(ctx context.Context, q replica.FragmentQuery) (replica.FragmentPage, error) {
	s := o.e.shard(q.Extent.Shard)
	if s == nil {
		return replica.FragmentPage{}, errSourceChanged
	}

	s.mu.Lock()
	page, err := s.ReadFragment(q)
	s.mu.Unlock()
	if err != nil {
		return page, err
	}
	return page, o.e.values.Load(ctx, s.loggedID(), page.Items)
}

// readMulti returns a page once its entries are on the disk, as an exchange does.
func (o openSource) readMulti(ctx context.Context, id replica.ID, behind string) (page multi.Page, err error) {
	if s := o.e.shard(id); s != nil {
		s.mu.Lock()
		if s.multi != nil {
			page = s.multi.Page(behind)
		}
		s.mu.Unlock()
	}
	return page, o.e.writer.flush(ctx)
}
