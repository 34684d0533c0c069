package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/storemetrics"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// newStore makes what keeps this node's part of the keyspaces' data, if it has a place for that.
func (n *Node) newStore() error {
	n.pastTurns = turnhistory.New(n.cluster)
	if !n.env.isOnMachine() && n.env.OpenStore == nil {
		return nil
	}

	logDir := wal.Directory(filepath.Join(n.cfg.DataDir, "store"))
	// copies has the replicas that may have had writes which the cluster lacks.
	copies := setaside.Open(cmp.Or(n.env.SetAsideDir, filepath.Join(n.cfg.DataDir, "store.set-aside")))
	hasOwnLog := n.env.OpenStore == nil
	savesCopies := hasOwnLog || n.env.SetAsideDir != ""

	n.commands = resp.NewCommands()
	cfg := store.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: storeCluster{n.cluster}, Commands: n.commands, Logger: n.log,
		Open: n.env.OpenStore, Directory: n.env.StoreDirectory, MemoryLimit: n.cfg.StoreMemoryMiB << 20,
		OnErasure:     n.pastTurns.Erase,
		SetAsidePaths: func() []string { return setAsidePaths(logDir, copies) },
		LostLogs:      func() map[string]uint64 { return firstLostIndexes(n.lostLogs) },
	}
	if hasOwnLog {
		cfg.Directory = logDir
		cfg.Open = func() (store.Log, error) { return wal.PrepareRecords(logDir.Path()) }
	}
	if savesCopies {
		cfg.SaveCopy = copies.Save
	}
	if n.env.isOnMachine() {
		cfg.MemoryLimit, cfg.MaxInheritedLimit = storeLimits(cfg.MemoryLimit, n.log)
	}
	if n.env.WrapStore != nil {
		cfg.Cluster = n.env.WrapStore(cfg.Cluster)
	}
	if n.env.Omit.Has(safeguard.SaveLostKeys) {
		cfg.LostLogs = func() map[string]uint64 { return nil }
	}
	s := store.New(cfg)
	n.store = s

	run := []func(context.Context){s.Run}
	if savesCopies {
		judge := &setaside.Judge{Node: n.cfg.Name, Dir: copies, Store: s, Cluster: n.cluster, Log: n.log}
		run = append(run, judge.Run)
	}
	jobs := job.New(job.Config{Node: n.cfg.Name, Cluster: storeCluster{n.cluster}, Store: s})
	saved := setaside.Serve(n.cluster, copies, s)

	n.components.add(component{
		name:    "store",
		on:      hooks{openStore: n.loops.start(run...), handOverShards: withTimeout(handOverTimeout, s.HandOver)},
		metrics: []prometheus.Collector{storemetrics.Collector{Store: s}},
		checks:  storeChecks(s, logDir, copies, hasOwnLog),
		report: func(r *diagnosis.Report) {
			nodereport.Store(r, s)
			r.LostKeys = copies.Losses()
		},
		api: func(c *httpapi.Config) { c.Keys, c.Jobs, c.SetAside = s, jobs, saved },
	})
	return nil
}

// setAsidePaths implements [store.Config.SetAsidePaths].
func setAsidePaths(logDir wal.Directory, copies *setaside.Dir) []string {
	paths := logDir.SetAsideCopies()
	if copies.HasFiles() {
		paths = append(paths, copies.Path())
	}
	return paths
}

// storeChecks returns the checks of a store. Its disk is checked only if its log is in logDir.
func storeChecks(s *store.Store, logDir wal.Directory, copies *setaside.Dir, hasOwnLog bool) []conditions.Check {
	checks := []conditions.Check{
		conditions.Store(logDir.Path(), s.Failure), conditions.Appends("the store", s.AppendTime), conditions.StoreMemory(s.LocalUsage),
		conditions.Replicas(s.Faults), conditions.ReplicasSetAside(copies.Path(), copies.HasFiles),
	}
	if hasOwnLog {
		checks = append(checks, conditions.StoreFull(s.DiskIsFull), conditions.StoreSetAside(logDir.SetAsideCopies))
	}
	return checks
}

// storeLimits returns the store's memory limit on this machine, for a --store-memory or 0, and how far that may rise for data from before an upgrade.
func storeLimits(limit int64, log *slog.Logger) (_, maxInherited int64) {
	machine := memlimit.Detect()
	if limit == 0 {
		return machine.StoreLimit(), machine.MaxStoreLimit()
	}

	if limit > machine.MaxStoreLimit() {
		log.Warn("--store-memory is too high for the memory that this process may use; the node may run out of memory before writes are refused",
			"limitBytes", limit, "safeBytes", machine.MaxStoreLimit())
	}
	return limit, 0
}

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

// Keys reads and writes the keys of keyspaces; nil for a node without a store.
func (n *Node) Keys() httpapi.Keys {
	if n.store == nil {
		return nil
	}
	return n.store
}

// StoreLoad returns what the entries of the node's store take in memory and in its log, and whether it is sending copies of shards to others.
func (n *Node) StoreLoad() (inMemory, onDisk int64, isCopying bool) {
	if n.store == nil {
		return 0, 0, false
	}

	own, _ := n.store.LocalUsage()
	return own.Bytes, own.DiskBytes, n.store.IsCopying()
}
