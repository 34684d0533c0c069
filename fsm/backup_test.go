package fsm_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func dumpedGroup(name string) []fsm.Command {
	t := fsm.Template{
		Name: name, Driver: "process", Command: "/db", Volumes: []fsm.VolumeMount{{Name: "data"}},
		Backup: &fsm.BackupCommands{Dump: []string{"/dump"}, Restore: []string{"/load"}},
	}
	return []fsm.Command{fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1, Desired: 1}}}
}

// goldenBackup is an entry with every command about backups.
func goldenBackup(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index, slices.Concat(dumpedGroup("dumped"), []fsm.Command{
		fsm.StageKeyspace{Keyspace: fsm.Keyspace{Name: "restored", Shards: 16}, Attempt: "a", MinRevision: 1 << 21},
		fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1, Loads: []fsm.PlannedLoad{{Group: "dumped"}}},
		fsm.ResetLoad{Group: "dumped", Backup: "b"},
		fsm.FinishLoad{Group: "dumped"},
	})...)
}
