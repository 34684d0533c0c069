package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const (
	freezeCall  = "shard-cut-freeze"
	confirmCall = "shard-cut-confirm"
	pageCall    = "shard-cut-page"
)

// hook runs before a call of the backup's node.
type hook func(method, node string)

// once returns a hook that acts before the first such call.
func once(method, node string, act func()) hook {
	var hasActed atomic.Bool
	return func(m, n string) {
		if m == method && n == node && !hasActed.Swap(true) {
			act()
		}
	}
}

// hookedNode makes the calls of a backup. A call arrives however long its hook has taken, as from a process that was paused.
type hookedNode struct {
	*storetest.Node
	before hook
}

func (hookedNode) Handle(string, func(context.Context, []byte) ([]byte, error)) {}

func (n hookedNode) Call(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	n.before(method, to)
	return n.Node.Call(context.WithoutCancel(ctx), to, method, req)
}

func (n hookedNode) CallFiles(ctx context.Context, to, method string, req []byte) ([]byte, error) {
	return n.Call(ctx, to, method, req)
}

func (b *bank) backups(keys *store.Store) *backup.Service {
	return backup.New(backup.Config{
		Cluster: securedCluster{Cluster: b.Cluster, key: b.key}, Store: keys, Log: slog.New(slog.DiscardHandler),
		SpoolDir: b.t.TempDir(), Free: func() (int64, error) { return 1 << 40, nil },
	})
}

// save reaches n3 much later than the other nodes, so that many messages could move between their freezes.
func (b *bank) save(hooks ...hook) (*bytes.Buffer, error) {
	node := hookedNode{b.Nodes()["n1"], func(method, node string) {
		if method == freezeCall && node == "n3" {
			b.pass(500 * time.Millisecond)
		}
		for _, before := range hooks {
			before(method, node)
		}
	}}

	var file bytes.Buffer
	_, err := b.backups(store.New(store.Config{Node: "n1", Cluster: node})).Save(b.t.Context(), &file, client.BackupOptions{}, nil)
	return &file, err
}

// checkBackup restores a backup, lets its messages arrive, and checks the books.
func (b *bank) checkBackup(file *bytes.Buffer) {
	options := client.RestoreOptions{RecoveryKey: b.key.RecoveryText(), Only: []string{"keyspace/" + bankData}}
	if _, err := b.backups(b.Nodes()["n1"].Store).Restore(b.t.Context(), file, options, nil); err != nil {
		b.t.Fatal(err)
	}

	b.pass(10 * time.Second)
	b.checkBooks()
}

func TestBackupHasEachMessageOnce(t *testing.T) {
	tier.Require(t, tier.CI)
	tests := map[string]func(b *bank) hook{
		"nothing fails": func(*bank) hook { return func(string, string) {} },
		"a hold lapses": func(b *bank) hook {
			return once(freezeCall, "n3", func() { b.pass(8 * time.Second) })
		},
		"another backup ends its hold": func(b *bank) hook {
			return once(freezeCall, "n3", func() {
				if _, err := b.save(); err != nil {
					b.t.Error(err)
				}
				b.pass(time.Second)
			})
		},
		"frozen shards get a leader that holds nothing yet": func(b *bank) hook {
			return once(freezeCall, "n3", func() {
				b.Nodes()["n1"].Store.HandOver(b.t.Context())
				b.Nodes()["n2"].Store.HandOver(b.t.Context())
				b.pass(time.Second)
			})
		},
		"the layout changes": func(b *bank) hook {
			return once(confirmCall, "n3", func() { b.Reshard(bankData, fsm.Layout{Shards: 5}) })
		},
		"a node dies before its freeze": func(b *bank) hook { return once(freezeCall, "n2", func() { b.kill("n2") }) },
		"a node dies with its shards":   func(b *bank) hook { return once(pageCall, "n2", func() { b.kill("n2") }) },
		"a node restarts without its shards": func(b *bank) hook {
			return once(pageCall, "n2", func() {
				b.Start("n2", b.kill("n2"))
				b.runTurns("n2")
			})
		},
	}

	for name, disturb := range tests {
		t.Run(name, func(t *testing.T) {
			inBank(t, fsm.Keyspace{Shards: 16}, func(b *bank) {
				stop := b.keepPaying()
				b.pass(time.Second)
				file, err := b.save(disturb(b))
				stop()
				if err != nil {
					b.t.Fatal(err)
				}
				b.checkBackup(file)
			})
		})
	}
}

