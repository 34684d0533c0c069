package store

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// maxHandOver is the longest that writes wait while the cluster records a shard's next leader.
const maxHandOver = time.Second

// handOver is a proposal that another store lead a shard. A write that begins while the proposal is
// in flight may be cut off by the change of leader, and its client would not know the outcome.
type handOver struct {
	version uint64    // of the row that the proposal changes
	began   time.Time // zero for none
}

// beginHandOver keeps writes paused if a change hands the shard over after a pause, and reports
// whether it does. The caller has the shard's lock.
func (s *shard) beginHandOver(c fsm.ReplicaChange) bool {
	if c.Lead == 0 || !s.writesPaused() {
		return false
	}

	s.progress.handOver = handOver{version: c.Version, began: time.Now()}
	return true
}

// handingOver reports whether writes wait for a hand-over. The caller has the shard's lock.
func (s *shard) handingOver() bool {
	h := s.progress.handOver
	return !h.began.IsZero() && h.version == s.Row().Version && time.Since(h.began) < maxHandOver
}

// endFailedHandOvers lets writes go on in the shards whose proposals have changed nothing. In the
// others, the wait ends when the shard sees its new row.
func (t *tender) endFailedHandOvers(proposed []*shard) {
	st := t.e.cluster.State()
	for _, s := range proposed {
		s.mu.Lock()
		row, _ := st.ReplicasAt(s.keyspace.Name, s.number)
		if row.Version == s.progress.handOver.version {
			s.progress.handOver = handOver{}
		}
		s.mu.Unlock()
	}
}
