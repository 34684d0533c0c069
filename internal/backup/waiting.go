package backup

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// reportWaitAfter is how long a shard may be silent before the progress names it.
const reportWaitAfter = 5 * time.Second

// readShard reads a shard, and reports if its first page is late: the store waits a minute for an unavailable one.
func (v *saver) readShard(ctx context.Context, k *fsm.Keyspace, shard int, take func([]*store.Entry) error) error {
	reported := make(chan struct{})
	timer := time.AfterFunc(reportWaitAfter, func() {
		defer close(reported)
		v.progress.report("waiting up to a minute for", client.BackupPart{Name: fmt.Sprintf("shard %d of keyspace/%s", shard, k.Name)})
	})

	stop := sync.OnceFunc(func() {
		if !timer.Stop() {
			<-reported // so that two reports never overlap
		}
	})
	defer stop()

	return v.cfg.Store.ReadShard(ctx, k, shard, "", func(page []*store.Entry) error {
		stop()
		return take(page)
	})
}
