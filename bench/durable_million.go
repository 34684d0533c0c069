package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
)

// manyKeys writes to the storage of durable keys in the name of their owners. Without the proxy and the service, it fills a
// million keys in a minute, and their constant cost does not dilute the store's.
type manyKeys struct {
	*counterCluster
	shards  []ownedShard
	storage map[string]ownerStorage // by instance
	// counts has each key's count, which is also its revision. So each write checks that the key's last one was kept.
	counts []int
}

// ownerStorage is where an instance reaches its keys.
type ownerStorage struct {
	conn                   *paceConn
	address, authorization string
}

// measureMillion gives every key a value, and an alarm that stays waiting. It compares the cost of a write in two clusters
// that take turns, and then lets alarms ring in the larger one.
func measureMillion(ctx context.Context, o *durableOptions, r *report) error {
	var sides [2]*manyKeys
	for n, count := range []int{o.keys / 10, o.keys} {
		c, err := o.startCounters(ctx)
		if err != nil {
			return err
		}
		defer c.close()

		began := time.Now()
		if sides[n], err = storeManyKeys(ctx, c, count); err != nil {
			return err
		}
		o.log("  %d keys are stored after %s", count, time.Since(began).Round(time.Second))
	}

	if err := compareSizes(ctx, o, sides, r); err != nil {
		return err
	}
	if err := errors.Join(sides[0].verify(), sides[1].verify()); err != nil {
		return err
	}
	return sides[1].measureAlarms(ctx, o, r)
}

func storeManyKeys(ctx context.Context, c *counterCluster, count int) (*manyKeys, error) {
	m, err := newManyKeys(ctx, c, count)
	if err != nil {
		return nil, err
	}
	return m, spread(fillClients, count, func(_, n int) error { return errors.Join(ctx.Err(), m.create(n)) })
}

// newManyKeys finds the owners' storage, and writes nothing yet.
func newManyKeys(ctx context.Context, c *counterCluster, count int) (*manyKeys, error) {
	m := &manyKeys{counterCluster: c, storage: map[string]ownerStorage{}, counts: make([]int, count)}
	instances, err := c.healthy(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range instances {
		if m.storage[i.ID], err = storageOf(i.PID); err != nil {
			return nil, err
		}
	}

	m.shards, err = c.shards(ctx, counterGroup)
	return m, err
}

// create gives a key its first value, and an alarm in one to two days.
func (m *manyKeys) create(n int) error {
	const day = 86_400
	return m.write(n, fmt.Sprintf(`,"alarm":%d`, day+rand.N(day)))
}

// storageOf reads an instance's variables.
func storageOf(pid int) (ownerStorage, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	if err != nil {
		return ownerStorage{}, err
	}
	variables := map[string]string{}
	for entry := range strings.SplitSeq(string(text), "\x00") {
		name, value, _ := strings.Cut(entry, "=")
		variables[name] = value
	}

	address, err := url.Parse(variables["PACELINE_STATE"])
	if err != nil {
		return ownerStorage{}, err
	}
	return ownerStorage{newPaceConn(address.Host, fillClients), address.String(), "Bearer " + variables["PACELINE_TOKEN"]}, nil
}

// write adds one to a key; more are further fields of the body. Only one goroutine at a time may write to a key.
func (m *manyKeys) write(n int, more string) error {
	name := counterKey(n)
	shard := m.shards[shardOfCounter(name)]
	storage := m.storage[shard.Owner]

	req := fasthttp.AcquireRequest()
	defer fasthttp.ReleaseRequest(req)
	req.Header.SetMethod(http.MethodPost)
	req.Header.Set("Authorization", storage.authorization)
	req.SetRequestURI(fmt.Sprintf("%s/%d/k-%s", storage.address, shard.Epoch, name))
	req.AppendBodyString(fmt.Sprintf(`{"revision":%d,"values":{"count":%d}%s}`, m.counts[n], m.counts[n]+1, more))
	if err := storage.conn.do(req, writeDeadline); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}

	m.counts[n]++
	return nil
}

