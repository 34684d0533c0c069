package turns_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// These are the tests of how the receipts of Idempotency-Keys age (ADR 144).

// serve lets whole minutes pass in steps that are no outage, unlike [world.skip].
func (w *world) serve(d time.Duration) {
	pass(time.Second + time.Nanosecond) // so that no jump falls on a store's tick
	for range d / time.Minute {
		for _, n := range w.Nodes() {
			n.Skew.Add(int64(time.Minute - time.Second))
		}
		pass(time.Second)
	}
	pass(time.Second)
}

func (w *world) changeGroup(change func(*fsm.Group)) {
	g, _ := w.State().Groups.Get(group)
	service, route := *g.Service, *g.Service.RouteByShard
	service.RouteByShard = &route

	changed := fsm.Group{Name: group, Template: g.Template, MaxSize: g.MaxSize, Desired: g.Desired, Service: &service}
	change(&changed)
	w.Must(fsm.PutGroup{Group: changed})
}

// setTTL sets the service's idempotency TTL; 0 for the default.
func (w *world) setTTL(ttl time.Duration) {
	w.changeGroup(func(g *fsm.Group) { g.Service.RouteByShard.IdempotencyTTL = fsm.Duration(ttl) })
}

// restart starts nodes again, whose clocks are ahead by a time.
func (w *world) restart(disks map[string]*storetest.Disk, skew time.Duration) {
	for name, disk := range disks {
		w.start(name, disk)
	}
	for _, n := range w.Nodes() {
		n.Skew.Store(int64(skew))
	}
	w.awaitAllReplicas()
}

// usage is what the data takes in one copy, and on the first node.
type usage struct {
	bytes, overdue, quota              int64
	memory, overdueMemory, memoryLimit int64
	disk, diskLimit                    int64
}

func (w *world) usage() usage {
	w.t.Helper()
	u, err := w.Nodes()[w.follower("a")].Store.Usage(w.t.Context(), data)
	if err != nil {
		w.t.Fatal(err)
	}

	n := u.Nodes[0]
	return usage{u.Bytes, u.Overdue, u.Quota, n.Bytes, n.Overdue, n.Limit, n.DiskBytes, n.DiskLimit}
}

// wantReceipts expects the keys that have receipts to be exactly these.
func (w *world) wantReceipts(want ...string) {
	w.t.Helper()
	var got []string
	list, _ := w.measure(durablekeys.KeyRange{}, 1000)
	for _, k := range list {
		got = append(got, k.Key)
	}

	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		w.t.Fatalf("the keys %q have receipts, want %q", got, want)
	}
}

func (w *world) postAll(keys []string, body string) {
	w.t.Helper()
	for _, key := range keys {
		w.want(w.post(key, body, withID)[:3], "200")
	}
}

const longOutage = 72 * time.Hour

// endure lets a long outage pass. The nodes that are left run normally for the first half hour.
func (w *world) endure() {
	w.serve(30 * time.Minute)
	w.skip(longOutage)
}

func TestARepeatCountsOnceAfterAnOutage(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, outage := range map[string]func(*world){
		"all nodes are off": func(w *world) {
			for _, n := range w.nodes {
				n.stop()
			}
			w.restart(w.CutPower(), longOutage)
		},
		"two stores are off": func(w *world) {
			disks, leader := map[string]*storetest.Disk{}, w.leader("a")
			for name, n := range w.Nodes() {
				if name != leader {
					disks[name] = n.Disk()
					w.kill(name)
				}
			}
			w.endure()
			w.restart(disks, time.Duration(w.Nodes()[leader].Skew.Load()))
		},
		"the replicas are too slow": func(w *world) {
			leader, isOver := w.Nodes()[w.leader("a")], make(chan struct{})
			leader.Delay.Store(new(func(fsm.Command) { <-isOver })) // so they stay in sync
			leader.Transfer.Store(new(func(int) { <-isOver }))
			w.serve(30 * time.Minute)
			close(isOver)
			w.awaitAllReplicas()
		},
		"there is no quorum": func(w *world) {
			w.changeData(func(k *fsm.Keyspace) { k.Replicas, k.MinInSync = 1, 1 }) // so a leader can commit by itself
			w.Until("each shard has one replica", func() bool {
				return !slices.ContainsFunc(w.State().ReplicasOf(data), func(r fsm.Replicas) bool { return len(r.InSync) > 1 })
			})
			for _, n := range w.Nodes() {
				n.Cut.Store(w.State())
			}
			w.endure()
			for _, n := range w.Nodes() {
				n.Cut.Store(nil)
			}
		},
		"the owner has failed": func(w *world) {
			w.Report("i1", fsm.Failed, "")
			w.endure()
			w.Run(group, "i2", "worker", "127.0.0.1:2", fsm.Healthy)
		},
		"the group is closed": func(w *world) {
			w.changeGroup(func(g *fsm.Group) { g.MaxSize, g.Desired = 0, 0 })
			w.Report("i1", fsm.Failed, "")
			w.endure()
			w.changeGroup(func(g *fsm.Group) { g.MaxSize, g.Desired = 1, 1 })
			w.Run(group, "i2", "worker", "127.0.0.1:2", fsm.Healthy)
		},
	} {
		for _, ttl := range []time.Duration{0, 5 * time.Minute} {
			t.Run(fmt.Sprint(name, ", TTL ", ttl), func(t *testing.T) {
				withWorld(t, func(t *testing.T, w *world) {
					w.setTTL(ttl)
					w.want(w.take(w.entry("a"), "a", "", withID), "200 1")
					pass(2 * time.Second)

					outage(w)
					w.serve(2 * time.Minute)
					if overdue := w.usage().overdue; overdue > 0 {
						t.Errorf("%d bytes are overdue", overdue)
					}
					w.want(w.take(w.entry("a"), "a", "", withID), "200 1 again")
				})
			})
		}
	}
}

