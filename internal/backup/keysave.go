package backup

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/archive"
	"github.com/pacelinehq/paceline/internal/durablekeys/turns"
	"github.com/pacelinehq/paceline/sharding/store"
)

// maxLostCuts is how often a keyspace begins again because a node has lost its frozen shards.
const maxLostCuts = 4

// shardReader passes the pages of a shard to take.
type shardReader func(ctx context.Context, shard int, take func([]*store.Entry) error) error

// saveKeyspace saves a keyspace. It begins again when the layout changes or a cut is lost, so that the file has all of one.
func (v *saver) saveKeyspace(ctx context.Context, k *fsm.Keyspace) error {
	for lostCuts := 0; ; {
		omitted := len(v.Summary.LeftOut)
		var failure error
		err := v.saveOrNote(ctx, archive.Keyspace+k.Name, func(ctx context.Context, w *partWriter) error {
			failure = v.copyKeyspace(ctx, w, k)
			return failure
		})
		if err != nil || failure == nil {
			return err
		}

		now, exists := v.cfg.Cluster.State().Keyspaces.Get(k.Name)
		switch {
		case exists && now.IsLaterLayoutOf(k):
			k = now
		case fsm.KindOf(failure) == turns.CutLost && lostCuts < maxLostCuts:
			lostCuts++
		default:
			return nil
		}

		v.Summary.LeftOut = v.Summary.LeftOut[:omitted]
		if err := v.file.WriteLayout(k); err != nil {
			return err
		}
	}
}

// copyKeyspace reads each shard when it reaches it. Those of durable keys come from one cut, because of their messages.
func (v *saver) copyKeyspace(ctx context.Context, w *partWriter, k *fsm.Keyspace) error {
	if err := k.Validate(); err != nil { // as a restore does
		return err
	}
	if !k.IsDurableData() || v.cfg.Cluster.State().Level() < fsm.LevelTurns {
		return v.copyShards(ctx, w, k, func(ctx context.Context, shard int, take func([]*store.Entry) error) error {
			return v.cfg.Store.ReadShard(ctx, k, shard, "", take)
		})
	}

	stopWaiting := v.reportIfLate("the shards of keyspace/" + k.Name)
	cut, err := v.cfg.Store.Turns().Cut(ctx, k)
	stopWaiting()
	if err != nil {
		return err
	}

	defer cut.Close()
	return v.copyShards(ctx, w, k, cut.ReadShard)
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
