package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// exec sends commands as a transaction, and compares the response to EXEC.
func (p *peer) exec(t *testing.T, commands, want string) {
	t.Helper()
	queued := slices.Repeat([]string{"+QUEUED"}, strings.Count(commands, " | ")+1)
	p.do(t, "MULTI | "+commands+" | EXEC", slices.Concat([]string{"+OK"}, queued, []string{want})...)
}

// repeated returns a command n times, with its number in the place of #.
func repeated(command string, n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = strings.ReplaceAll(command, "#", fmt.Sprint(i))
	}
	return strings.Join(list, " | ")
}

func sleep(d time.Duration) {
	time.Sleep(d) //archtest:ok virtual time
}

// The keys a, b and c are in three shards.
func TestTransactionsAcrossShards(t *testing.T) {
	type faults = map[string]*store.Answer
	for _, c := range []struct {
		commands     string
		faults       faults
		want, values string
	}{
		{"INCR a | INCR b", faults{"b": refused}, partly + "no leader", "$1 2 $1 1"},
		{"INCR a | INCR b", faults{"a": uncertain}, partly + "unknown outcome", "$1 1 $1 2"},
		{"INCR a | INCR b", faults{"a": refused, "b": refused}, "-CLUSTERDOWN no leader", "$1 1 $1 1"},
		{"INCR a | INCR b", faults{"a": refused, "b": uncertain}, "-ERR unknown outcome", "$1 1 $1 1"},
		{"GET a | INCR b", faults{"b": refused}, "-CLUSTERDOWN no leader", "$1 1 $1 1"},
		{"GET a | INCR b", faults{"a": refused}, partly + "no leader", "$1 1 $1 2"},
		{"INCR a | MSETNX b 1 c 1", nil, "-CROSSSLOT …", "$1 1 $1 1"},
	} {
		inManyShards(t, func(t *testing.T, p *ports) {
			a := newPeer(p.dial("a", p.plain))
			a.do(t, "MSET a 1 b 1", "+OK")
			p.faults.fault = func(command store.Command) *store.Answer { return c.faults[command.Key] }
			a.exec(t, c.commands, c.want)
			p.faults.fault = nil
			a.do(t, "MGET a b", "*2 "+c.values)
		})
	}
}

func TestWatchNeedsOneShard(t *testing.T) {
	inManyShards(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		for watched, commands := range map[string]string{"a b": "SET a 1", "a": "SET b 1", "b": "SET b 1 | SET a 1"} {
			a.do(t, "WATCH "+watched, "+OK")
			a.exec(t, commands, "-CROSSSLOT …")
		}
		a.do(t, "EXISTS a b", ":0")

		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "one", Shards: 1}})
		a.do(t, "AUTH one x | WATCH a b", "+OK", "+OK")
		a.exec(t, `MSETNX a 1 b 2 | EVAL "return redis.call('incrby', KEYS[1], redis.call('get', KEYS[2]))" 2 a b`, "*2 :1 :3")

		a.do(t, "WATCH a | AUTH default x | WATCH c | AUTH one x", "+OK", "+OK", "+OK", "+OK")
		a.exec(t, "INCR a", "*-1")

		a.do(t, "WATCH a", "+OK")
		if _, err := p.store.Split(t.Context(), "one", 16); err != nil {
			t.Fatal(err)
		}
		a.exec(t, "INCR a", "*-1")
		a.do(t, "MGET a b", "*2 $1 3 $1 2")
	})
}

func TestWatchAndExpiry(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SET k 1 PX 5 | WATCH k", "+OK", "+OK")
		sleep(10 * time.Millisecond)
		a.exec(t, "SET k 2", "*-1")

		a.do(t, "WATCH k | SET k 1 PX 5", "+OK", "+OK") // it is absent before and after
		sleep(10 * time.Millisecond)
		a.exec(t, "SET k 2", "*-1")

		a.do(t, "SET k 1 PX 5", "+OK") // it has expired before
		sleep(10 * time.Millisecond)
		a.do(t, "WATCH k", "+OK")
		a.exec(t, "SET k 2", "*1 +OK")
	})
}

func TestWatchOutlivesATombstone(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 1}})
		a, b := newPeer(p.dial("a", p.plain)), newPeer(p.dial("b", p.plain))
		a.do(t, "WATCH k", "+OK")
		b.do(t, "SET k 1 | DEL k", "+OK", ":1")

		sleep(11 * time.Minute)
		for range 200 { // the cleaner drops tombstones when the log has grown
			b.do(t, "SET garbage 1", "+OK")
		}
		sleep(10 * time.Second)
		a.exec(t, "SET k 2", "*-1")

		a.do(t, "WATCH k", "+OK")
		a.exec(t, "SET k 2", "*1 +OK")
	})
}

