package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func ranges(splits ...string) fsm.Layout { return fsm.Layout{Strategy: fsm.ByRange, Splits: splits} }

// parting has {t}a and {t}z, which have one slot, in two shards.
var parting = ranges("{t}m")

// inKeyspace runs a test whose keyspace has a layout, and the keys {t}a and {t}z.
func inKeyspace(t *testing.T, l fsm.Layout, transactions string, test func(*testing.T, *ports)) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: *(&fsm.Keyspace{Name: "default", Transactions: transactions}).WithLayout(l)})
		exchange(t, p, "MSET {t}a 1 {t}z 2", "+OK")
		test(t, p)
	})
}

// switchBeforeSending reshards between the grouping of the next commands and their sending.
func (p *ports) switchBeforeSending(layouts ...fsm.Layout) {
	p.faults.before = func() {
		if len(layouts) > 0 {
			p.world.Reshard("default", layouts[0])
			layouts = layouts[1:]
		}
	}
}

func TestCommandsThatMeetASwitch(t *testing.T) {
	const crossSlot = "-CROSSSLOT Keys in request don't hash to the same slot, so nothing was executed; use one shard: paceline keyspace reshard default --shards 1"
	const script = `EVAL "redis.call('set', KEYS[2], 3) return 7" 2 {t}a `
	for _, c := range []struct{ lines, want, values string }{
		{"MSET {t}a 3 {t}z 4", "+OK", `"3" "4"`},
		{"MGET {t}z {t}a {t}y", `3: "2" "1" nothing`, `"1" "2"`},
		{"DEL {t}a {t}z", ":2", "nothing nothing"},
		{"INCR {t}z\nMSET {t}a 5 {t}z 5\nINCR {t}z\nMGET {t}a {t}z", `:3 +OK :6 2: "5" "6"`, `"5" "6"`},
		{"RENAME {t}a {t}z\nINCR {t}z", crossSlot + " :3", `"1" "3"`},
		{"RENAME {t}a {t}b", "+OK", `nothing "2"`},
		{script + "{t}z", crossSlot, `"1" "2"`},
		{script + "{t}b", ":7", `"1" "2"`},
		{"MULTI\nINCR {t}z\nMSET {t}a 5 {t}z 5\nINCR {t}z\nEXEC", "+OK +QUEUED +QUEUED +QUEUED 3: :3 +OK :6", `"5" "6"`},
		{"MULTI\nINCR {t}z\nRENAME {t}a {t}z\nEXEC", "+OK +QUEUED +QUEUED " + crossSlot, `"1" "2"`},
		{"WATCH {t}a\nMULTI\nINCR {t}a\nEXEC", "+OK +OK +QUEUED -1:", `"1" "2"`},
		{"DBSIZE", ":2", `"1" "2"`},
		{"KEYS *", `2: "{t}a" "{t}z"`, `"1" "2"`},
		{"SCAN 0", `2: "0" 2: "{t}a" "{t}z"`, `"1" "2"`},
		{"FLUSHDB", "+OK", "nothing nothing"},
	} {
		// The second time, the number of shards stays, and the commands meet two switches.
		for _, layouts := range [][]fsm.Layout{{{Shards: 16}, parting}, {ranges("a"), ranges("b"), parting}} {
			inKeyspace(t, layouts[0], fsm.PerShard, func(t *testing.T, p *ports) {
				if strings.HasPrefix(c.lines, "WATCH") {
					layouts = layouts[:2]
				}
				p.switchBeforeSending(layouts[1:]...)
				exchange(t, p, c.lines, c.want)
				exchange(t, p, "GET {t}a\nGET {t}z", c.values)
			})
		}
	}
}

func TestSwitchAbortsWatchedTransactions(t *testing.T) {
	const transaction = "MULTI\nINCR {t}z\nEXEC"
	inKeyspace(t, ranges("a", "c"), fsm.PerShard, func(t *testing.T, p *ports) {
		exchange(t, p, "WATCH {t}z", "+OK")
		p.world.Reshard("default", ranges("b", "c"))
		exchange(t, p, transaction, "+OK +QUEUED -1:")

		exchange(t, p, "WATCH {t}z", "+OK")
		p.switchBeforeSending(ranges("a", "c"))
		exchange(t, p, transaction, "+OK +QUEUED -1:")

		exchange(t, p, "WATCH {t}z\n"+transaction, "+OK +OK +QUEUED 1: :3")
	})
}

