package store

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// The calls between stores that use JSON. Those that carry the data of shards have binary formats, and are declared with
// their topics. A request of type uint64 is the ID of a keyspace, unless its comment says otherwise.
var (
	// callWatch asks a shard's leader to report the next change of a key, and callChanged reports it.
	callWatch   = rpc.Call[watchRequest, watchResponse]{Name: "shard-watch"}
	callChanged = rpc.Call[watchedKey, rpc.None]{Name: "shard-changed"}

	// callHolds returns what a store has of a keyspace.
	callHolds = rpc.Call[uint64, []held]{Name: "shard-holds"}
	// callLacks returns, for each sample, whether the store lacks one of its entries.
	callLacks = rpc.Call[[]sample, []verdict]{Name: "shard-lacks", Timeout: holdsTimeout}
	// callCopies returns a store's copies of a key, by shard.
	callCopies = rpc.Call[copiesQuestion, map[int]Copy]{Name: "shard-copies"}
	// callValue returns a value that the caller's disk has not.
	callValue = rpc.Call[valueRequest, []byte]{Name: "shard-value", Timeout: holdsTimeout}
	// callReplayed returns how many records a store has read while opening.
	callReplayed = rpc.Call[rpc.None, uint64]{Name: "shard-replayed", Timeout: holdsTimeout}
	// callLoad returns the load of the shards that a store leads.
	callLoad = rpc.Call[uint64, []Load]{Name: "shard-load", Malformed: errInvalidKeyspaceID}
	// callCountDurable counts the durable keys in the shards that a store leads, by keyspace.
	callCountDurable = rpc.Call[rpc.None, map[uint64]ledCounts]{Name: "shard-count-durable", Timeout: countTimeout}
	// callBehind returns, for each node, the number of shards in which it may lack writes.
	callBehind = rpc.Call[uint64, map[string]int]{Name: "shard-behind", Malformed: errInvalidKeyspaceID}
	// callUsage gets a [detail], and returns a store's use of memory.
	callUsage = rpc.Call[rpc.Text, report]{Name: "shard-usage"}
	// callSlow gets the number of a store that is slow, and returns how long the callee's disk takes.
	callSlow = rpc.Call[uint64, *time.Duration]{Name: "shard-slow", Timeout: slowFor}
	// callReadmit gets the number of a store that must be in sync for a moment, even if it is slow.
	callReadmit = rpc.Call[uint64, rpc.None]{Name: "shard-readmit", Timeout: slowFor}

	// callExtents returns what a store, damaged or open, can give to a salvage.
	callExtents = rpc.Call[uint64, inventory]{Name: "shard-extents", Timeout: bulkAttempt}
	// callSalvage returns how the repair of a store stands. With true, it accepts the loss that it returns.
	callSalvage = rpc.Call[bool, repairReport]{Name: "shard-salvage", Timeout: callTimeout}

	// callPrepareSplit announces a split, and returns a node for which it would have to wait, or "".
	callPrepareSplit = rpc.Call[uint64, rpc.Text]{Name: "shard-prepare-split"}
	// callHold holds writes for a split, and returns the revision of the store's state as a uvarint.
	callHold = rpc.Call[uint64, []byte]{Name: "shard-hold"}
	// callReshard has a store take one step of a reshard.
	callReshard = rpc.Call[stepRequest, stepResult]{Name: "shard-reshard"}

	// The steps of a [durableCut].
	callCutFreeze  = rpc.Call[cutRequest, rpc.None]{Name: "shard-cut-freeze", Timeout: cutCallTimeout}
	callCutConfirm = rpc.Call[cutRequest, rpc.None]{Name: "shard-cut-confirm", Timeout: cutCallTimeout}
	callCutRenew   = rpc.Call[cutRequest, rpc.None]{Name: "shard-cut-renew", Timeout: cutCallTimeout}
	callCutFree    = rpc.Call[cutRequest, rpc.None]{Name: "shard-cut-free", Timeout: cutCallTimeout}
)

func errInvalidKeyspaceID(cause error) error {
	return fsm.Errorf(fsm.Invalid, "", "", "the keyspace has an invalid ID: %v", cause)
}
