package redis_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	goredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestClients writes and reads with go-redis through one node, and as a cluster client, while a fourth node joins
// and one is killed.
func TestClients(t *testing.T) {
	nodes := startSharded(t, 3)
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{
		fmt.Sprintf("127.0.0.1:%d", nodes[0].Base+6), fmt.Sprintf("127.0.0.1:%d", nodes[1].Base+6),
	}})
	t.Cleanup(func() { _ = cluster.Close() })
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	var rounds atomic.Int64
	for name, c := range map[string]redis.Cmdable{"client": nodes[0].client(t), "cluster": cluster} {
		for worker := range 4 {
			wg.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					key := fmt.Sprintf("%s-%d-%d", name, worker, n%50)
					if err := c.Set(t.Context(), key, n, 0).Err(); err != nil {
						continue // the outcome may be unknown; the next value is another
					}
					if got, err := c.Get(t.Context(), key).Int(); err == nil && got != n {
						t.Errorf("%s is %d, %d was acknowledged", key, got, n)
					}
					rounds.Add(1)
				}
			})
		}
	}
	more := func(count int64) {
		t.Helper()
		goal := rounds.Load() + count
		eventually(t, "the clients go on", func() error {
			if rounds.Load() < goal {
				return fmt.Errorf("%d of %d rounds", rounds.Load(), goal)
			}
			return nil
		})
	}
	more(500)
	nodes[0].admit("n4")
	more(2000)
	check(t, nodes[2].Kill())
	more(1000)
	cancel()
	wg.Wait()
}

// lock is what the workers know of a lock.
type lock struct {
	mu    sync.Mutex
	owner string    // the token of who has it
	until time.Time // until when that is sure
	fence int64     // of the last owner
}

// TestLocks takes and releases locks with redsync while nodes are killed, frozen and restarted. No lock has
// two owners, and each owner's number is higher than those before it.
func TestLocks(t *testing.T) {
	faults, goal := 2, int64(1000)
	if tier.Includes(tier.Nightly) {
		faults, goal = 40, 10_000
	}
	nodes := startSharded(t, 3)
	locks := make([]lock, 20)
	var taken, failed atomic.Int64
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience)
	defer cancel()
	var wg sync.WaitGroup
	for range 16 {
		var clients []*redis.Client
		for _, n := range nodes {
			clients = append(clients, n.client(t))
		}
		wg.Go(func() {
			for ctx.Err() == nil {
				at := rand.IntN(len(locks))
				if err := locks[at].use(ctx, clients[rand.IntN(len(clients))], "lock-"+strconv.Itoa(at)); err == nil {
					taken.Add(1)
				} else if errors.As(err, new(violation)) {
					t.Error(err)
				} else {
					failed.Add(1)
				}
			}
		})
	}
	for i := 0; (i < faults || taken.Load() < goal) && ctx.Err() == nil; i++ {
		n := nodes[i%len(nodes)]
		switch i % 4 {
		case 0, 2:
			check(t, n.Kill())
			time.Sleep(time.Second) //archtest:ok how long a node is away
			n.Start()
		case 1:
			_ = n.Signal(syscall.SIGSTOP)
			time.Sleep(3 * time.Second) //archtest:ok faults come at their own pace
			_ = n.Signal(syscall.SIGCONT)
		}
		time.Sleep(3 * time.Second) //archtest:ok faults come at their own pace
	}
	cancel()
	wg.Wait()
	t.Logf("%d locks taken, %d attempts failed", taken.Load(), failed.Load())
	if taken.Load() < goal {
		t.Errorf("%d locks were taken, %d are wanted", taken.Load(), goal)
	}
}

// violation is a broken promise.
type violation string

func (v violation) Error() string { return string(v) }

// use takes the lock, holds it for a moment, and releases it.
func (l *lock) use(ctx context.Context, c *redis.Client, name string) error {
	const expiry = 4 * time.Second
	m := redsync.New(goredis.NewPool(c)).NewMutex(name, redsync.WithExpiry(expiry), redsync.WithTries(3), redsync.WithRetryDelay(20*time.Millisecond))
	if err := m.LockContext(ctx); err != nil {
		return err
	}
	fence, err := c.Do(ctx, "PACELINE.FENCE", name, m.Value()).Int64()
	if err != nil {
		return fmt.Errorf("the lock has expired: %w", err)
	}
	l.mu.Lock()
	if now := time.Now(); l.owner != "" && now.Before(l.until) && now.Before(m.Until()) {
		err = violation(fmt.Sprintf("%s has two owners, %s until %s and %s", name, l.owner, l.until, m.Value()))
	} else if fence <= l.fence && now.Before(m.Until()) {
		err = violation(fmt.Sprintf("%s was given with the number %d after %d", name, fence, l.fence))
	}
	l.owner, l.until, l.fence = m.Value(), m.Until(), max(l.fence, fence)
	l.mu.Unlock()
	time.Sleep(time.Duration(rand.IntN(5)) * time.Millisecond) //archtest:ok how long the lock is held
	l.mu.Lock()
	if l.owner == m.Value() {
		l.owner = ""
	}
	l.mu.Unlock()
	if _, unlock := m.UnlockContext(ctx); err == nil && unlock != nil {
		return unlock
	}
	return err
}