func TestScanAcrossReshards(t *testing.T) {
	inKeyspace(t, fsm.Layout{Shards: 16}, fsm.PerShard, func(t *testing.T, p *ports) {
		const keys = 100
		for n := range keys {
			exchange(t, p, fmt.Sprint("SET k", n, " v"), "+OK")
		}

		layouts := []fsm.Layout{ranges("k5", "k7"), ranges("k1", "k2")}
		found := map[string]bool{}
		cursor := "0"
		for step := 0; step == 0 || cursor != "0"; step++ {
			out, err := ask(p.dial("a", p.plain), "SCAN "+cursor+" COUNT 1 MATCH k*\r\n", 1)
			fields := strings.Fields(strings.ReplaceAll(out, `"`, ""))
			if err != nil || len(fields) < 3 || step > 10 {
				t.Fatal(out, err)
			}

			cursor = fields[1]
			for _, key := range fields[3:] {
				found[key] = true
			}
			if step < len(layouts) {
				p.world.Reshard("default", layouts[step])
			}
		}
		if len(found) != keys {
			t.Errorf("found %d of %d keys", len(found), keys)
		}
	})
}

// Cluster clients accept neither an error nor a hole in the place of the slots that they had.
func TestSlotsAfterAReshard(t *testing.T) {
	inKeyspace(t, fsm.Layout{Shards: 16}, fsm.PerShard, func(t *testing.T, p *ports) {
		for _, to := range []fsm.Layout{{Shards: 1}, ranges("a", "b")} {
			p.world.Reshard("default", to)
			if out, err := ask(p.dial("a", p.plain), "CLUSTER NODES\r\n", 1); err != nil || !strings.Contains(out, "connected 0-16383") {
				t.Errorf("%+v: %s, %v", to, out, err)
			}
		}
	})
}

func TestRedirectsFollowAReshard(t *testing.T) {
	inKeyspace(t, fsm.Layout{Shards: 1}, fsm.PerShard, func(t *testing.T, p *ports) {
		w := p.world
		w.Start("n2", &storetest.Disk{})
		w.Reshard("default", fsm.Layout{Shards: 16})
		w.Until("each shard has its planned leader", func() bool {
			leaders := map[string]bool{}
			for _, r := range w.State().ReplicasOf("default") {
				if w.State().NodeWith(r.Leader) != r.Target[0] {
					return false
				}
				leaders[r.Target[0]] = true
			}
			return len(leaders) == 2
		})

		conn := p.dial("b", p.cluster)
		for shard, r := range w.State().ReplicasOf("default") {
			out, err := ask(conn, fmt.Sprintf("AUTH %s\r\nGET %s\r\n", token, keyOfShard(t, w.State(), shard)), 2)
			if err != nil || strings.Contains(out, "MOVED") != (r.Target[0] == "n2") {
				t.Errorf("shard %d on %s: %q, %v", shard, r.Target[0], out, err)
			}
		}
	})
}

// Slots say nothing about the shards of ranges or a directory, so each node serves all keys.
func TestClusterClientsWithoutHashing(t *testing.T) {
	directory := fsm.Layout{Strategy: fsm.ByDirectory, Shards: 16, Directory: map[string]int{"{t}a": 3}}
	for _, l := range []fsm.Layout{parting, directory} {
		inKeyspace(t, l, fsm.PerShard, func(t *testing.T, p *ports) {
			exchange(t, p, "CLUSTER SLOTS", "-ERR This instance has cluster support disabled")
		})

		inKeyspace(t, fsm.Layout{Shards: 16}, fsm.PerShard, func(t *testing.T, p *ports) {
			w := p.world
			w.Start("n2", &storetest.Disk{})
			w.Reshard("default", l)
			w.Until("n2 leads a shard", func() bool {
				return slices.ContainsFunc(w.State().ReplicasOf("default"), func(r fsm.Replicas) bool { return w.State().NodeWith(r.Leader) == "n2" })
			})

			out, err := ask(p.dial("b", p.cluster), "AUTH "+token+"\r\nGET {t}a\r\nGET {t}z\r\n", 3)
			if err != nil || out != "+OK\n\"1\"\n\"2\"\n" {
				t.Errorf("by %s: %q, %v", l.Strategy, out, err)
			}
		})
	}
}
