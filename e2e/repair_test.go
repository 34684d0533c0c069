//go:build linux

package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const canaries = 100

func (f *fleet) putCanaries(keyspace string) {
	f.t.Helper()
	for k := range canaries {
		eventually(f.t, settleDeadline, "a write to "+keyspace, func() error {
			_, err := f.any().PutKey(f.t.Context(), keyspace, fmt.Sprint(k), []byte("canary"), 0)
			return err
		})
	}
}

func (f *fleet) expectCanaries(keyspace string) {
	f.t.Helper()
	for k := range canaries {
		eventually(f.t, settleDeadline, fmt.Sprintf("key %d of %s", k, keyspace), func() error {
			value, _, err := f.any().GetKey(f.t.Context(), keyspace, fmt.Sprint(k))
			if err == nil && string(value) != "canary" {
				err = fmt.Errorf("it is %q", value)
			}
			return err
		})
	}
}

// markedValue has a text for [zeroMarked], with some sectors on both sides.
func markedValue(key string) []byte {
	filling := strings.Repeat("x", 2000)
	return []byte(filling + "<" + key + ">" + filling)
}

func (f *fleet) putMarked(keyspace, key string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "a write to "+keyspace, func() error {
		_, err := f.any().PutKey(f.t.Context(), keyspace, key, markedValue(key), 0)
		return err
	})
}

func (f *fleet) expectMarked(keyspace, key string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "key "+key, func() error {
		value, _, err := f.any().GetKey(f.t.Context(), keyspace, key)
		if err == nil && !bytes.Equal(value, markedValue(key)) {
			err = fmt.Errorf("it is %q", value)
		}
		return err
	})
}

// zeroMarked destroys the record in which a stopped node has such a value.
func zeroMarked(t testing.TB, n *node, key string) {
	t.Helper()
	storesearch.Damage(t, filepath.Join(n.dir, "store"), "<"+key+">", storesearch.ZeroSector)
}

// awaitFinding returns the problem or warning of the status that has a code and a name, once its hint has a text.
func (f *fleet) awaitFinding(code, name, hint string) (found client.StatusProblem) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, code+" of "+name, func() error {
		st, err := f.any().Status(f.t.Context())
		if err != nil {
			return err
		}
		for _, found = range append(st.Problems, st.Warnings...) {
			if found.Code == code && found.Name == name && strings.Contains(found.Hint, hint) {
				return nil
			}
		}
		return fmt.Errorf("the status has %+v and %+v", st.Problems, st.Warnings)
	})
	f.t.Logf("%s\n%s", found.Message, found.Hint)
	return found
}

func setAsideStores(t testing.TB, n *node) []string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(n.dir, "store.damaged-*"))
	must(t, err)
	return dirs
}

// preventRepair makes a stopped node's store a symbolic link, which the node does not set aside.
func preventRepair(t testing.TB, n *node) {
	t.Helper()
	store := filepath.Join(n.dir, "store")
	must(t, os.Rename(store, store+".linked"))
	must(t, os.Symlink(store+".linked", store))
}

// TestThreeBadBits flips one bit in a different value on each of three nodes, while all of them are dead.
func TestThreeBadBits(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := newValueFleet(t, newValueLedger(t, 2))
	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	f.fill()
	f.awaitShards(dataShards) // so that each node has each value

	f.killAll()
	for key, n := range f.nodes {
		storesearch.Damage(t, filepath.Join(n.dir, "store"), largeValue(key, 0)[:64], storesearch.FlipBit)
	}
	f.startAll()
	f.whole()
	f.awaitShards(dataShards)
	f.audit()
	for _, n := range f.nodes {
		f.awaitFinding("store_set_aside", n.name, "check the disk")
	}
}

