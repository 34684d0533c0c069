package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestKeysOfALargeShard(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		conn := p.dial("a", p.plain)
		var want []string
		for n := range 1000 { // 4 MB, which no single response of a shard can hold
			want = append(want, fmt.Sprintf("%04000d", n))
		}
		for keys := range slices.Chunk(want, 100) {
			exchange(t, p, "MSET "+strings.Join(keys, " 1 ")+" 1", "+OK")
		}

		for command, want := range map[string][]string{"KEYS *": want, "SCAN 0 COUNT 1000000": append([]string{"0"}, want...), "KEYS *999": want[999:]} {
			out, err := ask(conn, command+"\r\n", 1)
			var got []string
			for word := range strings.FieldsSeq(out) {
				if strings.HasPrefix(word, `"`) {
					got = append(got, strings.Trim(word, `"`))
				}
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %d of %d strings: %.100s, %v", command, len(got), len(want), out, err)
			}
		}
	})
}

func TestListsOfKeysHaveALimit(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		page := redcon.AppendBulk(redcon.AppendArray(nil, 1), make([]byte, 1<<20))
		endless := &store.Answer{Text: redcon.AppendBulkString(page, "next")}
		p.faults.fault = func(store.Command) *store.Answer { return endless }

		const refusal = "-ERR the matching keys take more than 256 MiB; …"
		newPeer(p.dial("a", p.plain)).do(t, "KEYS *", refusal)
	})
}

// fill writes keys, and returns them in order.
func fill(t *testing.T, p *ports, count int) (keys []string) {
	for n := range count {
		keys = append(keys, fmt.Sprintf("k%05d", n))
	}
	for some := range slices.Chunk(keys, 5000) {
		exchange(t, p, "MSET "+strings.Join(some, " 1 ")+" 1", "+OK")
	}
	return keys
}

func scanOnce(t *testing.T, client *peer, cursor string) (next string, keys []string) {
	t.Helper()
	client.send(t, "SCAN "+cursor+" COUNT 10")
	out, err := client.receive()
	words := strings.Fields(out)
	if err != nil || len(words) < 4 || words[0] != "*2" {
		t.Fatalf("%.100s, %v", out, err)
	}
	return words[2], slices.DeleteFunc(words[4:], func(word string) bool { return word[0] == '$' })
}

func TestScanPagesALargeShard(t *testing.T) {
	for _, shards := range []int{1, 2} {
		inCluster(t, func(t *testing.T, p *ports) {
			p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: shards, Transactions: fsm.PerShard}})
			want := fill(t, p, 50_000)
			clients := []*peer{newPeer(p.dial("b", p.plain)), newPeer(p.dial("c", p.cluster))}
			clients[1].do(t, "AUTH "+token, "+OK")

			var got []string
			for calls, cursor := 0, "0"; calls == 0 || cursor != "0"; calls++ {
				_, first := scanOnce(t, clients[0], cursor)
				var keys []string
				cursor, keys = scanOnce(t, clients[calls%2], cursor) // as after a timeout
				if len(keys) > 10_000 || calls > 6 || !slices.Equal(keys, first) {
					t.Fatalf("call %d has returned %d keys, and then %d", calls, len(first), len(keys))
				}
				got = append(got, keys...)
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("%d shards: found %d of %d keys", shards, len(got), len(want))
			}
		})
	}
}

func TestScanStartsOverWithoutItsBookmark(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		want := fill(t, p, 15_000)
		client := newPeer(p.dial("b", p.plain))
		cursor, _ := scanOnce(t, client, "0")

		p.world.Reshard("default", ranges("k00002"))
		if _, keys := scanOnce(t, client, cursor); len(keys) < 10 || !slices.Equal(keys[:10], want[:10]) {
			t.Errorf("%d keys: %.100s", len(keys), strings.Join(keys, " "))
		}
	})
}

func TestLargeShardsAreReadAndFlushedInSteps(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		fill(t, p, 25_000)
		steps := 0
		p.faults.before = func() {
			steps++
			time.Sleep(time.Second) //archtest:ok virtual time: all steps together take longer than a command may
		}

		client := newPeer(p.dial("b", p.plain))
		client.do(t, "KEYS k24999", "*1 $6 k24999")
		client.do(t, "FLUSHDB | DBSIZE", "+OK", ":0")
		if steps != 3+3+1 {
			t.Errorf("the commands took %d steps", steps)
		}

		if cursor, keys := scanOnce(t, client, "0"); cursor == "0" || len(keys) > 0 {
			t.Errorf("one step has passed all tombstones: cursor %s, %d keys", cursor, len(keys))
		}
	})
}

func TestSizeLeavesOutExpiredKeys(t *testing.T) {
	for _, keyspace := range []string{"default", "carts"} {
		inCluster(t, func(t *testing.T, p *ports) {
			client := newPeer(p.dial("a", p.plain))
			client.do(t, "AUTH "+keyspace+" x | SET a 1 | SET b 1 PX 2 | SET c 1 EX 100", "+OK", "+OK", "+OK", "+OK")
			time.Sleep(3 * time.Millisecond) //archtest:ok virtual time
			client.do(t, "DBSIZE", ":2")
		})
	}
}
