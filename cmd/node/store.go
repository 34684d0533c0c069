package node

import (
	"context"
	"errors"
	"iter"
	"path/filepath"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keymetrics"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// newStore makes what keeps this node's part of the keyspaces' data.
func (n *Node) newStore() error {
	directory := n.env.StoreDirectory
	var saveCopy func(aside.Origin, iter.Seq[*store.Entry]) error
	open := n.env.OpenStore
	if open == nil {
		if n.env.Storage != nil {
			return nil // there is no directory
		}
		directory = n.storeDir()
		open = func() (store.Log, error) { return wal.PrepareRecords(directory.Path()) }
	}

	if n.savesCopies() {
		saveCopy = n.setAside.Save
	}

	var seen store.Cluster = storeCluster{n.cluster}
	if n.env.WrapStore != nil {
		seen = n.env.WrapStore(seen)
	}

	n.commands = resp.NewCommands()
	limit, maxInherited := n.storeLimits()
	n.store = store.New(store.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: seen, Commands: n.commands, Logger: n.log, Open: open,
		MemoryLimit: limit, MaxInheritedLimit: maxInherited,
		Directory: directory, SaveCopy: saveCopy, SetAsidePaths: n.setAsidePaths, LostLogs: n.lostIndexes, OnErasure: n.turnHistory.Clear,
	})
	n.turnClient = turns.NewClient(n.cluster, n.store.Turns())
	n.keyListeners = listeners.NewClient(n.cluster, n.turnClient)
	n.jobs = job.New(job.Config{Node: n.cfg.Name, Cluster: storeCluster{n.cluster}, Store: n.store})
	n.keyMetrics = keymetrics.New(n.cluster, n.erasureBacklog)
	return errors.Join(n.reg.Register(storeCollector{n.store}), n.reg.Register(n.keyMetrics), n.reg.Register(listenerCollector{n.keyListeners}))
}

// lostIndexes implements [store.Config.LostLogs].
func (n *Node) lostIndexes() map[string]uint64 {
	if n.env.Omit.Has(safeguard.SaveLostKeys) {
		return nil
	}

	from := map[string]uint64{}
	for _, r := range n.lostLogs.List() {
		from[r.ID] = r.From
	}
	return from
}

// storeDir is the directory of the store's log.
func (n *Node) storeDir() wal.Directory { return wal.Directory(filepath.Join(n.cfg.DataDir, "store")) }

// storeCluster tells a store which of its calls may have arrived.
type storeCluster struct{ *cluster.Cluster }

// Call implements [store.Cluster].
func (c storeCluster) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return outcome(c.Cluster.Call(ctx, node, method, req))
}

// CallData implements [store.Cluster].
func (c storeCluster) CallData(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return outcome(c.Cluster.CallData(ctx, node, method, req))
}

func outcome(answer []byte, err error) ([]byte, error) {
	switch {
	case errors.Is(err, cluster.ErrNotSent):
		return nil, store.ErrNotSent
	case errors.Is(err, cluster.ErrNoAnswer):
		return nil, store.ErrNoAnswer
	}
	return answer, err
}

// Jobs computes over the data of keyspaces; nil for a node without a store.
func (n *Node) Jobs() httpapi.Jobs {
	if n.store == nil {
		return nil
	}
	return n.jobs
}

// Keys reads and writes the keys of keyspaces; nil for a node without a store.
func (n *Node) Keys() httpapi.Keys {
	if n.store == nil {
		return nil
	}
	return n.store
}

// KeyStorage reads and writes durable keys for their owners; nil for a node without a store.
func (n *Node) KeyStorage() durablekeys.Storage {
	if n.store == nil {
		return nil
	}
	return n.store.DurableKeys()
}

// DurableCounter counts durable keys; nil for a node without a store.
func (n *Node) DurableCounter() durablekeys.Counter {
	if n.store == nil {
		return nil
	}
	return n.store
}

// DurableKeys reads durable keys for operators; nil for a node without a store.
func (n *Node) DurableKeys() durablekeys.Inspector {
	if n.store == nil {
		return nil
	}
	return n.store.DurableKeys()
}

// IsCopyingShards reports whether the node is sending copies of shards to others.
func (n *Node) IsCopyingShards() bool { return n.store != nil && n.store.IsCopying() }

// StoredBytes returns what the entries of the node's store take in memory, and in its log.
func (n *Node) StoredBytes() (inMemory, onDisk int64) {
	if n.store == nil {
		return 0, 0
	}

	own, _ := n.store.LocalUsage()
	return own.Bytes, own.DiskBytes
}