// TestTwoDamagedStoresRepairThemselves destroys the same write in two stores of three. They must wait for the good one, and then copy it.
func TestTwoDamagedStoresRepairThemselves(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, MinInSync: 3})
	f.putMarked("orders", "marked")
	f.putCanaries("orders")

	good, damaged := f.nodes[0], f.nodes[1:]
	f.killAll()
	for _, n := range damaged {
		zeroMarked(t, n, "marked")
		n.start()
	}
	for _, n := range damaged {
		n.says("start node " + good.name + " first")
		if dirs := setAsideStores(t, n); len(dirs) > 0 {
			t.Fatalf("%s has trusted a damaged store: %v", n.name, dirs)
		}
	}

	good.start()
	for _, n := range damaged {
		n.says("copying it from them")
		f.awaitFinding("store_set_aside", n.name, "delete")
		segments, err := filepath.Glob(filepath.Join(n.dir, "store.damaged-*", "*.seg"))
		if err != nil || len(segments) == 0 {
			t.Errorf("the damaged files of %s are gone: %v", n.name, err)
		}
	}
	f.settled("orders", 3)

	good.kill()
	f.expectCanaries("orders")
	f.expectMarked("orders", "marked")
}

// acceptLoss runs the command that the status advises, once it does so for some nodes.
func (f *fleet) acceptLoss(nodes ...*node) (output string) {
	f.t.Helper()
	const command = "paceline keyspace salvage --accept-loss"
	for _, n := range nodes {
		f.awaitFinding("store_damaged", n.name, command)
		if dirs := setAsideStores(f.t, n); len(dirs) > 0 {
			f.t.Fatalf("%s has set a last copy aside: %v", n.name, dirs)
		}
	}

	f.t.Log(f.cli("keyspace", "salvage"))
	output = f.cli(strings.Fields(command)[1:]...)
	f.t.Log(output)
	return output
}

// TestDamagedLastCopy damages a store that has last copies. One command must bring all of them back.
func TestDamagedLastCopy(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 3)
	keyspaces := []fsm.Keyspace{{Name: "orders", Shards: 16}, {Name: "single", Shards: 16, Replicas: 1}, {Name: "carts", Shards: 16, Replication: fsm.Multi}}
	for _, k := range keyspaces {
		f.keyspace(k)
		f.settled(k.Name, 3)
		f.putCanaries(k.Name)
	}
	f.putMarked("orders", "marked")
	f.putCanaries("orders")

	damaged := f.nodes[2]
	damaged.term()
	zeroMarked(t, damaged, "marked")
	damaged.start()
	f.awaitFinding("store_damaged", damaged.name, "keyspace carts may have lost writes")
	f.acceptLoss(damaged)

	for _, k := range keyspaces {
		f.settled(k.Name, 3)
		f.expectCanaries(k.Name)
	}
	f.expectMarked("orders", "marked")
	f.putCanaries("single")
}

// TestSalvageAfterZeroedSectors destroys another write on each node, and one write on all of them. Only that one may be lost.
func TestSalvageAfterZeroedSectors(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, MinInSync: 3})
	f.settled("orders", 3)
	for _, key := range []string{"n1", "n2", "n3", "everywhere"} {
		f.putMarked("orders", key)
		f.putCanaries("orders")
	}
	shard, err := f.any().LookupKey(t.Context(), "orders", "everywhere")
	must(t, err)

	f.killAll()
	for _, n := range f.nodes {
		zeroMarked(t, n, n.name)
		zeroMarked(t, n, "everywhere")
		n.start()
	}
	if out := f.acceptLoss(f.nodes...); !regexp.MustCompile(fmt.Sprintf(`orders +\d+ +%d +-`, shard.Shard)).MatchString(out) {
		t.Errorf("the loss is not that of shard %d alone", shard.Shard)
	}

	f.settled("orders", 3)
	f.expectCanaries("orders")
	for _, n := range f.nodes {
		f.expectMarked("orders", n.name)
	}
	if _, _, err := f.any().GetKey(t.Context(), "orders", "everywhere"); problem(t, err).Status != 404 {
		t.Errorf("the destroyed key: %v", err)
	}
}

