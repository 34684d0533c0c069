package resp_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// inManyShards runs a test whose default keyspace has 1024 shards, and divides transactions among them.
func inManyShards(t *testing.T, test func(*testing.T, *ports)) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 1024, Transactions: fsm.PerShard}})
		test(t, p)
	})
}

func TestReadersNeverSeeHalfATransferByDefault(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Start("n2", &storetest.Disk{})
		p.world.Start("n3", &storetest.Disk{})
		exchange(t, p, "MSET a 500 b 500", "+OK")
		if k, _ := p.world.State().Keyspaces.Get("default"); k.Shards != 1 || k.Replicas != 3 || !k.IsAtomic() {
			t.Fatalf("the first command has created %+v", k)
		}

		writer, reader := p.dial("writer", p.plain), p.dial("reader", p.plain)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for n := range 250 {
				got, err := ask(writer, fmt.Sprintf("MULTI\r\nDECR a\r\nINCR b\r\nEXEC\r\nMSET a %d b %d\r\n", 500+n, 500-n), 5)
				if err != nil || strings.Contains(got, "-") {
					t.Errorf("a transfer: %q, %v", got, err)
					return
				}
			}
		})

		balance := regexp.MustCompile(`"\d+"`)
		for range 250 {
			got, err := ask(reader, "MULTI\r\nGET a\r\nGET b\r\nEXEC\r\nMGET a b\r\n", 5)
			var a, b, c, d int
			_, missing := fmt.Sscanf(strings.Join(balance.FindAllString(got, -1), ""), `"%d""%d""%d""%d"`, &a, &b, &c, &d)
			if err != nil || missing != nil || a+b != 1000 || c+d != 1000 {
				t.Fatalf("the balances: %q, %v", got, err)
			}
		}
	})
}

// The keys a and b are in two shards.
func TestWhatCannotBeAtomicIsRefused(t *testing.T) {
	const refusal = "-CROSSSLOT …nothing was executed…paceline keyspace update default --transactions per-shard"
	for name, c := range map[string]struct {
		keyspace fsm.Keyspace
		a, b     string
		remedy   func(*ports)
	}{
		"opt out":      {fsm.Keyspace{Shards: 16}, "a", "b", optOut},
		"one shard":    {fsm.Keyspace{Shards: 16}, "a", "b", func(p *ports) { p.world.Reshard("default", fsm.Layout{Shards: 1}) }},
		"ranges":       {fsm.Keyspace{Strategy: fsm.ByRange, Splits: []string{"{t}b"}}, "{t}a", "{t}b", optOut},
		"multi-writer": {fsm.Keyspace{Shards: 16, Replication: fsm.Multi}, "{t}a", "{t}b", optOut},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, p *ports) {
				c.keyspace.Name = "default"
				p.world.Must(fsm.PutKeyspace{Keyspace: c.keyspace})
				keys := strings.NewReplacer("$a", c.a, "$b", c.b).Replace
				client, listener := newPeer(p.dial("a", p.plain)), newPeer(p.dial("b", p.plain))
				listener.do(t, "SUBSCRIBE news", "*3 $9 subscribe $4 news :1")
				client.exec(t, keys("SET $a 0 | MSET $a 0 $a 1"), "*2 +OK +OK")

				client.do(t, keys("SET $b 1 | MSET $a 2 $b 2"), "+OK", refusal)
				for _, commands := range []string{"SET $a 2 | SET $b 2 | PUBLISH news x", "GET $a | GET $b", "MGET $a $b", "DEL $a $b", "SET $a 2 | MSET $a 2 $b 2"} {
					client.exec(t, keys(commands), refusal)
				}
				client.do(t, keys("MGET $a $b | EXISTS $a $b | DEL $a $b"), "*2 $1 1 $1 1", ":2", ":2")
				listener.do(t, "PING", "*2 $4 pong …") // a message would come first

				c.remedy(p)
				client.do(t, keys("MSET $a 3 $b 3"), "+OK")
				client.exec(t, keys("SET $a 4 | GET $b"), "*2 +OK $1 3")
			})
		})
	}
}

func TestTheRemedyFitsTheKeyspace(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 4, Strategy: fsm.ByDirectory, Directory: map[string]int{"a": 0, "b": 3}}})
		client := newPeer(p.dial("a", p.plain))
		client.do(t, "MSET a 1 b 1", "-CROSSSLOT …paceline keyspace reshard default --shards 1 --strategy hash;…")

		k, _ := p.world.State().Keyspaces.Get("default")
		p.world.Reshard("default", k.CompleteLayout(fsm.Layout{Shards: 1, Strategy: fsm.ByHash}))
		client.do(t, "MSET a 1 b 1", "+OK")

		client.do(t, "AUTH carts x | RENAME a b", "+OK", "-CROSSSLOT …common {tag}, or use a keyspace with one shard and --replication primary")
	})
}

func optOut(p *ports) {
	p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Transactions: fsm.PerShard}})
}

func TestTagsKeepATransactionInOneShard(t *testing.T) {
	inKeyspace(t, fsm.Layout{Shards: 16}, fsm.Atomic, func(t *testing.T, p *ports) {
		client := newPeer(p.dial("b", p.plain))
		client.do(t, "MSET a 1 b 1", "-CROSSSLOT …give them a common {tag}, or use one shard: paceline keyspace reshard default --shards 1;…")
		client.exec(t, "INCR {t}a | INCR {t}z", "*2 :2 :3")
	})
}

func TestASwitchNeverDividesAnAtomicCommand(t *testing.T) {
	for lines, want := range map[string]string{
		"MSET {t}a 3 {t}z 4":                   "-CROSSSLOT …",
		"MULTI | INCR {t}a | INCR {t}z | EXEC": "+OK | +QUEUED | +QUEUED | -CROSSSLOT …",
		"MULTI | MSET {t}a 3 {t}z 4 | EXEC":    "+OK | +QUEUED | -CROSSSLOT …",
		"MULTI | DEL {t}a {t}z | EXEC":         "+OK | +QUEUED | -CROSSSLOT …",
	} {
		inKeyspace(t, fsm.Layout{Shards: 1}, fsm.Atomic, func(t *testing.T, p *ports) {
			p.switchBeforeSending(parting)
			newPeer(p.dial("b", p.plain)).do(t, lines, strings.Split(want, " | ")...)
			exchange(t, p, "MGET {t}a {t}z", `2: "1" "2"`)
		})
	}
}
