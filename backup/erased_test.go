package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// wholeCluster has the record of erasures in its strong state too, which a dry run begins with.
type wholeCluster struct{ securedCluster }

func (c wholeCluster) StrongState(context.Context) (*fsm.State, error) { return c.State(), nil }

func (b *bank) mustSave(hooks ...hook) []byte {
	file, err := b.save(hooks...)
	if err != nil {
		b.t.Fatal(err)
	}
	return file.Bytes()
}

// restoreData restores the bank's keys, and returns the notes of the report as lines.
func (b *bank) restoreData(file []byte, o client.RestoreOptions, progress func(client.BackupProgress)) (notes string, err error) {
	o.RecoveryKey, o.Again, o.Only = b.key.RecoveryText(), true, append(o.Only, "keyspace/"+bankData)
	service := backup.New(backup.Config{
		Cluster: wholeCluster{securedCluster{Cluster: b.Cluster, key: b.key}}, Store: b.Nodes()["n1"].Store, Log: slog.New(slog.DiscardHandler),
		SpoolDir: b.t.TempDir(), Free: func() (int64, error) { return 1 << 40, nil },
	})

	report, err := service.Restore(b.t.Context(), bytes.NewReader(file), o, progress)
	if err != nil {
		return "", err
	}
	for _, note := range report.Notes {
		notes += note.Message + "\n"
	}
	return notes, nil
}

func (b *bank) mustRestore(file []byte, o client.RestoreOptions) (notes string) {
	notes, err := b.restoreData(file, o, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	b.pass(2 * time.Second)
	return notes
}

func (b *bank) repairer() repair.Repairer {
	n := b.Nodes()["n1"]
	return repair.Repairer{Cluster: n, Store: n.Store.Repairs(), Releaser: turns.Releaser{Caller: n.Store.Turns()}}
}

func (b *bank) change(repairer repair.Repairer, r durablekeys.Repair) error {
	data, _ := b.State().DurableData("bank")
	r.ID = fmt.Sprint(r.Action, time.Now().UnixNano())
	return repairer.Repair(b.t.Context(), data, []durablekeys.Repair{r})[0].Err
}

func (b *bank) tryErase(key string) error {
	return b.change(b.repairer(), durablekeys.Repair{Key: key, Action: durablekeys.Erase})
}

func (b *bank) set(key, json string) {
	if err := b.change(b.repairer(), durablekeys.Repair{Key: key, Action: durablekeys.Set, Values: []durablekeys.Value{{Name: "v", JSON: []byte(json)}}}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bank) wantValues(key, want string) {
	b.t.Helper()
	details, err := b.Nodes()["n1"].Store.DurableKeys().Inspect(b.t.Context(), b.groupOf(key), key, durablekeys.Query{})
	got := ""
	for _, v := range details.Values {
		got += v.Name + "=" + string(v.JSON)
	}
	if err != nil || got != want {
		b.t.Errorf("key %s has %q, want %q (%v)", key, got, want, err)
	}
}

func (b *bank) isRecorded(key string) bool {
	return b.State().IsErasedAfter("bank", key, time.Time{}, 0)
}

func TestARestoreLeavesOutKeysErasedSinceTheBackup(t *testing.T) {
	for history, want := range map[string]string{
		"save erase":              "",
		"save delete":             "v=1",
		"erase write save":        "v=2",
		"erase write save erase":  "",
		"save erase write":        "",
		"erase-while-saving":      "",
		"save erase reshard":      "",
		"save erase include save": "v=1",
		"save erase include":      "",
		"save erase-another":      "v=1",
		"save delete erase":       "",
	} {
		t.Run(history, func(t *testing.T) {
			inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
				b.set("1", "1")
				b.set("2", "7")

				var file []byte
				erase := func() { b.repair(durablekeys.Erase, "1") }
				steps := map[string]func(){
					"save":               func() { file = b.mustSave() },
					"erase":              erase,
					"erase-another":      func() { b.repair(durablekeys.Erase, "3") },
					"erase-while-saving": func() { file = b.mustSave(once(pageCall, "n1", erase)) },
					"delete":             func() { b.repair(durablekeys.Delete, "1") },
					"write":              func() { b.set("1", "2") },
					"reshard":            func() { b.Reshard(bankData, fsm.Layout{Shards: 5}) },
					"include":            func() { b.mustRestore(file, client.RestoreOptions{IncludeErased: true}) },
				}
				for step := range strings.FieldsSeq(history) {
					steps[step]()
				}

				for range 2 {
					b.mustRestore(file, client.RestoreOptions{})
					b.wantValues("1", want)
					b.wantValues("2", "v=7")
				}
			})
		})
	}
}

