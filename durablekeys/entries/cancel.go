package entries

import "time"

// IsWanted reports whether a run could still end a task. It cannot once the task has been cancelled or discarded, or another
// run has ended it.
func IsWanted(shard Shard, owner, id string, now time.Time) (bool, error) {
	t, err := openTask(shard, owner, id, now)
	return t != nil && !t.IsEnded, err
}
