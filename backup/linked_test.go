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
	"github.com/pacelinehq/paceline/internal/testing/tier"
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

// putReceiver writes a further group, which lists some senders.
func (b *bank) putReceiver(name string, data fsm.Keyspace, senders ...string) {
	data.Name = fsm.DurableDataName(name)
	route := &fsm.ShardRoute{Key: "path:1", Durable: true, Senders: &senders}
	b.Must(fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: route}}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: name, Shards: 1}}, {Keyspace: data}},
	})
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
	tier.Require(t, tier.CI)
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

func TestRestoringADeletedSenderAloneNeedsForce(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 1}, func(b *bank) {
		b.putReceiver("mail", fsm.Keyspace{Shards: 1}, "bank")
		b.pass(5 * time.Second)
		file, err := b.save()
		if err != nil {
			b.t.Fatal(err)
		}

		b.putReceiver("mail", fsm.Keyspace{Shards: 1})
		b.Must(fsm.DeleteGroup{Group: "bank"})
		b.Must(fsm.DeleteKeyspace{Keyspace: bankData, Force: true}) // now only the file has the link
		if err := b.restore(file, false, bankData); err == nil || !strings.Contains(err.Error(), "which would not be restored") {
			b.t.Errorf("the restore: %v", err)
		}
	})
}

func TestAGroupThatCannotBeSavedDoesNotSeparateItsSenders(t *testing.T) {
	tier.Require(t, tier.CI)
	withBranch(t, []string{"bank", "branch"}, func(b *bank) {
		b.putReceiver("audit", fsm.Keyspace{Shards: 3, Replicas: 1}, "bank")
		b.pass(5 * time.Second)
		disk := b.kill("n2")
		b.pass(30 * time.Second)

		var stop func()
		file, err := b.save(nth(1, pageCall, func() { stop = b.keepPaying() }))
		if stop != nil {
			stop()
		}
		if err == nil || !strings.Contains(err.Error(), "it lacks keyspace/audit-data") {
			b.t.Fatalf("the backup: %v", err)
		}

		b.Start("n2", disk)
		b.runTurns("n2")
		b.pass(10 * time.Second)
		if err := b.restore(file, true, bankData, branchData); err != nil {
			b.t.Fatal(err)
		}
		b.pass(70 * time.Second)
		b.checkBooks()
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
			name := "g" + strconv.Itoa(n)
			b.putReceiver(name, fsm.Keyspace{Shards: 3}, sender)
			sender = name
		}
		b.pass(5 * time.Second)

		if _, err := b.save(); err != nil {
			b.t.Error(err)
		}
	})
}
