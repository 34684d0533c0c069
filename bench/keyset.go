package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	keyBytes     = 24
	versionBytes = 10  // a value begins with its version
	batchKeys    = 200 // in one pipeline
	batchClients = 8
	batchTries   = 500

	trafficRate    = 500 // requests a second
	trafficClients = 16
	readsPerWrite  = 4
)

// keyset is the keys that a cluster has to keep, with their versions.
type keyset struct {
	acked []atomic.Uint32 // the newest version that was acknowledged
	tried []atomic.Uint32 // the newest that was sent; the key may have it, too
}

func newKeyset(keys int) *keyset {
	return &keyset{acked: make([]atomic.Uint32, keys), tried: make([]atomic.Uint32, keys)}
}

func keyName(n int) string { return fmt.Sprintf("key:%0*d", keyBytes-4, n) }

// noise fills values: text that a system which compresses them gains little from.
var noise = func() string {
	r := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, 4096)
	for i := range b {
		b[i] = byte('!' + r.IntN('~'-'!'))
	}
	return string(b)
}()

// keyValue is a version of a key's value.
func keyValue(n int, version uint32) string {
	from := n % (len(noise) - valueBytes)
	return fmt.Sprintf("%0*d", versionBytes, version) + noise[from:from+valueBytes-versionBytes]
}

func valueVersion(value string) (uint32, error) {
	if len(value) != valueBytes {
		return 0, fmt.Errorf("a value has %d bytes", len(value))
	}
	v, err := strconv.ParseUint(value[:versionBytes], 10, 32)
	return uint32(v), err
}

// eachBatch sends pipelines for the first keys, over several clients.
func eachBatch(ctx context.Context, keys int, send func(from, to int) error) error {
	return spread(batchClients, (keys+batchKeys-1)/batchKeys, func(_, i int) error {
		from := i * batchKeys
		var err error
		for range batchTries {
			if err = send(from, min(from+batchKeys, keys)); err == nil || pause(ctx, retryPause) != nil {
				break
			}
		}
		return err
	})
}

// write gives the first keys a new value.
func (k *keyset) write(ctx context.Context, c redis.Cmdable, keys int) error {
	return eachBatch(ctx, keys, func(from, to int) error {
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for n := from; n < to; n++ {
				p.Set(ctx, keyName(n), keyValue(n, k.tried[n].Add(1)), 0)
			}
			return nil
		})
		for n := from; n < to && err == nil; n++ {
			k.acked[n].Store(k.tried[n].Load())
		}
		return err
	})
}

// lost reads every key, and counts those that are not there or have an older value than the last one acknowledged.
func (k *keyset) lost(ctx context.Context, c redis.Cmdable) (int, error) {
	var lost atomic.Int64
	err := eachBatch(ctx, len(k.acked), func(from, to int) error {
		answers, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for n := from; n < to; n++ {
				p.Get(ctx, keyName(n))
			}
			return nil
		})
		if err != nil && !errors.Is(err, redis.Nil) {
			return err
		}
		wrong := 0
		for i, a := range answers {
			value, err := a.(*redis.StringCmd).Result()
			if err != nil && !errors.Is(err, redis.Nil) {
				return err
			}
			if v, err := valueVersion(value); err != nil || v < k.acked[from+i].Load() || v > k.tried[from+i].Load() {
				wrong++
			}
		}
		lost.Add(int64(wrong))
		return nil
	})
	return int(lost.Load()), err
}

// seen is what clients have seen in a time.
type seen struct {
	reads, writes []time.Duration
	failed        int    // ended with an error, after all attempts of the client library
	old           int    // read a value that is older than one acknowledged before
	text          string // one of the errors
	timeline      []timedRequest
}

// timedRequest is one request of the traffic.
type timedRequest struct {
	due                time.Time
	took               time.Duration
	isWrite, hasFailed bool
}

func (s *seen) requests() int { return len(s.reads) + len(s.writes) + s.failed }

// traffic reads and writes keys at a steady rate. A request's time counts from when it was due, also if its client
// was still waiting for the one before.
type traffic struct {
	keys   *keyset
	client redis.Cmdable
	stop   context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	seen seen
}

func startTraffic(k *keyset, c redis.Cmdable) *traffic {
	ctx, cancel := context.WithCancel(context.Background())
	t := &traffic{keys: k, client: c, stop: cancel}
	begin := time.Now()
	for w := range trafficClients {
		t.wg.Go(func() {
			free := begin
			for n := w; ; n += trafficClients {
				due := begin.Add(time.Duration(n) * time.Second / trafficRate)
				if pause(ctx, time.Until(due)) != nil {
					return
				}
				from := time.Now()
				if free.After(due) {
					from = due
				}
				t.request(from, w, n/trafficClients%(readsPerWrite+1) == 0)
				free = time.Now()
			}
		})
	}
	return t
}

// request reads any key, or writes one of the client's own.
func (t *traffic) request(from time.Time, client int, write bool) {
	ctx := context.Background()
	n := rand.IntN(len(t.keys.acked))
	var err error
	old := false
	if write {
		n -= n%trafficClients - client
		if n >= len(t.keys.acked) {
			n = client
		}
		version := t.keys.tried[n].Add(1)
		if err = t.client.Set(ctx, keyName(n), keyValue(n, version), 0).Err(); err == nil {
			t.keys.acked[n].Store(version)
		}
	} else {
		atLeast, value := t.keys.acked[n].Load(), ""
		if value, err = t.client.Get(ctx, keyName(n)).Result(); err == nil {
			version, _ := valueVersion(value)
			old = version < atLeast
		}
	}
	took := time.Since(from)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seen.timeline = append(t.seen.timeline, timedRequest{due: from, took: took, isWrite: write, hasFailed: err != nil})
	switch {
	case err != nil:
		t.seen.failed++
		t.seen.text = err.Error()
	case write:
		t.seen.writes = append(t.seen.writes, took)
	default:
		t.seen.reads = append(t.seen.reads, took)
	}
	if old {
		t.seen.old++
	}
}

// take returns what the clients have seen since the last call.
func (t *traffic) take() seen {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.seen
	t.seen = seen{}
	return s
}

// end stops the traffic, and waits for its last answers.
func (t *traffic) end() {
	t.stop()
	t.wg.Wait()
}
