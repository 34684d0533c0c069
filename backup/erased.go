package backup

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// A restore leaves out the durable keys that the cluster has erased since the backup (ADR 143).

// heldPerPage is the size of a page of the entries that a filter returns at the end of a shard.
const heldPerPage = 128

// erasureFilter returns the filter for a saved keyspace, or nil if it needs none. The keyspace must be staged, because
// only from then on does the cluster refuse further erasures in it.
func (r *restorer) erasureFilter(name string) (*entries.ErasureFilter, error) {
	saved, _ := r.backup.Keyspace(name) // it was verified
	st, at, index := r.cfg.Cluster.State(), r.backup.State.Time(), r.backup.State.Index()
	exist, areRemembered := st.ErasuresAfter(at, index)
	switch {
	case !exist || !saved.IsDurableData() || r.options.IncludeErased:
		return nil, nil
	case !areRemembered:
		return nil, durablekeys.ErrForgottenErasures(r.backup.Summary.ID, saved.Durable)
	}

	return &entries.ErasureFilter{IsErased: func(group, key string) bool {
		if group == "" {
			group = saved.Durable
		}
		return st.IsErasedAfter(group, key, at, index)
	}}, nil
}

// noteErased reports what a filter has found, without naming a key. f may be nil.
func (r *restorer) noteErased(keyspace string, f *entries.ErasureFilter) {
	if f == nil {
		return
	}

	if f.Keys > 0 {
		r.note(r.verb("to restore them too, restore with --again --include-erased", "to restore them too, add --include-erased"),
			"keyspace %s: the restore %s out %s erased after the backup; what they held at the time of the backup is gone, even if they passed it to other keys later",
			keyspace, r.verb("left", "would leave"), format.Count(f.Keys, "key"))
	}
	if f.Messages > 0 {
		r.note("", "keyspace %s: the restore %s %s that erased keys had sent to other keys, because they may be transfers",
			keyspace, r.verb("kept", "would keep"), format.Count(f.Messages, "message"))
	}
	if f.Awaited > 0 {
		r.note("once they are delivered, erase those keys again",
			"keyspace %s: waiting messages to erased keys %s create those keys again", keyspace, r.verb("will", "would"))
	}
}

// pageReader returns the pages of a keyspace, shard by shard, and then [io.EOF].
type pageReader interface {
	ReadPage() (*archive.Page, error)
}

// discardPages reads the pages of a dry run, so that their filter counts them.
func discardPages(ctx context.Context, _ *fsm.Keyspace, pages pageReader) error {
	for ctx.Err() == nil {
		_, err := pages.ReadPage()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// withoutErased passes pages through a filter, unless that is nil.
func withoutErased(pages pageReader, f *entries.ErasureFilter) pageReader {
	if f == nil {
		return pages
	}
	return &filteredPages{source: pages, filter: f}
}

// filteredPages is a [pageReader] whose pages may be empty.
type filteredPages struct {
	source pageReader
	filter *entries.ErasureFilter

	// shard and revision are those of the last entry that was read.
	shard    int
	revision uint64
	ready    []*archive.Page
	hasEnded bool
}

// ReadPage implements [pageReader].
func (p *filteredPages) ReadPage() (*archive.Page, error) {
	if len(p.ready) == 0 && !p.hasEnded {
		if err := p.readAhead(); err != nil {
			return nil, err
		}
	}
	if len(p.ready) == 0 {
		return nil, io.EOF
	}

	page := p.ready[0]
	p.ready = p.ready[1:]
	return page, nil
}

func (p *filteredPages) readAhead() error {
	page, err := p.source.ReadPage()
	if errors.Is(err, io.EOF) {
		p.hasEnded = true
		p.endShard()
		return nil
	}
	if err != nil {
		return err
	}
	if page.Shard != p.shard {
		p.endShard()
		p.shard = page.Shard
	}

	kept := &archive.Page{Shard: page.Shard}
	for _, e := range page.Entries {
		p.revision = e.Revision
		if passed, isKept := p.filter.Pass(entries.SavedEntry{Name: e.Key, Value: e.Value, Expires: e.Expires}); isKept {
			e.Value = passed.Value
			kept.Entries = append(kept.Entries, e)
		}
	}
	p.ready = append(p.ready, kept)
	return nil
}

// endShard queues the entries that the filter has held back. They share a revision, and get their numbers from [renumber].
func (p *filteredPages) endShard() {
	for held := range slices.Chunk(p.filter.Flush(), heldPerPage) {
		page := &archive.Page{Shard: p.shard}
		for _, e := range held {
			page.Entries = append(page.Entries, archive.Entry{Key: e.Name, Value: e.Value, Revision: p.revision})
		}
		p.ready = append(p.ready, page)
	}
}
