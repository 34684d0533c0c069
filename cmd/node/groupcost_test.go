//go:build unix

package node_test

import (
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// groupsPerRound is how many groups one round of BenchmarkCreateGroup creates, and deletes again.
const groupsPerRound = 96

// BenchmarkCreateGroup creates routed groups without instances through the API, in a cluster that has many of them.
// It reports the CPU time and the allocations of all three nodes and the client for one group.
func BenchmarkCreateGroup(b *testing.B) {
	for _, writers := range []int{1, 8} {
		for _, groups := range []int{200, 2000} {
			b.Run(fmt.Sprintf("writers=%d/groups=%d", writers, groups), func(b *testing.B) { benchmarkCreateGroup(b, writers, groups) })
		}
	}
}

func benchmarkCreateGroup(b *testing.B, writers, groups int) {
	nodes := startNodes(b, true)
	propose(b, nodes, fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}})
	api, err := client.New(client.Config{Endpoints: []string{"http://" + nodes[0].API()}})
	must(b, err)

	create := func(name string) error {
		_, err := api.PutGroup(b.Context(), fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{name + ".example.com"}}})
		return err
	}
	remove := func(name string) error {
		_, err := api.DeleteGroup(b.Context(), name)
		return err
	}
	forNames(b, "old", groups-groupsPerRound, 64, create)

	var spent cost
	for b.Loop() {
		awaitGroups(b, nodes, groups-groupsPerRound)
		before := costSoFar(b)
		forNames(b, "new", groupsPerRound, writers, create)
		awaitGroups(b, nodes, groups)
		after := costSoFar(b)
		spent.cpu += after.cpu - before.cpu
		spent.bytes += after.bytes - before.bytes

		forNames(b, "new", groupsPerRound, 64, remove)
	}

	created := float64(b.N * groupsPerRound)
	b.ReportMetric(spent.cpu.Seconds()*1000/created, "CPU-ms/group")
	b.ReportMetric(float64(spent.bytes)/1000/created, "KB/group")
	b.ReportMetric(0, "ns/op")
}

// forNames calls do for a number of names with a prefix, from several goroutines.
func forNames(b *testing.B, prefix string, names, writers int, do func(name string) error) {
	var wg sync.WaitGroup
	for first := range writers {
		wg.Go(func() {
			for k := first; k < names; k += writers {
				if err := do(fmt.Sprint(prefix, k)); err != nil {
					b.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if b.Failed() {
		b.FailNow()
	}
}

// awaitGroups returns when all nodes have a number of groups, and their loops have had the time to act on them.
func awaitGroups(b *testing.B, nodes []*node.Node, groups int) {
	for _, n := range nodes {
		eventually(b, fmt.Sprint(groups, " groups"), func() bool { return n.Cluster().State().Groups.Len() == groups })
	}
	time.Sleep(200 * time.Millisecond) //archtest:ok no condition shows that all loops have acted, and their work is to be measured
}

// cost is what this process has used.
type cost struct {
	cpu   time.Duration
	bytes uint64
}

func costSoFar(b *testing.B) cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)

	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return cost{cpu: time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), bytes: memory.TotalAlloc}
}