func TestWatchAfterAShardHasLostItsData(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Start("n2", &storetest.Disk{})
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 16, Replicas: 1, InMemory: true}})
		key := p.keyOn(t, "n2")
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "WATCH "+key+" | SET "+key+" 1", "+OK", "+OK")

		p.world.Start("n2", p.world.Kill("n2"))
		sleep(time.Minute)
		a.exec(t, "SET "+key+" 2", "*-1")

		a.do(t, "WATCH "+key, "+OK")
		a.exec(t, "SET "+key+" 2", "*1 +OK")
	})
}

func TestWatchSurvivesALeaderChange(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Start("n2", &storetest.Disk{})
		p.world.Start("n3", &storetest.Disk{})
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 16}})
		tag := "{" + p.keyOn(t, "n2") + "}"
		a, b := newPeer(p.dial("a", p.plain)), newPeer(p.dial("b", p.plain))
		a.do(t, "SET "+tag+"k 1 | WATCH "+tag+"k "+tag+"absent", "+OK", "+OK")
		b.do(t, "WATCH "+tag+"gone | SET "+tag+"gone 1 | DEL "+tag+"gone", "+OK", "+OK", ":1")

		p.world.Kill("n2")
		sleep(10 * time.Second)
		a.exec(t, "INCR "+tag+"k", "*1 :2")
		b.exec(t, "INCR "+tag+"k", "*-1")
	})
}

// keyOn returns a key of the default keyspace whose shard a node leads.
func (p *ports) keyOn(t *testing.T, node string) string {
	t.Helper()
	sleep(10 * time.Second)
	st := p.world.State()
	k, _ := st.Keyspaces.Get("default")
	for n := range 1000 {
		shard, _ := sharding.ShardOf(k, fmt.Sprint(n))
		if row, _ := st.ReplicasAt(k.Name, shard); st.NodeWith(row.Leader) == node {
			return fmt.Sprint(n)
		}
	}
	t.Fatalf("%s leads no shard", node)
	return ""
}

func TestFailedWatchGuardsTheTransaction(t *testing.T) {
	const aborted = "-EXECABORT Transaction discarded because an earlier WATCH has failed."
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		refuseOnce := func(command, want string) {
			p.faults.fault = func(store.Command) *store.Answer { return refused }
			a.do(t, command, want)
			p.faults.fault = nil
		}

		refuseOnce("WATCH k", "-CLUSTERDOWN no leader")
		a.exec(t, "SET k 1", aborted)

		refuseOnce("WATCH k", "-CLUSTERDOWN no leader")
		a.do(t, "WATCH k | MULTI | SET k 1", "+OK", "+OK", "+QUEUED")
		refuseOnce("EXEC", "-EXECABORT Transaction discarded because of: no leader")

		a.do(t, "WATCH "+strings.ReplaceAll(repeated("{k}#", 1001), " | ", " "), "-ERR at most 1000 keys …")
		a.exec(t, "SET k 1", aborted)
		a.do(t, "GET k", "$-1")

		a.do(t, "AUTH carts x | WATCH k", "+OK", "-ERR WATCH is not supported…")
		a.exec(t, "SET k 1", aborted)
		a.exec(t, "SET k 1 | INCR k | GET k", "*3 +OK -ERR not supported… $1 1")
	})
}

func TestFailedScriptRollsBackOnlyItself(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		a.exec(t, `SET k 1 | EVAL "redis.call('set', KEYS[1], 5) error('no')" 1 k | INCR k`, "*3 +OK -ERR … :2")
		a.do(t, "GET k", "$1 2")
	})
}

func TestLimitsOfTransactions(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SETRANGE {k}big 1048575 x", ":1048576")
		a.exec(t, "SET k 1 | "+repeated("GET {k}big", 100), "-EXECABORT the transaction was rolled back, because its responses …")
		a.exec(t, "SET k 1 | "+repeated("SETRANGE {k}# 1048575 x", 10), "-EXECABORT the transaction was rolled back, because it writes …")
		a.exec(t, "SET k 1 | "+repeated("SETRANGE {k}big 0 x", 70), "-EXECABORT the transaction was rolled back, because it writes …")
		a.do(t, "MULTI | SET k 1 | FLUSHDB | EXEC", "+OK", "+QUEUED", "-ERR Command not allowed inside a transaction", "-EXECABORT …")

		for command, fit := range map[string]int{"INCR k": 10_000, "SET k " + strings.Repeat("x", 1<<20): 3} {
			a.do(t, "MULTI", "+OK")
			for range fit {
				a.do(t, command, "+QUEUED")
			}
			a.do(t, command, "-ERR the transaction is too large…")
			a.do(t, "INCR k | EXEC", "+QUEUED", "-EXECABORT …")
		}
		a.do(t, "DBSIZE", ":1")
	})
}