func TestAgingResumesAfterAnOutage(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.setTTL(time.Hour)
		w.postAll([]string{"a", "b"}, "")
		w.serve(20 * time.Minute)
		w.skip(24 * time.Hour)
		w.postAll([]string{"c"}, "")

		w.kill(w.leader("b"))
		w.serve(30 * time.Minute)
		w.want(w.post("a", "", withID), "200 1")
		w.wantReceipts("a", "b", "c")

		w.serve(35 * time.Minute) // c has no credit for the outage before it, and the repeat has renewed a
		w.wantReceipts("a")
	})
}

func TestReceiptsOfASleepingGroupAge(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.setTTL(time.Minute)
		w.postAll([]string{"a"}, "")
		w.changeGroup(func(g *fsm.Group) { g.Desired = 0 })
		w.Report("i1", fsm.Failed, "")
		w.serve(5 * time.Minute)
		w.wantReceipts()
	})
}

// Otherwise the receipts of all other owners would pile up, and fill the store.
func TestAMissingOwnerStopsOnlyItsOwnReceiptsFromAging(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.addOwner()
		w.setTTL(time.Minute)
		w.postAll(numbers(20), "")
		orphans := slices.DeleteFunc(numbers(20), func(key string) bool { return entries.OwnerOf(w.State(), group, key).ID != "i2" })

		shardMap, _, _ := w.State().DurableKeyspaces(group)
		frozen := *shardMap
		frozen.Frozen = true
		w.Must(fsm.PutKeyspace{Keyspace: frozen})
		w.Drain("i2", fsm.Healthy)
		w.serve(5 * time.Minute)
		w.wantReceipts(orphans...)
	})
}

func TestAnOverdueReceiptIsReplayedForADay(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		w.postAll([]string{"a", "b"}, page(5000))
		w.serve(time.Minute)
		current := w.usage()

		w.serve(20 * time.Minute)
		if u := w.usage(); u.overdue < 10_000 || u.bytes > 1000 || u.overdueMemory == 0 {
			t.Fatalf("the usage is %+v", u)
		}
		if now := w.usage(); now.memory > current.memory-now.overdueMemory/2 || now.disk > 1000 {
			t.Errorf("a node has counted %+v, and counts %+v", current, now)
		}
		w.want(w.post("a", "{}", withID), string(fsm.KeyReused))

		w.serve(23 * time.Hour)
		w.want(w.take(w.entry("a"), "a", page(5000), withID, isJSON), pageResponse(5000)+" again")
		if u := w.usage(); u.bytes < 5000 || u.overdue < 5000 {
			t.Errorf("after the repeat of one request, the usage is %+v", u)
		}

		w.serve(time.Hour)
		w.wantReceipts("a")
		w.setTTL(durablekeys.DefaultIdempotencyTTL)
		w.serve(time.Minute)
		w.wantReceipts()
	})
}

func TestALateResponseReachesItsReceiptAfterAnOutage(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		id, result := w.await("a", withID)
		w.want(<-result, accepted)
		w.skip(longOutage)
		w.respond("a", id, 200, "late")
		w.skip(longOutage)
		w.want(w.post("a", defers, withID), "200 late")
	})
}

