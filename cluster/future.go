package cluster

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// awaitFuture returns the error of a future, or [raft.ErrRaftShutdown] once down is closed.
//
// hashicorp/raft never answers for an entry that is committed but not yet applied when it shuts
// down. Its futures have the field ShutdownCh for that case, but it leaves the field empty for
// entries, and their type is private.
func awaitFuture(f raft.Future, down chan struct{}) error {
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(down))
	}
	return f.Error()
}
