//go:build linux

package e2e_test

import (
	"bytes"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
)

var onDiskMiB = flag.Int("on-disk-mib", 2560, "the size of the values in TestOnDiskOutgrowsMemory, which needs about ten times that on the disk")

// dataShards is the number of shards with which a group's data begins.
const dataShards = 256

// TestOnDiskOutgrowsMemory gives nodes ten times as much data as they have memory, and takes them through all that moves data.
func TestOnDiskOutgrowsMemory(t *testing.T) {
	full(t)
	needs(t)
	const nodeMiB, newShards = 256, 100
	ledger := newValueLedger(t, *onDiskMiB)
	start := func() *valueFleet {
		f := newValueFleet(t, ledger)
		f.limitAll(nodeMiB)
		f.startAll()
		f.whole()
		f.reachesNewestLevel()
		return f
	}

	f := start()
	step := func(what string, do func()) {
		t.Helper()
		began := time.Now()
		do()
		f.checkProcesses()
		t.Logf("%s took %s; %d requests were repeated; n1 counts %.0f MiB of memory for its keys", what, time.Since(began).Round(time.Second),
			ledger.repeats.Swap(0), f.nodes[0].mebibytes("paceline_store_memory_bytes"))
	}

	step("the import", func() { f.fill() })
	stopWriters := ledger.startWriters(f.nodes)
	ledger.awaitWrites()

	step("a kill and a restart", func() {
		killed := f.nodes[1]
		killed.kill()
		killed.endInstances()
		ledger.awaitWrites()
		killed.start()
		eventually(t, bulkDeadline, killed.name+" is ready", killed.ready)
		f.awaitShards(dataShards)
	})
	step("a fourth node", func() {
		n := f.add("n4", "a")
		n.flags = []string{"--internal-addr", n.ip}
		f.limits = append(f.limits, n.limitMemory(nodeMiB))
		n.start()
		f.awaitShards(dataShards)
		ledger.awaitWrites()
	})
	step("the reshard", func() {
		f.run(fmt.Sprintf("keyspace reshard values-data --shards %d --yes --wait=%s", newShards, bulkDeadline))
		f.awaitShards(newShards)
		ledger.awaitWrites()
	})
	step("the export", f.audit)

	backup, key := f.path("backup"), f.path("recovery.key")
	oldest := loadVersions(ledger.acknowledged)
	step("the backup", func() {
		f.run("cluster recovery-key " + key)
		f.run("backup save " + backup)
	})
	newest := loadVersions(ledger.sent)
	ledger.awaitWrites()
	stopWriters()

	f.checkProcesses()
	f.shutDown()
	for _, n := range f.nodes {
		must(t, os.RemoveAll(n.dir))
	}

	f = start()
	step("the restore", func() {
		f.run("backup restore " + backup + " --recovery-key-file " + key)
		f.awaitShards(newShards)
	})
	step("the export of the restored keys", func() { must(t, checkVersions(f.export(), oldest, newest)) })
}

// TestOnDiskErasesAndRepairs stores more than --store-memory, and checks every value after a restart, an erasure, and damage to
// the files of a running node.
func TestOnDiskErasesAndRepairs(t *testing.T) {
	t.Parallel()
	inCI(t)
	const storeMiB = 8
	f := newValueFleet(t, newValueLedger(t, 2*storeMiB), "--store-memory", fmt.Sprint(storeMiB))
	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	f.fill()
	must(t, f.ledger.write(f.nodes, 0))

	f.killAll()
	f.startAll()
	f.whole()
	f.awaitShards(dataShards)
	f.audit()

	replaced, current := largeValue(0, 0)[:64], largeValue(0, 1)[:64]
	f.wantInStores([]string{replaced, current}, replaced, current)
	f.run("durable erase values")
	f.wantInStores([]string{current}, replaced, current)

	n := f.leaderOfKey(0)
	damaged := n.flipBitsInStore()
	for key := range 50 {
		must(t, takeValueTurn(t.Context(), n, http.MethodGet, key, f.ledger.acknowledged[key].Load()))
	}
	f.audit()
	n.says("the disk has not returned stored values")
	eventually(t, settleDeadline, "new files", func() error {
		if left := n.segments(); slices.ContainsFunc(left, func(file string) bool { return slices.Contains(damaged, file) }) {
			return fmt.Errorf("%s has %v, and %v are damaged", n.name, left, damaged)
		}
		return nil
	})

	// A store that closes, or finds damage when it opens, sets its directory aside.
	n.kill()
	n.start()
	f.whole()
	f.awaitShards(dataShards)
	f.audit()
	if aside, err := filepath.Glob(filepath.Join(n.dir, "store.damaged-*")); err != nil || len(aside) > 0 {
		t.Errorf("%s has given up its store: %v (%v)", n.name, aside, err)
	}
}

// wantInStores searches the files of every node's store for some texts.
func (f *valueFleet) wantInStores(want []string, texts ...string) {
	f.t.Helper()
	for _, n := range f.nodes {
		if found := storesearch.Find(f.t, filepath.Join(n.dir, "store"), texts...); !slices.Equal(found, want) {
			f.t.Fatalf("the store of %s has %q, want %q", n.name, found, want)
		}
	}
}

func (f *valueFleet) leaderOfKey(key int) *node {
	f.t.Helper()
	shard, err := f.any().LookupKey(f.t.Context(), "values-data", fmt.Sprintf("k{%d}", key))
	must(f.t, err)
	return f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == shard.Node })]
}

// flipBitsInStore damages about every fifth large value in place, and returns the files that it has changed.
func (n *node) flipBitsInStore() (damaged []string) {
	t := n.f.t
	t.Helper()
	const stride = 5 * largeValueBytes
	for _, path := range n.segments() {
		content, err := os.ReadFile(path)
		must(t, err)
		written := bytes.TrimRight(content, "\x00")
		if len(written) <= stride {
			continue
		}

		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(t, err)
		for at := stride; at < len(written); at += stride {
			_, err := file.WriteAt([]byte{written[at] ^ 1}, int64(at))
			must(t, err)
		}
		must(t, file.Close())
		damaged = append(damaged, path)
	}
	return damaged
}

// TestHeldUpgradeKeepsLargeValues has new nodes that hold the feature level write large values and rewrite their files. The
// latest release must then return every value.
func TestHeldUpgradeKeepsLargeValues(t *testing.T) {
	full(t)
	t.Parallel()
	const dataMiB = 40
	from := release.Latest()
	old := releaseBinary(t, from)
	f := newValueFleet(t, newValueLedger(t, dataMiB))
	for _, n := range f.nodes {
		n.under = []string{"env", fmt.Sprint("PACELINE_HOLD_FEATURE_LEVEL=", from.Level)}
	}
	f.startAll()
	f.whole()
	f.reachesLevel(from.Level)

	f.fill()
	stopWriters := f.ledger.startWriters(f.nodes)
	f.ledger.awaitWrites()
	f.run("durable erase values spare --allow-missing") // which must record nothing that the release cannot read

	for _, n := range f.nodes {
		n.term()
		n.binary = old
		n.start()
		f.whole()
		f.awaitShards(dataShards)
		f.ledger.awaitWrites()
	}
	stopWriters()
	f.audit()
}