func TestOverdueReceiptsTakeATenthAtMost(t *testing.T) {
	tier.Require(t, tier.CI)
	const batches = 6
	for name, c := range map[string]struct {
		limit func(*world)
		// Each batch has so many receipts, with responses of so many bytes.
		count, bytes int
		// share returns what overdue receipts take, and of which capacity.
		share func(usage) (overdue, capacity int64)
	}{
		"a quota": {
			func(w *world) { w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 2 }) }, 10, 8000,
			func(u usage) (int64, int64) { return u.overdue, u.quota },
		},
		"the memory of a node that leads some shards, and follows in others": {
			func(w *world) { w.limitMemory("n1", 200<<10) }, 30, 100,
			func(u usage) (int64, int64) { return u.overdueMemory, u.memoryLimit },
		},
		"a disk": {
			func(w *world) { w.freeDisk.Store(53 * mib) }, 10, 8000,
			func(u usage) (int64, int64) { return u.overdue, u.diskLimit },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				c.limit(w)
				keys := numbers(batches * c.count)
				for batch := range slices.Chunk(keys, c.count) {
					w.postAll(batch, page(c.bytes))
					w.serve(time.Minute)
				}
				w.wantReceipts(keys...)

				w.serve(15 * time.Minute)
				pass(3 * time.Second)
				if overdue, capacity := c.share(w.usage()); overdue > capacity/10 || overdue < capacity/25 {
					t.Fatalf("overdue receipts take %d of %d bytes", overdue, capacity)
				}
				w.wantReceipts(keys[len(keys)-w.stored("r"):]...)
			})
		})
	}
}

func TestOverdueReceiptsOfOneShardGetTheWholeAllowanceOfAQuota(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		w.postAll([]string{"a"}, page(80_000))
		w.serve(15 * time.Minute)
		w.wantReceipts("a")
	})
}

func TestOverdueReceiptsGiveWayToValues(t *testing.T) {
	value := fmt.Sprintf(`{"values": {"messages": [%q]}}`, strings.Repeat("x", 20_000))
	valuesThatFit := func(overdue []string) (count int) {
		withWorld(t, func(t *testing.T, w *world) {
			w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
			w.postAll(overdue, page(20_000))
			w.serve(15 * time.Minute)
			w.wantReceipts(overdue...)

			w.postAll([]string{"current"}, "")
			for ; count < 100 && w.post(fmt.Sprint("v", count), value) == "200 1"; count++ {
				pass(10 * time.Millisecond) // for the stores' reports
			}
			w.serve(3 * time.Minute)
			w.want(w.post("current", "", withID), "200 1")
			if u := w.usage(); u.overdue > 0 {
				t.Errorf("a full store has %d bytes of overdue receipts", u.overdue)
			}
		})
		return count
	}

	if beside, alone := valuesThatFit(numbers(4)), valuesThatFit(nil); beside < alone-1 || alone > 60 {
		t.Errorf("%d values fit beside overdue receipts, and %d without", beside, alone)
	}
}

func TestOverdueReceiptsDoNotExtendAKeysShare(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 2 })
		for n := range 5 {
			w.post("a", page(20_000), idOf(-1-n))
		}
		w.serve(15 * time.Minute)

		count := 0
		for ; count < 100 && w.post("a", page(20_000), idOf(count)) == pageResponse(20_000); count++ {
			pass(500 * time.Millisecond)
		}
		w.want(w.post("a", "", idOf(count)), string(fsm.Exhausted))
		if size := w.receiptsOf("a"); size.Count != count || size.Bytes < 1000<<10 || size.Bytes > 1100<<10 {
			t.Errorf("%d requests have left %+v, want half of the quota", count, size)
		}
	})
}

func TestReceiptsAgeAfterAChangeOfTheLayout(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a split": func(w *world) {
			if _, err := w.Nodes()["n1"].Store.Split(w.t.Context(), data, 16); err != nil {
				w.t.Fatal(err)
			}
		},
		"a merge": func(w *world) { w.Reshard(data, fsm.Layout{Shards: 2}) },
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				keys := numbers(120)
				w.setTTL(5 * time.Minute)
				w.postAll(keys, "")
				w.skip(longOutage)

				change(w)
				w.serve(2 * time.Minute)
				w.wantReceipts(keys...)
				if k, _ := w.State().DurableData(group); w.stored("y") != k.Shards {
					t.Errorf("%d shards have %d clocks", k.Shards, w.stored("y"))
				}

				w.serve(7 * time.Minute)
				w.wantReceipts()
			})
		})
	}
}

func TestReceiptsKeepTheirAgeInASplit(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.setTTL(10 * time.Minute)
		w.postAll(numbers(120), "")
		w.serve(8 * time.Minute)

		if _, err := w.Nodes()["n1"].Store.Split(t.Context(), data, 16); err != nil {
			t.Fatal(err)
		}
		w.serve(7 * time.Minute)
		w.wantReceipts()
	})
}
