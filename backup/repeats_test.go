package backup_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// inIdleBank is [inBank] at a feature level, without turns.
func inIdleBank(t *testing.T, level int, isPaused bool, test func(*bank)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bank{World: storetest.NewAt(t, level, nil, "n1", "n2", "n3"), t: t, key: peer.NewSecret()}
		defer b.Close()

		service := &fsm.Service{Hosts: []string{"bank.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		b.Template()
		b.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		b.Must(fsm.ApplyDescriptions{
			Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "bank", Template: "web", MaxSize: 1, Service: service}}},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: bankData, Shards: 1, AlarmsPaused: isPaused}}},
		})
		b.pass(5 * time.Second)
		test(b)
	})
}

func TestARestoreSaysThatTasksWillRun(t *testing.T) {
	const running, paused, newIDs = "the tasks, alarms and messages of group bank run again", "once they are resumed, the backup's tasks run", "under new IDs"

	for _, c := range []struct {
		level    int
		isPaused bool
	}{{fsm.LevelDefaults, false}, {fsm.LevelDefaults, true}, {fsm.LevelProducts, false}} {
		inIdleBank(t, c.level, c.isPaused, func(b *bank) {
			file, err := b.save()
			if err != nil {
				b.t.Fatal(err)
			}

			for _, isDryRun := range []bool{true, false} {
				options := client.RestoreOptions{RecoveryKey: b.key.RecoveryText(), Only: []string{"keyspace/" + bankData}, DryRun: isDryRun}
				report, err := b.backups(b.Nodes()["n1"].Store).Restore(b.t.Context(), bytes.NewReader(file.Bytes()), options, nil)
				if err != nil {
					b.t.Fatal(err)
				}

				notes := fmt.Sprint(report.Notes)
				for text, want := range map[string]bool{running: !c.isPaused, paused: c.isPaused, newIDs: c.level < fsm.LevelDefaults} {
					if strings.Contains(notes, text) != want {
						b.t.Errorf("%+v, dry run %t: the notes are %s; want %q in them: %t", c, isDryRun, notes, text, want)
					}
				}
			}
		})
	}
}
