package backup

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// loaders is how many shards are loaded at once. Each loader holds one page.
const loaders = 16

// dropAbandoned deletes the staged keyspaces of earlier attempts, whose memory this one may need.
func (r *restorer) dropAbandoned(ctx context.Context) error {
	for _, k := range r.live.StagedKeyspaces() {
		_, err := r.propose(ctx, fsm.DeleteKeyspace{Keyspace: k.Name})
		if err != nil && fsm.KindOf(err) != fsm.NotFound {
			return err
		}
	}
	return nil
}

// checkFits refuses keys that the nodes cannot hold beside the live ones. The stores refuse them too, but only when they are full.
func (r *restorer) checkFits(ctx context.Context) error {
	var needs []store.Need
	for _, part := range r.backup.Summary.Parts {
		name, isKeyspace := strings.CutPrefix(part.Name, archive.Keyspace)
		if !isKeyspace || !r.plan.restores(part.Name) {
			continue
		}

		saved, _ := r.backup.Keyspace(name) // it was verified
		k := *saved
		k.QuotaMiB = 0 // it may have been lowered below what the keyspace had
		needs = append(needs, store.Need{Keyspace: &k, Keys: part.Keys, Bytes: part.Bytes})
	}
	if len(needs) == 0 {
		return nil
	}

	r.progress.report("checking", client.BackupPart{Name: "the nodes' memory and disks"})
	return r.cfg.Store.CheckFits(ctx, needs...)
}

func (r *restorer) loadKeyspaces(ctx context.Context) error {
	for _, name := range r.plan.named(archive.Keyspace) {
		k, err := r.stage(ctx, name)
		if err != nil {
			return err
		}
		erased, err := r.erasureFilter(name)
		if err != nil {
			return err
		}
		if r.options.DryRun && erased == nil {
			continue
		}

		if err := r.file.SkipToKeyspace(r.backup, name); err != nil {
			return err
		}
		load := r.loadKeyspace
		if r.options.DryRun {
			load = discardPages
		}
		if err := load(ctx, k, withoutErased(r.file, erased)); err != nil {
			return withSuffix(err, " (while loading keyspace "+name+")")
		}
		r.noteErased(name, erased)
	}
	return nil
}

func (r *restorer) stage(ctx context.Context, name string) (*fsm.Keyspace, error) {
	saved, _ := r.backup.Keyspace(name) // it was verified
	cmd := fsm.StageKeyspace{Keyspace: *saved, Attempt: r.attempt, MinRevision: r.plan.minRevision}
	if live, exists := r.live.Keyspaces.Get(name); exists {
		cmd.Replaces = live.ID
	}

	res, err := r.propose(ctx, cmd)
	if fsm.KindOf(err) == fsm.UnknownOutcome { // which concerns no live data
		return nil, fsm.Errorf(fsm.NoLeader, "cluster", "", "did not respond").WithHint("restore again")
	}
	if err != nil {
		return nil, err
	}

	k, is := res.Value.(*fsm.Keyspace)
	if !is {
		return nil, fsm.Errorf(fsm.Unavailable, "node", r.cfg.Node, "is behind the cluster").WithHint("restore again")
	}
	return k, nil
}

// loadKeyspace gives the pages of each shard to one loader, which keeps their order.
func (r *restorer) loadKeyspace(ctx context.Context, k *fsm.Keyspace, pages pageReader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	queues := make([]chan *archive.Page, loaders)
	for n := range queues {
		queues[n] = make(chan *archive.Page)
		wg.Go(func() {
			if err := r.loadPages(ctx, k, queues[n]); err != nil {
				cancel(err)
			}
		})
	}

	if err := r.dealPages(ctx, k, pages, queues); err != nil {
		cancel(err)
	}
	for _, q := range queues {
		close(q)
	}
	wg.Wait()
	return context.Cause(ctx)
}

func (r *restorer) dealPages(ctx context.Context, k *fsm.Keyspace, pages pageReader, queues []chan *archive.Page) error {
	done := client.BackupPart{Name: archive.Keyspace + k.Staged.Name}
	for {
		r.progress.report("restoring", done)
		page, err := pages.ReadPage()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		done.Keys += int64(len(page.Entries))
		done.Bytes += page.Bytes()
		select {
		case queues[page.Shard%len(queues)] <- page:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *restorer) loadPages(ctx context.Context, k *fsm.Keyspace, pages <-chan *archive.Page) error {
	last := map[int]replica.Number{}
	for page := range pages {
		keepReceipts(k, page)
		entries := unexpired(page, r.cfg.Cluster.Now().UnixMilli())
		if len(entries) == 0 {
			continue
		}

		if !k.Multi() {
			renumber(entries, last[page.Shard])
		}
		if err := r.cfg.Store.RestorePage(ctx, k, page.Shard, last[page.Shard], entries); err != nil {
			return err
		}
		last[page.Shard] = entries[len(entries)-1].Number
	}

	if !k.Multi() {
		return nil
	}
	for shard, number := range last {
		if err := r.cfg.Store.RestorePage(ctx, k, shard, number, nil); err != nil {
			return err
		}
	}
	return nil
}

// renumber gives entries ascending numbers above after, and keeps their revisions, which repeat in a resharded keyspace.
func renumber(entries []*store.Entry, after replica.Number) {
	for n, e := range entries {
		if e.Number <= after {
			entries[n] = e.Renumbered(after + 1)
		}
		after = entries[n].Number
	}
}

func unexpired(page *archive.Page, now int64) []*store.Entry {
	entries := make([]*store.Entry, 0, len(page.Entries))
	for _, saved := range page.Entries {
		e := &store.Entry{Key: saved.Key, Value: saved.Value, Number: replica.Number(saved.Revision), At: saved.Expires}
		if e.Live(now) {
			entries = append(entries, e)
		}
	}
	return entries
}