func TestARestoreBringsBackTheIndexEntriesOfItsKeys(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		list := func(key, at string) {
			r := durablekeys.Repair{Key: key, Action: durablekeys.Replace, Values: []durablekeys.Value{{Name: "v", JSON: []byte("1")}}}
			r.Index = []durablekeys.IndexEntry{{Index: "i", At: []byte(at), Body: []byte(strings.Repeat("1", durablekeys.MaxIndexBody))}}
			if err := b.change(b.repairer(), r); err != nil {
				b.t.Fatal(err)
			}
		}
		wantListed := func(want string) {
			stored, _, err := b.Nodes()["n1"].Store.List(b.t.Context(), bankData, entries.FirstIndexEntry, "", 10)
			got := ""
			for _, v := range stored {
				e, _ := entries.ParseIndexEntry(v.Key, string(v.Value))
				got += fmt.Sprintf("%s%s%d ", e.Key, e.At, len(e.Body))
			}
			if err != nil || got != want {
				b.t.Errorf("the index has %q, want %q (%v)", got, want, err)
			}
		}

		list("1", "[1]")
		list("2", "[2]")
		file := b.mustSave()
		b.repair(durablekeys.Erase, "1")
		list("2", "[3]")
		list("3", "[4]")
		wantListed("2[3]1024 3[4]1024 ")

		b.mustRestore(file, client.RestoreOptions{})
		wantListed("2[2]1024 ")
		list("2", "[5]")
		wantListed("2[5]1024 ")
	})
}

func TestARestoreDeliversTheTransfersOfErasedKeys(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		payers := []string{"1", "3", "4", "5", "6", "7", "8", "9"} // in all shards
		b.repair(durablekeys.Pause, "2")
		for _, key := range payers {
			b.pay(key, "2")
		}
		file := b.mustSave()

		b.repair(durablekeys.Resume, "2")
		b.pass(15 * time.Second)
		for _, key := range payers {
			b.repair(durablekeys.Erase, key)
		}

		for want, isDryRun := range map[string]bool{"would leave out 8 keys|would keep 8 messages": true, "left out 8 keys|kept 8 messages": false} {
			notes := b.mustRestore(file, client.RestoreOptions{DryRun: isDryRun})
			keys, messages, _ := strings.Cut(want, "|")
			if !strings.Contains(notes, keys) || !strings.Contains(notes, messages) || strings.Contains(notes, "create those keys") {
				b.t.Errorf("the notes are:\n%s", notes)
			}
		}
		for _, key := range payers {
			if err := b.tryErase(key); fsm.KindOf(err) != fsm.Conflict {
				b.t.Errorf("the outbox of key %s does not count its message: %v", key, err)
			}
		}

		b.repair(durablekeys.Resume, "2")
		b.pass(15 * time.Second)
		b.wantValues("2", "from"+strings.Join(payers, "=1from")+"=1")
		for _, key := range payers {
			b.wantValues(key, "")
			b.repair(durablekeys.Erase, key)
		}
	})
}

func TestARestoreWarnsOfMessagesToErasedKeys(t *testing.T) {
	for sender, options := range map[string]client.RestoreOptions{"4": {}, "1": {Only: []string{"keyspace/" + branchData}}} {
		withBranch(t, []string{"bank", "branch"}, func(b *bank) {
			options.Force = true
			b.set("2", "7")
			b.repair(durablekeys.Pause, "2")
			n := b.Nodes()["n1"]
			if _, err := turns.NewClient(n, n.Store.Turns()).TakeTurn(b.t.Context(), b.groupOf(sender), sender, []byte("POST / HTTP/1.1\r\n"), []byte("2"), nil); err != nil {
				b.t.Fatal(err)
			}
			file := b.mustSave()
			b.repair(durablekeys.Erase, "2")

			want := "keyspace " + b.groupOf(sender) + "-data: waiting messages to erased keys will create those keys again"
			if notes := b.mustRestore(file, options); !strings.Contains(notes, want) {
				b.t.Errorf("the notes are:\n%s", notes)
			}
			b.repair(durablekeys.Resume, "2")
			b.pass(15 * time.Second)
			b.wantValues("2", "from"+sender+"=1")
		})
	}
}

