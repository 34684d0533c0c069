package backup_test

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const branchData = "branch-data"

func (b *bank) groupOf(account string) string {
	if n, _ := strconv.Atoi(account); n%2 == 1 && b.hasBranch.Load() {
		return "branch"
	}
	return "bank"
}

// putGroups writes the bank and its branch, which accept messages from some senders.
func (b *bank) putGroups(senders ...string) {
	for _, name := range []string{"bank", "branch"} {
		route := &fsm.ShardRoute{Key: "path:1", Durable: true, Senders: &senders}
		b.Must(fsm.ApplyDescriptions{
			Templates: []fsm.PutTemplate{{Template: fsm.Template{Name: "linked", Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: []string{fsm.HandlesGroups}}}},
			Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: name, Template: "linked", MaxSize: 1, Service: &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: route}}}},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: name, Shards: 4}}, {Keyspace: fsm.Keyspace{Name: name + "-data", Shards: 8}}},
		})
	}
}

func withBranch(t *testing.T, senders []string, test func(*bank)) {
	inBank(t, fsm.Keyspace{Shards: 8}, func(b *bank) {
		b.putGroups(senders...)
		b.hasBranch.Store(true)
		b.pass(5 * time.Second)
		test(b)
	})
}

func (b *bank) restore(file *bytes.Buffer, isForced bool, keyspaces ...string) error {
	options := client.RestoreOptions{RecoveryKey: b.key.RecoveryText(), Force: isForced, Again: true}
	for _, name := range keyspaces {
		options.Only = append(options.Only, "keyspace/"+name)
	}
	_, err := b.backups(b.Nodes()["n1"].Store).Restore(b.t.Context(), bytes.NewReader(file.Bytes()), options, nil)
	return err
}

// nth returns a hook that acts before the nth such call, counted from 1.
func nth(n int64, method string, act func()) hook {
	var calls atomic.Int64
	return func(m, _ string) {
		if m == method && calls.Add(1) == n {
			act()
		}
	}
}

func TestBackupHasEachMessageBetweenGroupsOnce(t *testing.T) {
	both := []string{"bank", "branch"}
	tests := map[string]struct {
		senders []string
		disturb func(b *bank) hook
	}{
		"each page takes a while": {both, func(b *bank) hook {
			return func(method, _ string) {
				if method == pageCall {
					b.pass(100 * time.Millisecond)
				}
			}
		}},
		"a node dies after the first keyspace": {both, func(b *bank) hook { return nth(9, pageCall, func() { b.kill("n2") }) }},
		"the last keyspace is resharded before the cut": {both, func(b *bank) hook {
			return once(confirmCall, "n3", func() { b.Reshard(branchData, fsm.Layout{Shards: 5}) })
		}},
		"the link appears after the first cut": {nil, func(b *bank) hook {
			return nth(1, pageCall, func() {
				b.putGroups(both...)
				b.pass(10 * time.Second)
			})
		}},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			withBranch(t, test.senders, func(b *bank) {
				stop := b.keepPaying()
				b.pass(time.Second)
				file, err := b.save(test.disturb(b))
				b.pass(time.Second)
				stop()
				if err == nil {
					err = b.restore(file, false, bankData, branchData)
				}
				if err != nil {
					b.t.Fatal(err)
				}

				b.pass(70 * time.Second)
				b.checkBooks()
			})
		})
	}
}

func TestRestoringOneOfTwoLinkedGroupsNeedsForce(t *testing.T) {
	withBranch(t, []string{"bank"}, func(b *bank) {
		b.putGroups() // the link outlasts the permission
		file, err := b.save()
		if err != nil {
			b.t.Fatal(err)
		}

		for _, name := range []string{bankData, branchData} {
			if err := b.restore(file, false, name); err == nil || !strings.Contains(err.Error(), "which would not be restored") {
				b.t.Errorf("the restore of %s: %v", name, err)
			}
			if err := b.restore(file, true, name); err != nil {
				b.t.Error(err)
			}
		}
	})
}

func TestLinkedGroupsAreSavedAloneIfTheyCannotBeCutTogether(t *testing.T) {
	withBranch(t, []string{"bank"}, func(b *bank) {
		var freezes atomic.Int64
		file, err := b.save(func(method, node string) {
			isJoint := method == freezeCall && node == "n3" && freezes.Add(1) <= 14
			if isJoint {
				b.pass(10 * time.Second) // the other holds lapse
			}
		})
		if err == nil || !strings.Contains(err.Error(), "it lacks one snapshot of bank-data, branch-data") {
			b.t.Fatalf("the backup: %v", err)
		}

		if err := b.restore(file, false, bankData, branchData); err == nil || !strings.Contains(err.Error(), "was not saved at the same moment") {
			b.t.Errorf("the restore: %v", err)
		}
		if err := b.restore(file, true, bankData, branchData); err != nil {
			b.t.Error(err)
		}
	})
}

func TestMoreGroupsAreCutTogetherThanBackupsMayRun(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 1}, func(b *bank) {
		for n, sender := 0, "bank"; n < 17; n++ {
			name, route := "g"+strconv.Itoa(n), &fsm.ShardRoute{Key: "path:1", Durable: true, Senders: &[]string{sender}}
			b.Must(fsm.ApplyDescriptions{
				Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: route}}}},
				Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: name, Shards: 1}}, {Keyspace: fsm.Keyspace{Name: name + "-data", Shards: 3}}},
			})
			sender = name
		}
		b.pass(5 * time.Second)

		if _, err := b.save(); err != nil {
			b.t.Error(err)
		}
	})
}
