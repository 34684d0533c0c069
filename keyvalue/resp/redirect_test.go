package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// During a hand-over, the old leader may learn of the change first. If the next leader redirected
// to it, a client would use up its attempts between the two.
func TestTheNextLeaderForwardsInsteadOfRedirecting(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		w := p.world
		w.Start("n2", &storetest.Disk{})
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 16, Replicas: 1}})

		ledByN2 := func(r fsm.Replicas) bool {
			return w.State().NodeWith(r.Leader) == "n2" && r.Target[0] == "n2"
		}
		w.Until("n2 leads a shard", func() bool { return slices.ContainsFunc(w.State().ReplicasOf("default"), ledByN2) })
		shard := slices.IndexFunc(w.State().ReplicasOf("default"), ledByN2)
		key := keyOfShard(t, w.State(), shard)

		conn := p.dial("client", p.cluster)
		request := fmt.Sprintf("AUTH %s\r\nSET %s v\r\n", token, key)
		if got, err := ask(conn, request, 2); err != nil || !strings.Contains(got, "MOVED") {
			t.Fatalf("before the hand-over: %q, %v", got, err)
		}

		// n2 does not get to hand the shard over, so n1's state keeps naming it as the leader.
		release := make(chan struct{})
		defer close(release)
		w.Nodes()["n2"].Delay.Store(new(func(fsm.Command) { <-release }))
		w.Must(fsm.DrainNode{Node: "n2", Drain: true})
		w.Until("n1 is to lead", func() bool { return w.State().ReplicasOf("default")[shard].Target[0] == "n1" })

		if got, err := ask(conn, "GET "+key+"\r\n", 1); err != nil || strings.Contains(got, "MOVED") {
			t.Errorf("during the hand-over: %q, %v", got, err)
		}
	})
}

func TestARedirectionWritesAddressesAsRedisDoes(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1:7706":   "MOVED 12182 10.0.0.1:7706",
		"db.example:7706": "MOVED 12182 db.example:7706",
		"[fd00::1]:7706":  "MOVED 12182 fd00::1:7706",
	} {
		if got := resp.MovedError([]byte("foo"), address); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// keyOfShard returns a key of a shard of the keyspace default.
func keyOfShard(t *testing.T, st *fsm.State, shard int) string {
	t.Helper()
	keyspace, _ := st.Keyspaces.Get("default")
	for n := range 1000 {
		if at, _ := sharding.ShardOf(keyspace, fmt.Sprint(n)); at == shard {
			return fmt.Sprint(n)
		}
	}

	t.Fatalf("no key is in shard %d", shard)
	return ""
}

// Cluster clients add up the DBSIZE of all nodes in their map.
func TestSizeOnTheClusterPort(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		w := p.world
		w.Start("n2", &storetest.Disk{})
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 16, Replicas: 1}})
		w.Until("each node leads half of the shards", func() bool {
			led := map[string]int{}
			for _, r := range w.State().ReplicasOf("default") {
				led[w.State().NodeWith(r.Leader)]++
			}
			return led["n1"] == 8 && led["n2"] == 8
		})
		for shard := range 16 {
			exchange(t, p, "SET "+keyOfShard(t, w.State(), shard)+" v", "+OK")
		}

		expect := func(when, want string) {
			t.Helper()
			got, err := ask(p.dial("cluster", p.cluster), "AUTH "+token+"\r\nDBSIZE\r\n", 2)
			if fields := strings.Fields(got); err != nil || !slices.Equal(fields, []string{"+OK", want}) {
				t.Errorf("%s: %q, %v; want %s", when, got, err, want)
			}
		}
		expect("beside n2", ":8")
		exchange(t, p, "DBSIZE", ":16")

		p.disconnected.Store(true)
		expect("when the map lacks n2", ":16")
	})
}