func TestBackupPausesMessagesButNoClient(t *testing.T) {
	tier.Require(t, tier.CI)
	inBank(t, fsm.Keyspace{Shards: 16}, func(b *bank) {
		defer b.keepPaying()()
		creditsIn := func(d time.Duration) int64 {
			before := b.credits.Load()
			b.pass(d)
			return b.credits.Load() - before
		}

		var held, lapsed, resumed int64
		hold := once(confirmCall, "n1", func() {
			held = creditsIn(5 * time.Second)
			b.pass(2 * time.Second)
			lapsed = creditsIn(time.Second)
		})
		read := once(pageCall, "n1", func() { resumed = creditsIn(time.Second) })

		late := func() { b.pass(8 * time.Second) }
		_, err := b.save(hold, once(confirmCall, "n2", late), once(confirmCall, "n3", late), read)

		if err != nil || held != 0 || lapsed == 0 || resumed == 0 {
			b.t.Errorf("%d credits during the hold, %d after its lapse, and %d while the shards were read: %v", held, lapsed, resumed, err)
		}
		if slowest := time.Duration(b.slowest.Load()); slowest > 100*time.Millisecond {
			b.t.Errorf("a payment has taken %s", slowest)
		}
	})
}

func TestSlowBackupKeepsItsCut(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 256}, func(b *bank) {
		var freezes atomic.Int64
		wait := once(pageCall, "n1", func() { b.pass(90 * time.Second) })
		_, err := b.save(func(method, node string) {
			if method == freezeCall {
				freezes.Add(1)
			}
		}, wait)
		if err != nil || freezes.Load() != 3 {
			b.t.Errorf("%d calls have frozen shards: %v", freezes.Load(), err)
		}
	})
}

func TestBackupGivesUpANodeThatKeepsRestarting(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 16, Replicas: 1}, func(b *bank) {
		restarts := 0
		_, err := b.save(func(method, node string) {
			if method == pageCall && node == "n2" {
				restarts++
				b.Start("n2", b.kill("n2"))
			}
		})
		if err == nil || !strings.Contains(err.Error(), "has stopped or restarted") || restarts != 5 {
			b.t.Errorf("after %d restarts: %v", restarts, err)
		}
	})
}

// overtakingDisk restarts n2 with all values in its log. overtake presses its disk, so that it drops the records of all cuts.
func (b *bank) overtakingDisk() (overtake func()) {
	const ample, pressed = 1 << 40, 90 << 20
	disk := b.kill("n2")
	disk.IsEager, disk.FreeBytes = true, new(atomic.Int64)
	disk.FreeBytes.Store(ample)
	b.Start("n2", disk)
	b.runTurns("n2")

	return func() {
		_, frozenAt := disk.Bounds()
		for range 20 {
			stop := b.keepPaying()
			b.pass(500 * time.Millisecond)
			stop()
			b.pass(1500 * time.Millisecond)

			disk.FreeBytes.Store(pressed)
			b.pass(time.Second)
			disk.FreeBytes.Store(ample)
			if first, _ := disk.Bounds(); first > frozenAt {
				return
			}
		}
		b.t.Error("the cleaner has not overtaken the cut")
	}
}

func TestOvertakenBackupBeginsAgain(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, overtakings := range map[string]int{"once": 1, "every time": 5} {
		t.Run(name, func(t *testing.T) {
			inBank(t, fsm.Keyspace{Shards: 3, Replicas: 1}, func(b *bank) {
				overtake := b.overtakingDisk()
				stop := b.keepPaying()
				b.pass(time.Second)
				stop()

				attempts, overtaken, overtakenAt := 0, 0, time.Time{}
				file, err := b.save(func(method, node string) {
					switch {
					case node != "n2":
					case method == freezeCall:
						attempts++
						if pause := time.Since(overtakenAt); pause < 2*time.Second {
							b.t.Errorf("attempt %d begins after %s of virtual time", attempts, pause)
						}
					case method == pageCall && overtaken < min(attempts, overtakings):
						overtake()
						overtaken, overtakenAt = attempts, time.Now()
					}
				})

				if overtakings == 5 {
					if attempts != 5 || !regexp.MustCompile(`n2.* lacks at least \d+ MiB`).MatchString(fmt.Sprint(err)) {
						b.t.Errorf("after %d attempts: %v", attempts, err)
					}
					return
				}
				if attempts != 2 || err != nil {
					b.t.Fatalf("after %d attempts: %v", attempts, err)
				}
				b.checkBackup(file)
			})
		})
	}
}

// The only copy of the data may be the one that needs a backup most.
func TestBackupOfAShardThatCannotCommit(t *testing.T) {
	inBank(t, fsm.Keyspace{Shards: 1}, func(b *bank) {
		row, _ := b.State().ReplicasAt(bankData, 0)
		if leader := b.State().NodeWith(row.Leader); leader != "n1" {
			b.t.Fatalf("%s leads the shard", leader)
		}

		stop := b.keepPaying()
		b.pass(time.Second)
		disks := map[string]*storetest.Disk{"n2": b.kill("n2"), "n3": b.kill("n3")}
		b.pass(5 * time.Second)
		file, err := b.save()
		stop()
		if err != nil {
			b.t.Fatal(err)
		}

		for name, disk := range disks {
			b.Start(name, disk)
			b.runTurns(name)
		}
		b.pass(5 * time.Second)
		b.checkBackup(file)
	})
}