func TestNoKeyIsErasedWhileItIsRestored(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.set("1", "1")
		var refusals []fsm.Kind
		_, err := b.restoreData(b.mustSave(), client.RestoreOptions{}, func(client.BackupProgress) {
			if len(b.State().StagedKeyspaces()) > 0 {
				refusals = append(refusals, fsm.KindOf(b.tryErase("1")))
				b.wantValues("1", "v=1")
			}
		})
		if err != nil || !slices.Equal(slices.Compact(refusals), []fsm.Kind{fsm.Unavailable}) {
			b.t.Fatalf("the erasures have ended with %q, and the restore with %v", refusals, err)
		}

		b.pass(2 * time.Second)
		b.repair(durablekeys.Erase, "1")
	})
}

// brokenReleaser reaches no receiver, and its caller leaves meanwhile.
type brokenReleaser struct{ leave func() }

func (r brokenReleaser) Release(context.Context, string, uint64, *entries.Batch) error {
	r.leave()
	return errors.New("the receiver's shard is down")
}

// readOnlyCluster refuses all commands.
type readOnlyCluster struct{ repair.Cluster }

func (readOnlyCluster) Propose(context.Context, fsm.Command) (fsm.Result, error) {
	return fsm.Result{}, fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
}

func TestAnErasureIsRecordedIfItHasDeletedItsKey(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.repair(durablekeys.Pause, "2")
		b.pay("1", "2")
		if err := b.tryErase("1"); fsm.KindOf(err) != fsm.Conflict || b.isRecorded("1") {
			b.t.Errorf("the erasure of a key with a waiting message is recorded, or not refused: %v", err)
		}

		ctx, leave := context.WithCancel(b.t.Context())
		defer leave()
		repairer := b.repairer()
		repairer.Releaser = brokenReleaser{leave: func() {}}
		_ = b.change(repairer, durablekeys.Repair{Key: "1", Action: durablekeys.DiscardMessages}) // it leaves a release to make

		repairer.Releaser = brokenReleaser{leave: leave}
		data, _ := b.State().DurableData("bank")
		result := repairer.Repair(ctx, data, []durablekeys.Repair{{Key: "1", Action: durablekeys.Erase, ID: "1"}})[0]
		if result.Err == nil || !b.isRecorded("1") {
			b.t.Errorf("an erasure that failed after its deletion is not recorded, or has succeeded: %v", result.Err)
		}
	})
}

func TestAnErasureWithoutARecordFails(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.set("1", "1")
		data, _ := b.State().DurableData("bank")
		erasure := []durablekeys.Repair{{Key: "1", Action: durablekeys.Erase, ID: "1"}}

		repairer := b.repairer()
		repairer.Cluster = readOnlyCluster{repairer.Cluster}
		if err := repairer.Repair(b.t.Context(), data, erasure)[0].Err; fsm.KindOf(err) != fsm.UnknownOutcome {
			b.t.Errorf("the erasure has ended with %v", err)
		}
		if err := b.repairer().Repair(b.t.Context(), data, erasure)[0].Err; err != nil || !b.isRecorded("1") {
			b.t.Errorf("its repeat is not recorded: %v", err)
		}
	})
}

func TestABackupOlderThanTheRecordOfErasuresIsRefused(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 4}, func(b *bank) {
		b.set("1", "1")
		old := b.mustSave()
		b.repair(durablekeys.Erase, "1")

		data, _ := b.State().DurableData("bank")
		_, limit := b.State().CountErasedKeys()
		var flood []string
		for n := range limit + limit/50 {
			flood = append(flood, fmt.Sprintf("%032x", n))
		}
		for hashes := range slices.Chunk(flood, 10_000) {
			b.Must(fsm.RecordErasures{Group: "bank", Keyspace: data.ID, Hashes: hashes})
		}

		_, err := b.restoreData(old, client.RestoreOptions{}, nil)
		if fsm.KindOf(err) != fsm.Conflict || !strings.Contains(err.Error(), "live data is unchanged") || len(b.State().StagedKeyspaces()) > 0 {
			b.t.Errorf("the restore has ended with %v", err)
		}
		b.wantValues("1", "")

		b.mustRestore(old, client.RestoreOptions{IncludeErased: true})
		b.wantValues("1", "v=1")
		b.mustRestore(b.mustSave(), client.RestoreOptions{})
	})
}
