package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// maxLostCuts is how often a keyspace begins again because a node has lost its frozen shards.
const maxLostCuts = 4

// lostCutPauses let a store finish the compaction that has overtaken a cut, which would overtake the next one too.
var lostCutPauses = async.Backoff{First: 2 * time.Second, Max: 15 * time.Second}

// pauseAfterLostCuts waits before another attempt. It leaves time for the other parts of a backup with a timeout.
func pauseAfterLostCuts(ctx context.Context, count int) {
	pause := lostCutPauses.Nth(count)
	if deadline, isLimited := ctx.Deadline(); isLimited {
		pause = min(pause, time.Until(deadline)/10)
	}
	async.Sleep(ctx, pause) // the next attempt reports the end of ctx
}

// shardReader passes the pages of a shard to take.
type shardReader func(ctx context.Context, shard int, take func([]*store.Entry) error) error

// saveKeyspace saves a keyspace alone. It begins again when the layout changes or a cut is lost, so that the file has all of one.
func (v *saver) saveKeyspace(ctx context.Context, k *fsm.Keyspace) error {
	for lostCuts := 0; ; {
		failure, err := v.writeKeyspace(ctx, k, func(ctx context.Context, w *partWriter) error { return v.copyKeyspace(ctx, w, k) })
		if err != nil || failure == nil {
			return err
		}

		switch now := v.newestLayout(k); {
		case now != k:
			k = now
		case fsm.KindOf(failure) == turns.CutLost && lostCuts < maxLostCuts:
			lostCuts++
			pauseAfterLostCuts(ctx, lostCuts)
		default:
			return nil
		}
	}
}

// newestLayout returns a keyspace's present row if it has a later layout, and otherwise the keyspace itself.
func (v *saver) newestLayout(k *fsm.Keyspace) *fsm.Keyspace {
	if now, exists := v.cfg.Cluster.State().Keyspaces.Get(k.Name); exists && now.IsLaterLayoutOf(k) {
		return now
	}
	return k
}

// writeKeyspace writes a section for a keyspace, in the place of any earlier one. failure is that of fill, and is noted in
// the summary. err ends the backup.
func (v *saver) writeKeyspace(ctx context.Context, k *fsm.Keyspace, fill func(context.Context, *partWriter) error) (failure, err error) {
	name := archive.Keyspace + k.Name
	_, isWritten := v.cutOf[k.Name]
	v.cutOf[k.Name] = noCut

	if first, _ := v.state.Keyspaces.Get(k.Name); !isWritten && first != k { // a layout must follow a section
		_ = v.file.Section(name, func() error { return errors.New("resharded") }) // the next write reports the file's error
		isWritten = true
	}
	if isWritten {
		v.Summary.Parts = slices.DeleteFunc(v.Summary.Parts, func(p client.BackupPart) bool { return p.Name == name })
		v.Summary.LeftOut = slices.DeleteFunc(v.Summary.LeftOut, func(o client.BackupOmission) bool { return o.Name == name })
		if err := v.file.WriteLayout(k); err != nil {
			return nil, err
		}
	}

	err = v.saveOrNote(ctx, name, func(ctx context.Context, w *partWriter) error {
		failure = fill(ctx, w)
		return failure
	})
	return failure, err
}

// copyKeyspace reads each shard when it reaches it. Those of durable keys come from one cut, because of their messages.
func (v *saver) copyKeyspace(ctx context.Context, w *partWriter, k *fsm.Keyspace) error {
	if err := k.Validate(); err != nil { // as a restore does
		return err
	}
	if !k.IsDurableData() {
		return v.copyShards(ctx, w, k, func(ctx context.Context, shard int, take func([]*store.Entry) error) error {
			return v.cfg.Store.ReadShard(ctx, k, shard, "", take)
		})
	}

	stopWaiting := v.reportIfLate("the shards of keyspace/" + k.Name)
	cuts, err := v.cfg.Store.Turns().Cut(ctx, k)
	stopWaiting()
	if err != nil {
		return err
	}

	defer cuts[0].Close()
	return v.copyShards(ctx, w, k, cuts[0].ReadShard)
}

func (v *saver) copyShards(ctx context.Context, w *partWriter, k *fsm.Keyspace, read shardReader) error {
	order := &archive.PageOrder{Keyspace: k}
	for shard := range k.Shards {
		stopWaiting := v.reportIfLate(fmt.Sprintf("shard %d of keyspace/%s", shard, k.Name))
		err := read(ctx, shard, func(page []*store.Entry) error {
			stopWaiting()
			return w.writePage(order, shard, page)
		})
		stopWaiting()
		if err != nil {
			return err
		}
	}
	return nil
}
