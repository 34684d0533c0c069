//go:build !race

package fsm_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// The tests of this file count bytes and allocations, which do not depend on the machine. The race detector
// adds its own. They must not run in parallel with others, because the runtime counts for the whole process.

const (
	costEntries  = 250
	costPerEntry = 32
	costWrites   = costEntries * costPerEntry
)

// templateWrites returns the entries that follow a machine's state and write templates as "make bench-core" does.
func templateWrites(t *testing.T, m *fsm.Machine, value string) []fsm.LogEntry {
	labels := map[string]string{"note": strings.Repeat(value, 100)}
	log := make([]fsm.LogEntry, costEntries)
	for k := range log {
		list := make([]fsm.Command, costPerEntry)
		for j := range list {
			name := fmt.Sprintf("o%07d", k*costPerEntry+j)
			list[j] = fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: "@sample", Labels: labels}}
		}
		log[k] = entryOf(t, m.State().Index()+1+uint64(k), list...)
	}
	return log
}

// cost is what one write has allocated, and how much of that is still in use.
type cost struct{ allocations, allocatedBytes, keptBytes float64 }

func costOfWrites(t *testing.T, m *fsm.Machine, value string) cost {
	log := templateWrites(t, m, value)
	before := settledMemory()
	for k := range log {
		must(t, errors.Join(apply(t, m, log[k:k+1])[0].Errs...))
	}
	after := settledMemory()
	runtime.KeepAlive(log)
	runtime.KeepAlive(m)

	return cost{
		allocations:    float64(after.Mallocs-before.Mallocs) / costWrites,
		allocatedBytes: float64(after.TotalAlloc-before.TotalAlloc) / costWrites,
		keptBytes:      (float64(after.HeapAlloc) - float64(before.HeapAlloc)) / costWrites,
	}
}

func settledMemory() (stats runtime.MemStats) {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one collection
	runtime.ReadMemStats(&stats)
	return stats
}

// TestCostOfAWrite has limits about a tenth above what it measures.
func TestCostOfAWrite(t *testing.T) {
	m := filled(t, 1)
	must(t, applyNext(t, m, fsm.InitCluster{ID: "01TESTCLUSTER"}, fsm.RaiseLevel{To: fsm.NewestLevel}).Errs[1])

	for _, c := range []struct {
		name, value string
		limit       cost
	}{
		{"a new row", "x", cost{allocations: 20, allocatedBytes: 2350, keptBytes: 440}},
		{"a new version", "y", cost{allocations: 36, allocatedBytes: 4800, keptBytes: 30}},
	} {
		got := costOfWrites(t, m, c.value)
		t.Logf("%s: %.1f allocations of %.0f bytes, of which %.0f are kept", c.name, got.allocations, got.allocatedBytes, got.keptBytes)
		if got.allocations > c.limit.allocations || got.allocatedBytes > c.limit.allocatedBytes || got.keptBytes > c.limit.keptBytes {
			t.Errorf("%s costs more than %+v; -memprofile shows where", c.name, c.limit)
		}
	}
}

func TestReadsDoNotAllocate(t *testing.T) {
	groups := &filled(t, 3).State().Groups
	name := groups.Keys("")[0]

	rows := 0
	allocations := testing.AllocsPerRun(10, func() {
		rows = 0
		if _, exists := groups.Get(name); exists && groups.Has(name) {
			rows++
		}
		for range groups.All() {
			rows++
		}
		for range groups.From(name) {
			rows++
		}
		for range groups.Prefix("") {
			rows++
		}
		for range groups.Backward("") {
			rows++
		}
	})

	if want := 1 + 4*groups.Len(); rows != want || allocations > 0 {
		t.Errorf("read %d rows with %.0f allocations, want %d with none", rows, allocations, want)
	}
}
