package store

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// hook is how the store's core reaches durable keys, as it reaches Redis's commands through [Commands]. The core knows
// neither their requests nor the layout of their entries. [durableHook] implements it.
type hook interface {
	// decode reads a request that another node has sent.
	decode(raw []byte) (hookedRequest, error)
	// begin is [engine.begin] for such a request.
	begin(ctx context.Context, e *engine, s *shard, b *begun)
	// apply runs it in a transaction, and must not wait for anything. The caller has the shard's lock.
	apply(e *engine, s *shard, b *begun, onlyReads bool)

	// see is called whenever the store may have begun to lead a shard. The caller has the shard's lock.
	see(s *shard)
	// forget is called for shards that the store no longer has.
	forget(isGone func(replica.ID) bool)
	// wake is called after each change of the keyspaces, their replicas or the stores.
	wake()

	// staysOnDisk reports whether an entry's value is to be in the log alone.
	staysOnDisk(name string, length int) bool
	// needsInMemory reports whether durable keys read an entry in a way that cannot load it.
	needsInMemory(name string) bool
	// keyOf returns the durable key whose value may stay on the disk under a name, or else that name.
	keyOf(name string) string
	// currentNames hides the values that repairs have replaced. get returns an entry of the frozen shard, or "".
	currentNames(get func(name string) string) currentNames
	// searchOrphans begins a search in a shard of durable keys that may have lost writes.
	searchOrphans() orphanSearch
	// memoryHint returns a clause for the end of a hint, which leads to what fills a keyspace; "" for ordinary keyspaces.
	memoryHint(k *fsm.Keyspace) string
}

// hookedRequest is a request that the [hook] carries out.
type hookedRequest interface {
	// Reads reports whether it changes nothing, so that it can be sent again.
	Reads() bool
	// Append encodes it for another node.
	Append(b []byte) []byte
}

// currentNames gives the entries of a frozen shard the names that jobs see.
type currentNames interface {
	// Prefixes returns the prefixes of the stored entries that may be shown with a prefix.
	Prefixes(prefix string) []string
	// NameOf returns the name under which an entry is shown, or "" if it is hidden.
	NameOf(entry string) string
}

// orphanSearch finds the entries of a shard that nothing could delete any more.
type orphanSearch interface {
	// Add notes an entry that is not deleted.
	Add(name, value string)
	// Names returns those of the orphans among them.
	Names() map[string]bool
}