// compareSizes sums the CPU time over all turns, because a large heap is collected seldom.
func compareSizes(ctx context.Context, o *durableOptions, sides [2]*manyKeys, r *report) error {
	var used [2]time.Duration
	perTurn := o.keys / 100
	for turn := range measuredTurns {
		for k := range sides {
			n := (k + turn) % len(sides)
			cpu, err := sides[n].cpuDuring(o.profiles, fmt.Sprintf("keys-%d-turn%d", len(sides[n].counts), turn+1), func() error {
				return sides[n].writeRandom(perTurn)
			})
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			used[n] += cpu
		}
	}

	for n, m := range sides {
		rss, err := m.cluster.rss()
		if err != nil {
			return err
		}
		r.add(ours, key{"million", fmt.Sprintf("CPU a write to the storage, %d keys", len(m.counts)), "µs", median}, perRequest(used[n], measuredTurns*perTurn))
		r.add(ours, key{"million", fmt.Sprintf("RSS a node, %d keys", len(m.counts)), "MiB", median}, rss)
	}
	r.add(ours, key{"million", "CPU a write, to that with a tenth of the keys", "×", median}, float64(used[1])/float64(used[0]))
	return nil
}

// writeRandom gives each client its own keys.
func (m *manyKeys) writeRandom(writes int) error {
	return spread(saturationConns, writes, func(client, _ int) error {
		return m.write(rand.N(len(m.counts)/saturationConns)*saturationConns+client, "")
	})
}

// verify reads a sample of the keys through the service.
func (m *manyKeys) verify() error {
	return spread(saturationConns, dueAlarms, func(client, _ int) error {
		n := rand.N(len(m.counts))
		stored, err := m.count(http.MethodGet, client, counterKey(n))
		if err == nil && stored != int64(m.counts[n]) {
			return fmt.Errorf("%s has a count of %d after %d writes", counterKey(n), stored, m.counts[n])
		}
		return err
	})
}

// measureAlarms measures the idle cost of the waiting alarms, then moves some to the next seconds. Each of those must ring.
func (m *manyKeys) measureAlarms(ctx context.Context, o *durableOptions, r *report) error {
	idle, err := m.cpuDuring(o.profiles, "idle", func() error { return pause(ctx, regressIdle) })
	if err != nil {
		return err
	}
	r.add(ours, key{"million", "idle CPU, a node with its instance", "ms/s", median}, ms(idle)/regressIdle.Seconds()/nodes)

	first := time.Now().Add(alarmLead).Truncate(time.Millisecond)
	due := func(n int) time.Time { return first.Add(time.Duration(n) * time.Second / alarmRate) }
	err = spread(saturationConns, dueAlarms, func(_, n int) error {
		return m.write(n, fmt.Sprintf(`,"alarm":%q`, due(n).UTC().Format(time.RFC3339Nano)))
	})
	if err != nil {
		return err
	}

	if _, err := m.cpuDuring(o.profiles, "alarms", func() error { return pause(ctx, time.Until(due(dueAlarms))) }); err != nil {
		return err
	}
	rung, err := m.awaitAlarms(ctx)
	if err != nil {
		return err
	}

	var delays []time.Duration
	for n := range dueAlarms {
		at, hasRung := rung[counterKey(n)]
		if !hasRung {
			return fmt.Errorf("the alarm of %s has not rung, but another has that was not due", counterKey(n))
		}
		delays = append(delays, at.Sub(due(n)))
	}
	slices.Sort(delays)
	r.add(ours, key{"million", fmt.Sprintf("an alarm's delay at %d a second, p50", alarmRate), "ms", median}, ms(quantile(delays, 0.5)))
	r.add(ours, key{"million", fmt.Sprintf("an alarm's delay at %d a second, p99", alarmRate), "ms", median}, ms(quantile(delays, 0.99)))
	return nil
}

// awaitAlarms returns when the instances have got each key's alarm.
func (m *manyKeys) awaitAlarms(ctx context.Context) (map[string]time.Time, error) {
	rung := map[string]time.Time{}
	return rung, await(ctx, "the alarms", func() error {
		instances, err := m.healthy(ctx)
		for _, i := range instances {
			var own map[string]time.Time
			err = errors.Join(err, callAPI(ctx, &http.Client{Timeout: attemptDeadline}, i.Address, http.MethodGet, "/alarms", nil, &own))
			maps.Copy(rung, own)
		}

		if err == nil && len(rung) < dueAlarms {
			return fmt.Errorf("%d of %d have rung", len(rung), dueAlarms)
		}
		return err
	})
}
