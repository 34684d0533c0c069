package resp_test

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestALargeMGetInOneShard(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		client := newPeer(p.dial("a", p.plain))
		want := "*8 $-1"
		for key := range strings.FieldsSeq("a b c d e f g") {
			value := strings.Repeat(key, store.MaxValue)
			client.do(t, "SET "+key+" "+value, "+OK")
			want += fmt.Sprintf(" $%d %s", len(value), value)
		}

		client.exec(t, "MGET a b c d", "*1 -ERR the values exceed 3145728 bytes in total")
		client.do(t, "MGET"+strings.Repeat(" a", 300), "-ERR the values exceed 256 MiB in total; …")

		for _, commands := range []string{"MGET none a b c d e f g", "MGET none a b c d e f g | SET g later"} {
			client.send(t, commands)
			if got, err := client.receive(); err != nil || got != want {
				t.Errorf("%s: %d of %d bytes: %.100s, %v", commands, len(got), len(want), got, err)
			}
		}
		client.expect(t, "+OK")
	})
}

// withLargeValue runs a test with a client, and the key "a" of the largest size.
func withLargeValue(t *testing.T, test func(t *testing.T, p *ports, client *peer)) {
	inCluster(t, func(t *testing.T, p *ports) {
		client := newPeer(p.dial("a", p.plain))
		client.do(t, "SET a "+strings.Repeat("a", store.MaxValue), "+OK")
		test(t, p, client)
	})
}

// expectLarge reads a response with count copies of that value, without keeping it.
func (p *peer) expectLarge(t *testing.T, count int) {
	t.Helper()
	_ = p.SetReadDeadline(time.Now().Add(time.Minute))
	if head, err := p.in.ReadString('\n'); head != fmt.Sprintf("*%d\r\n", count) {
		t.Fatalf("got %q (%v), want %d values", head, err, count)
	}

	size := len(fmt.Sprintf("$%d\r\n\r\n", store.MaxValue)) + store.MaxValue
	if _, err := io.CopyN(io.Discard, p.in, int64(count*size)); err != nil {
		t.Fatal(err)
	}
}

func TestEachStepOfALargeMGetHasItsOwnDeadline(t *testing.T) {
	for next, want := range map[string]string{"DBSIZE": ":1", "SET b 1": "+OK", "EXISTS a": ":1"} {
		withLargeValue(t, func(t *testing.T, p *ports, client *peer) {
			p.faults.latency = time.Second
			client.send(t, "MGET a a a a a a a a | "+next)
			client.expectLarge(t, 8)
			client.expect(t, want)
		})
	}
}

func TestNoCommandOvertakesALargeMGet(t *testing.T) {
	for _, next := range []string{"GETDEL n", "GET n"} {
		withLargeValue(t, func(t *testing.T, p *ports, client *peer) {
			requests := 0
			p.faults.before = func() { // n counts the requests: the whole MGET, and then its halves
				if requests++; requests <= 3 {
					p.store.Do(t.Context(), "default", incrementOfN(t, p))
				}
			}

			client.send(t, "MGET a a a a | "+next)
			client.expectLarge(t, 4)
			client.expect(t, "$1 3")
		})
	}
}

func incrementOfN(t *testing.T, p *ports) store.Command {
	k, err := p.store.Keyspace(t.Context(), "default")
	if err != nil {
		t.Error(err)
		return store.Command{}
	}
	return store.Command{Keyspace: k.ID, Key: "n", Text: resp.Encode("incr", []byte("n"))}
}

func TestPipelinedMGetsHaveALimitEachAndAreSentOneByOne(t *testing.T) {
	withLargeValue(t, func(t *testing.T, p *ports, client *peer) {
		const count, each = 9, 32 // more than 256 MiB together
		var requests atomic.Int64
		p.faults.before = func() { requests.Add(1) }

		client.send(t, repeated("MGET"+strings.Repeat(" a", each), count))
		synctest.Wait()
		if n := requests.Load(); n > each {
			t.Errorf("%d requests before the client has read the first response", n)
		}
		for range count {
			client.expectLarge(t, each)
		}
	})
}
