package redis_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const hashSlots = 16384

// TestClusterClientFollowsReshards keeps one cluster client of go-redis busy while 3 shards become 20 and then 7.
func TestClusterClientFollowsReshards(t *testing.T) {
	tier.Require(t, tier.Nightly)
	first := start(t, 3)[0]
	first.reshard(3)
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{fmt.Sprintf("127.0.0.1:%d", first.Base+6)}, ReadTimeout: patience})
	t.Cleanup(func() { _ = cluster.Close() })

	var rounds, failures atomic.Int64
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer wg.Wait()
	defer cancel()
	for worker := range 4 {
		wg.Go(func() {
			acknowledged := map[string]int64{}
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("counter-%d-%d", worker, n%50)
				got, err := cluster.Incr(t.Context(), key).Result()
				if err != nil { // a starved node may lose its shards, whatever the layout
					failures.Add(1)
					continue
				}
				if got <= acknowledged[key] {
					t.Errorf("%s rose to %d after %d was acknowledged", key, got, acknowledged[key])
				}
				acknowledged[key] = got
				rounds.Add(1)
			}
		})
	}

	keys := keyOfEachSlot()
	for _, shards := range []int{3, 20, 7} {
		first.reshard(shards)
		eventually(t, "the slot map", func() error { return checkSlotMap(t.Context(), cluster, keys) })

		goal := rounds.Load() + 400
		eventually(t, "the client goes on", func() error {
			if rounds.Load() < goal {
				return fmt.Errorf("%d of %d rounds", rounds.Load(), goal)
			}
			return nil
		})
	}
	t.Logf("%d increments, %d failed", rounds.Load(), failures.Load())
}

// reshard gives the default keyspace a number of shards, and waits until they have settled.
func (n *node) reshard(shards int) {
	endpoint := fmt.Sprintf("http://127.0.0.1:%d", n.Base)
	eventually(n.t, "the reshard", func() error { // a young cluster may lack its feature level, or a shard's leader
		out, err := exec.Command(binary, "--endpoint", endpoint, "keyspace", "reshard", "default", "--shards", strconv.Itoa(shards), "--wait="+patience.String()).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// checkSlotMap checks that the map has every slot, and that the node which the client has learned for each end of a range
// serves it without a redirect.
func checkSlotMap(ctx context.Context, cluster *redis.ClusterClient, keys map[int]string) error {
	//lint:ignore SA1019 The client itself routes by CLUSTER SLOTS, so that is the map to check.
	ranges, err := cluster.ClusterSlots(ctx).Result()
	if err != nil {
		return err
	}

	covered := 0
	for _, r := range ranges {
		covered += r.End - r.Start + 1
		for _, slot := range []int{r.Start, r.End} {
			leader, err := cluster.MasterForKey(ctx, keys[slot])
			if err == nil {
				err = leader.Get(ctx, keys[slot]).Err()
			}
			if !errors.Is(err, redis.Nil) {
				_ = cluster.Get(ctx, keys[slot]) // the redirect makes it reload its map
				return fmt.Errorf("slot %d: %w", slot, err)
			}
		}
	}

	if covered != hashSlots || len(ranges) < 2 {
		return fmt.Errorf("the map is %v", ranges)
	}
	return nil
}

// keyOfEachSlot hashes as the specification of Redis Cluster says: CRC16/XMODEM.
func keyOfEachSlot() map[int]string {
	keys := map[int]string{}
	for n := 0; len(keys) < hashSlots; n++ {
		key := strconv.Itoa(n)
		var crc uint16
		for _, b := range []byte(key) {
			crc ^= uint16(b) << 8
			for range 8 {
				crc = (crc << 1) ^ (0x1021 * (crc >> 15))
			}
		}
		keys[int(crc%hashSlots)] = key
	}
	return keys
}
