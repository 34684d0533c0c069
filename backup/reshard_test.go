package backup_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// shop is a cluster with one keyspace, whose values fill several pages.
type shop struct {
	*storetest.World
	t       *testing.T
	keys    *store.Store
	key     peer.Secret
	backups *backup.Service
}

func newShop(t *testing.T) *shop {
	o := &shop{World: storetest.New(t, nil, "n1"), t: t, key: peer.NewSecret()}
	o.keys = o.Nodes()["n1"].Store
	secured := securedCluster{Cluster: o.Cluster, key: o.key}
	o.backups = backup.New(backup.Config{
		Cluster: secured, Store: o.keys, Log: slog.New(slog.DiscardHandler),
		SpoolDir: t.TempDir(), Free: func() (int64, error) { return 1 << 40, nil },
	})

	o.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16}})
	for n := range 40 {
		if _, err := o.keys.Put(t.Context(), "orders", fmt.Sprint("k", n), bytes.Repeat([]byte{'v'}, 60<<10), 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func (o *shop) keyspace() *fsm.Keyspace {
	k, _ := o.State().Keyspaces.Get("orders")
	return k
}

func (o *shop) revisions() map[string]uint64 {
	list, _, err := o.keys.List(o.t.Context(), "orders", "", "", 100)
	if err != nil {
		o.t.Fatal(err)
	}

	revisions := map[string]uint64{}
	for _, v := range list {
		revisions[v.Key] = v.Revision
	}
	return revisions
}

// roundTrip saves a backup and restores its keyspace, which must keep all revisions and have no trace of a reshard.
func (o *shop) roundTrip(progress func(client.BackupProgress)) {
	t := o.t
	want := o.revisions()

	var file bytes.Buffer
	summary, err := o.backups.Save(t.Context(), &file, client.BackupOptions{}, progress)
	if err != nil || len(summary.LeftOut) > 0 || len(summary.Parts) != 1 {
		t.Fatalf("%+v, %v", summary, err)
	}

	options := client.RestoreOptions{RecoveryKey: o.key.RecoveryText(), Replace: []string{"keyspace/orders"}, KeepLive: true}
	if _, err := o.backups.Restore(t.Context(), &file, options, nil); err != nil {
		t.Fatal(err)
	}
	if got := o.revisions(); !reflect.DeepEqual(got, want) {
		t.Errorf("the revisions are %v, want %v", got, want)
	}
	if k := o.keyspace(); k.Generation != 0 || k.Kept != nil || k.Reshard != nil || o.State().Keyspaces.Len() != 1 {
		t.Errorf("the restored keyspace is %+v, one of %d", k, o.State().Keyspaces.Len())
	}

	written, err := o.keys.Put(t.Context(), "orders", "k1", nil, 0, new(want["k1"]))
	if err != nil || written.Revision <= want["k1"] {
		t.Errorf("a write has the revision %d after %d: %v", written.Revision, want["k1"], err)
	}
}

func TestRestoreKeepsEqualRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newShop(t)
		defer o.Close()
		o.Reshard("orders", fsm.Layout{Shards: 1})

		distinct := map[uint64]bool{}
		for _, revision := range o.revisions() {
			distinct[revision] = true
		}
		if len(distinct) == len(o.revisions()) {
			t.Fatal("no two keys have the same revision")
		}
		o.roundTrip(nil)
	})
}

func TestBackupBeginsAgainAfterASwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newShop(t)
		defer o.Close()

		layouts := []fsm.Layout{{Strategy: fsm.ByRange, Splits: []string{"k2"}}, {Splits: []string{"k3"}}}
		wasSaving := false
		o.roundTrip(func(p client.BackupProgress) {
			isSaving := strings.HasPrefix(p.Step, "saving") && p.Keys > 0
			if isSaving && !wasSaving && len(layouts) > 0 {
				o.Reshard("orders", layouts[0])
				layouts = layouts[1:]
			}
			wasSaving = isSaving
		})
		if splits := o.keyspace().Splits; !reflect.DeepEqual(splits, []string{"k3"}) {
			t.Errorf("the restored keyspace has the splits %v", splits)
		}
	})
}

func TestBackupLeavesOutTheTargetOfAReshard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newShop(t)
		defer o.Close()

		ended := make(chan struct{})
		defer close(ended)
		o.Nodes()["n1"].Delay.Store(new(func(c fsm.Command) {
			if _, isSwitch := c.(fsm.SwitchLayout); isSwitch {
				<-ended
			}
		}))
		o.Must(sharding.BeginReshard(o.keyspace(), fsm.Layout{Strategy: fsm.ByHash, Shards: 1}))
		o.roundTrip(nil)
	})
}
