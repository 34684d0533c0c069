package backup_test

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// isReplayed sends a payment with an Idempotency-Key, and reports whether it has got the response of an earlier one.
func (b *bank) isReplayed(id string) bool {
	n := b.Nodes()["n1"]
	head := "POST / HTTP/1.1\r\nIdempotency-Key: " + id + "\r\n"
	response, err := turns.NewClient(n, n.Store.Turns()).TakeTurn(b.t.Context(), "bank", "0", []byte(head), []byte("1"), nil)
	if err != nil {
		b.t.Fatal(err)
	}
	return strings.Contains(string(response), "Idempotent-Replayed")
}

func TestTheTimeUntilARestoreDoesNotAgeReceipts(t *testing.T) {
	const pastTTL = 4 * time.Minute // with the request's patience and the margin for clocks

	inBankAt(t, fsm.NewestLevel, fsm.Keyspace{Shards: 4}, func(b *bank) {
		route := &fsm.ShardRoute{Key: "path:1", Durable: true, IdempotencyTTL: fsm.Duration(time.Second)}
		b.Must(fsm.PutGroup{Group: fsm.Group{Name: "bank", Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{"bank.test"}, RouteByShard: route}}})
		b.isReplayed("repeated")
		b.isReplayed("forgotten")
		b.pass(2 * time.Second)
		file, err := b.save()
		if err != nil {
			b.t.Fatal(err)
		}

		b.pass(pastTTL)
		options := client.RestoreOptions{RecoveryKey: b.key.RecoveryText(), Only: []string{"keyspace/" + bankData}}
		if _, err := b.backups(b.Nodes()["n1"].Store).Restore(b.t.Context(), file, options, nil); err != nil {
			b.t.Fatal(err)
		}

		b.isReplayed("new") // before the shard's first beat
		b.pass(30 * time.Second)
		if !b.isReplayed("repeated") {
			b.t.Error("the repeat has run again")
		}
		b.pass(pastTTL)
		if b.isReplayed("forgotten") {
			b.t.Error("a restored receipt does not age")
		}
	})
}

// Below feature level 17, a receipt expired by itself. No store writes that form any more.
func TestARestoreConvertsOldReceipts(t *testing.T) {
	const due = 1_800_000_000_000
	receipt := func(expires uint64) archive.Entry {
		value := replica.AppendText(binary.AppendUvarint([]byte{0}, expires), "fingerprint")
		return archive.Entry{Key: "r{a}c1", Value: string(value) + "response", Expires: int64(expires)}
	}

	for group, want := range map[string]archive.Entry{"bank": receipt(replica.KeptFrom + due), "": receipt(due)} {
		page := &archive.Page{Entries: []archive.Entry{receipt(due)}}
		backup.KeepReceipts(&fsm.Keyspace{Name: bankData, Durable: group}, page)
		if page.Entries[0] != want {
			t.Errorf("group %q: got %+v, want %+v", group, page.Entries[0], want)
		}
	}
}
