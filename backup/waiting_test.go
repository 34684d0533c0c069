package backup_test

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestSaveNamesTheShardThatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, "n1", "n2")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "solo", Shards: 16, Replicas: 1}})

		secured := securedCluster{Cluster: w.Cluster, key: peer.NewSecret()}
		service := backup.New(backup.Config{Cluster: secured, Store: w.Nodes()["n1"].Store, Log: slog.New(slog.DiscardHandler)})
		expect := func(isUnavailable bool) {
			t.Helper()
			steps := ""
			s, err := service.Save(t.Context(), io.Discard, client.BackupOptions{}, func(p client.BackupProgress) { steps += p.Step + "\n" })
			if s == nil {
				t.Fatal(err)
			}

			hasWaited := strings.Contains(steps, "waiting up to a minute for shard")
			isLeftOut := len(s.Parts) == 0
			if hasWaited != isUnavailable || isLeftOut != isUnavailable {
				t.Errorf("it has %+v after these steps:\n%s", s.Parts, steps)
			}
		}

		expect(false)
		w.Kill("n2")
		expect(true)
	})
}
