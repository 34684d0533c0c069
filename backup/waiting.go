package backup

import (
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// reportWaitAfter is how long a shard may be silent before the progress names it.
const reportWaitAfter = 5 * time.Second

// reportIfLate reports a wait unless stop is called soon: the store waits a minute for an unavailable shard.
func (v *saver) reportIfLate(what string) (stop func()) {
	reported := make(chan struct{})
	timer := time.AfterFunc(reportWaitAfter, func() {
		defer close(reported)
		v.progress.report("waiting up to a minute for", client.BackupPart{Name: what})
	})

	return sync.OnceFunc(func() {
		if !timer.Stop() {
			<-reported // so that two reports never overlap
		}
	})
}
