package redis_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	goredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/ulule/limiter/v3"
	limiterstore "github.com/ulule/limiter/v3/drivers/store/redis"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// writeKeys writes and reads keys of many shards, and returns them sorted.
func writeKeys(t *testing.T, c redis.Cmdable) (keys []string) {
	for i := range 50 {
		key := fmt.Sprintf("key:%02d", i)
		check(t, c.Set(t.Context(), key, i, time.Hour).Err())
		expect(t, c.Get(t.Context(), key).Val(), fmt.Sprint(i))
		keys = append(keys, key)
	}

	expect(t, c.Get(t.Context(), "absent").Err(), redis.Nil)
	return keys
}

func scanKeys(ctx context.Context, c *redis.Client) (keys []string, err error) {
	scan := c.Scan(ctx, 0, "key:*", 0).Iterator()
	keys = slices.Collect(scan.Vals(ctx))
	return keys, scan.Err()
}

func useGoRedis(t *testing.T, s server) {
	c := connect(t, s.port, 0)
	written := writeKeys(t, c)

	found, err := scanKeys(t.Context(), c)
	check(t, err)
	slices.Sort(found)
	expect(t, found, written)
}

func useClusterClient(t *testing.T, s server) {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{address(s.clusterPort)}})
	t.Cleanup(func() { _ = c.Close() })
	written := writeKeys(t, c)

	var mu sync.Mutex
	var found []string
	check(t, c.ForEachMaster(t.Context(), func(ctx context.Context, node *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()

		keys, err := scanKeys(ctx, node)
		found = append(found, keys...)
		return err
	}))

	slices.Sort(found)
	expect(t, slices.Compact(found), written) // SCAN may repeat keys
}

func useTxPipelined(t *testing.T, s server) {
	ctx, c := t.Context(), connect(t, s.port, 0)

	var hits *redis.IntCmd
	_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
		hits = p.Incr(ctx, "hits")
		p.Expire(ctx, "hits", time.Hour)
		p.Set(ctx, "last", "alice", 0)
		return nil
	})
	check(t, err)

	expect(t, hits.Val(), int64(1))
	expect(t, c.MGet(ctx, "hits", "last").Val(), []any{"1", "alice"})
}

func useRedsync(t *testing.T, s server) {
	locks := redsync.New(goredis.NewPool(connect(t, s.port, 0)))
	first, second := locks.NewMutex("job", redsync.WithExpiry(time.Hour)), locks.NewMutex("job", redsync.WithExpiry(time.Hour))

	check(t, first.TryLock())
	expect(t, errors.As(second.TryLock(), new(*redsync.ErrTaken)), true)

	_, err := first.Extend()
	check(t, err)
	_, err = first.Unlock()
	check(t, err)
	check(t, second.TryLock())
}

func useRedislock(t *testing.T, s server) {
	ctx, locks := t.Context(), redislock.New(connect(t, s.port, 0))

	lock, err := locks.Obtain(ctx, "job", time.Hour, nil)
	check(t, err)
	_, err = locks.Obtain(ctx, "job", time.Hour, nil)
	expect(t, err, redislock.ErrNotObtained)

	check(t, lock.Refresh(ctx, 3*time.Hour, nil))
	ttl, err := lock.TTL(ctx)
	check(t, err)
	expect(t, ttl > time.Hour, true)

	check(t, lock.Release(ctx))
	expect(t, lock.Release(ctx), redislock.ErrLockNotHeld)
}

func useRedisRate(t *testing.T, s server) {
	limits := redis_rate.NewLimiter(connect(t, s.port, 0))
	for _, allowed := range []int{1, 1, 0} {
		result, err := limits.Allow(t.Context(), "alice", redis_rate.PerHour(2))
		check(t, err)
		expect(t, result.Allowed, allowed)
	}
}

func useLimiter(t *testing.T, s server) {
	store, err := limiterstore.NewStore(connect(t, s.port, 0))
	check(t, err)

	limits := limiter.New(store, limiter.Rate{Period: time.Hour, Limit: 2})
	for _, reached := range []bool{false, false, true} {
		result, err := limits.Get(t.Context(), "alice")
		check(t, err)
		expect(t, result.Reached, reached)
	}
}