// TestFullStoreRecoversAfterDeletions writes until the stores have no disk space, and deletes the keys.
func TestFullStoreRecoversAfterDeletions(t *testing.T) {
	for name, sizes := range map[string][]int{"one node": {160}, "equal disks": {160, 160, 160}, "one small disk": {512, 512, 160}} {
		t.Run(name, func(t *testing.T) {
			full(t)
			f := newFleet(t, len(sizes))
			for k, n := range f.nodes {
				tmpfs(t, n, sizes[k]<<20)
			}
			f.startAll()
			f.whole()
			f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
			f.putCanaries("orders")

			for range 2 { // the second round needs the space of the first
				written, refusal := f.putBlobs(300)
				t.Logf("%d values were accepted; then: %v", written, refusal)
				if hasSpareDisks := sizes[0] > 160; hasSpareDisks != (refusal == nil) {
					t.Fatalf("after %d values: %v", written, refusal)
				}
				f.awaitFinding("store_full", f.nodes[len(sizes)-1].name, "delete keys")

				for k := range written {
					eventually(t, settleDeadline, "a deletion", func() error {
						err := f.any().DeleteKey(t.Context(), "orders", fmt.Sprint("blob", k))
						if err != nil && problem(t, err).Status == 404 {
							return nil
						}
						return err
					})
				}
				statusClears(t, f.nodes)
				f.settled("orders", len(sizes))
			}
			f.expectCanaries("orders")
		})
	}
}

// putBlobs writes values of 512 KiB to the keyspace "orders" until one is refused for lack of disk space.
func (f *fleet) putBlobs(most int) (written int, refusal error) {
	f.t.Helper()
	blob := bytes.Repeat([]byte{'x'}, 512<<10)
	for ; written < most; written++ {
		eventually(f.t, settleDeadline, "a write", func() error {
			_, err := f.any().PutKey(f.t.Context(), "orders", fmt.Sprint("blob", written), blob, 0)
			if err != nil && strings.Contains(err.Error(), "no disk space") {
				refusal, err = err, nil
			}
			return err
		})
		if refusal != nil {
			break
		}
	}
	return written, refusal
}

// zeroStoreTail overwrites the last written bytes of a stopped node's store with zeros, as a volatile write cache may.
func zeroStoreTail(t testing.TB, n *node, size int) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(n.dir, "store", "*.seg"))
	must(t, err)

	newest := segments[len(segments)-1]
	data, err := os.ReadFile(newest)
	must(t, err)
	const sector = 512
	end := len(bytes.TrimRight(data, "\x00"))
	clear(data[(end-size)/sector*sector:])
	must(t, os.WriteFile(newest, data, 0o600))
}

// TestDiskThatLostItsTailIsRepaired cuts the power of all nodes, and zeroes the last sectors of one store.
func TestDiskThatLostItsTailIsRepaired(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	f.settled("orders", 3)
	f.putCanaries("orders")

	bad := f.nodes[0]
	f.killAll()
	zeroStoreTail(t, bad, 4096)
	for _, n := range f.nodes {
		n.start()
	}

	f.expectCanaries("orders")
	bad.says("the disk has lost writes")
	f.awaitFinding("replica_repaired", bad.name, "check the disk")
}

// TestLastReleaseIsAWitness does the same to the one upgraded node of a cluster.
func TestLastReleaseIsAWitness(t *testing.T) {
	t.Parallel()
	tier.Require(t, tier.Nightly)
	f := newReleaseFleet(t, release.Latest(), 3)
	f.startOld(releaseBinary(t, f.from))
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	f.settled("orders", 3)

	bad := f.nodes[0]
	bad.kill()
	f.startNew(bad)
	f.settled("orders", 3)
	f.putCanaries("orders")

	f.killAll()
	zeroStoreTail(t, bad, 4096)
	for _, n := range f.nodes {
		n.start()
	}
	f.expectCanaries("orders")
}