// This one runs in real time: virtual time stands still while a command works. Each MGET copies 3 MiB before it fails.
func TestSlowTransactionsAreRolledBack(t *testing.T) {
	w := storetest.New(t, resp.NewCommands(), "n1")
	defer w.Close()
	w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "one", Shards: 1}})
	s := w.Nodes()["n1"].Store
	if _, err := s.Put(t.Context(), "one", "k", make([]byte, store.MaxValue), 0, nil); err != nil {
		t.Fatal(err)
	}

	k := []byte("k")
	steps := slices.Repeat([][]byte{[]byte(resp.Encode("mget", k, k, k))}, 20_000)
	steps[0] = nil // no watches
	answer := s.Do(t.Context(), "one", store.Command{Key: "k", Text: resp.Encode("shard.block", steps...)})[0]

	if !strings.HasPrefix(string(answer.Text), "-EXECABORT the transaction was rolled back, because it ran for more than") {
		t.Errorf("%.200q, %v", answer.Text, answer.Err)
	}
}

// A transaction of small commands takes as much memory as one large command.
func TestLargeTransactionsTakeTurns(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.plain))
		expectBuffers := func(want int64) {
			t.Helper()
			synctest.Wait()
			if got := p.faults.buffers.Load(); got != want {
				t.Errorf("%d buffers are reserved, want %d", got, want)
			}
		}

		set := "SET k " + strings.Repeat("x", store.LargeRequest/2)
		a.do(t, "MULTI", "+OK")
		a.do(t, set, "+QUEUED")
		expectBuffers(0)

		for range 2 {
			a.do(t, set, "+QUEUED")
			expectBuffers(1)
		}

		a.do(t, "EXEC", "*3 +OK +OK +OK")
		expectBuffers(0)
	})
}

func TestTransactionsAndTokens(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.cluster))
		a.do(t, "MULTI | UNWATCH | EXEC", "+OK", "-NOAUTH …", "-EXECABORT …")
		a.do(t, "AUTH a-token-that-reads | MULTI | SET k 1 | EXEC", "+OK", "+OK", "-NOPERM …", "-EXECABORT …")

		a.do(t, "AUTH "+token+" | MULTI | SET k 1", "+OK", "+OK", "+QUEUED")
		p.revoked.Store(true)
		sleep(time.Minute)
		a.do(t, "EXEC", "-NOAUTH …")
		newPeer(p.dial("b", p.plain)).do(t, "GET k", "$-1")
	})
}

// go-redis repeats a whole pipeline whose first response is CLUSTERDOWN.
func TestPipelinesAreNotInvitedToRepeat(t *testing.T) {
	const notExecuted = "-ERR this command was not executed, but later ones of its pipeline may have been: no leader"
	inCluster(t, func(t *testing.T, p *ports) {
		p.faults.fault = func(c store.Command) *store.Answer {
			if c.Key != "a" {
				return nil
			}
			sleep(time.Second)
			return refused
		}
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "INCR a", "-CLUSTERDOWN no leader")
		a.do(t, "INCR a | GET b", "-CLUSTERDOWN no leader", "$-1")
		a.do(t, "GET a | INCR b | INCR a", notExecuted, ":1", "-CLUSTERDOWN no leader")
		a.do(t, "GET a | HELLO 3 | INCR b | GET c", notExecuted, "%7 …", ":2", "_")

		// The rest of the pipeline arrives while the first command waits.
		a.send(t, "INCR a")
		go func() { _, _ = a.Write([]byte("INCR b\r\n")) }()
		a.expect(t, notExecuted, ":3")
	})
}

func TestTransactionsAboveTheQuota(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 1, QuotaMiB: 1}})
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SETRANGE a 900000 x", ":900001")
		a.send(t, "SETRANGE b 900000 x")
		a.expect(t, "…")
		sleep(5 * time.Second)

		a.exec(t, "INCR n | SETRANGE c 900000 x | PUBLISH c x", "-OOM …")
		a.do(t, "EXISTS n c | WATCH a", ":0", "+OK")
		a.exec(t, "DEL a | UNLINK b | GET n", "*3 :1 :… $-1")
		p.expectMetric(t, "published_total", 0)
	})
}
