package backup_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

func (b *bank) repair(action durablekeys.Action, key string) durablekeys.Repaired {
	n := b.Nodes()["n1"]
	data, _ := b.State().DurableData("bank")
	repairer := repair.Repairer{Cluster: n, Store: n.Store.Repairs(), Releaser: turns.Releaser{Caller: n.Store.Turns()}}

	result := repairer.Repair(b.t.Context(), data, []durablekeys.Repair{{Key: key, Action: action, ID: fmt.Sprint(action, time.Now().UnixNano())}})[0]
	if result.Err != nil {
		b.t.Errorf("%s of %s: %v", action, key, result.Err)
	}
	return result
}

func (b *bank) pay(from, to string) {
	n := b.Nodes()["n1"]
	if _, err := turns.NewClient(n, n.Store.Turns()).TakeTurn(b.t.Context(), "bank", from, []byte("POST / HTTP/1.1\r\n"), []byte(to), nil); err != nil {
		b.t.Fatal(err)
	}
}

func TestARestoreBringsBackThePausesOfItsTime(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.repair(durablekeys.Pause, "2")
		b.pay("1", "2")
		file, err := b.save()
		if err != nil {
			b.t.Fatal(err)
		}

		b.repair(durablekeys.Resume, "2")
		b.repair(durablekeys.Pause, "3")
		b.pass(11 * time.Second)

		options := client.RestoreOptions{RecoveryKey: b.key.RecoveryText(), Only: []string{"keyspace/" + bankData}}
		if _, err := b.backups(b.Nodes()["n1"].Store).Restore(b.t.Context(), file, options, nil); err != nil {
			b.t.Fatal(err)
		}
		b.pass(time.Minute)

		paused, _, err := b.Nodes()["n1"].Store.DurableKeys().ListPaused(b.t.Context(), "bank", "", "", 10)
		if got := fmt.Sprint(paused, err, b.credits.Load()); got != "[2] <nil> 1" {
			b.t.Errorf("the paused keys, the error and the runs for messages are %s", got)
		}

		b.repair(durablekeys.Resume, "2")
		b.pass(11 * time.Second)
		b.checkBooks()
	})
}

func TestADiscardWaitsForABackupsHold(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.repair(durablekeys.Pause, "2")
		b.pay("1", "2")

		discarded := make(chan int, 1)
		late := func() { b.pass(5 * time.Second) }
		_, err := b.save(once(confirmCall, "n2", late), once(confirmCall, "n3", late), once(confirmCall, "n1", func() {
			go func() { discarded <- b.repair(durablekeys.DiscardMessages, "1").Messages }()
			b.pass(4 * time.Second)
			if len(discarded) > 0 {
				b.t.Error("the discard has ended during the hold")
			}
		}))
		if count := <-discarded; err != nil || count != 1 {
			b.t.Fatalf("%d messages were discarded: %v", count, err)
		}

		b.repair(durablekeys.Resume, "2")
		b.pass(time.Minute)
		if runs := b.credits.Load(); runs != 0 {
			b.t.Errorf("the discarded message has run %d times", runs)
		}
	})
}
