package resp_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// withTwoLeaders starts n2, and returns a key that n1 leads and one that n2 leads.
func withTwoLeaders(t *testing.T, w *storetest.World) (own, other string) {
	t.Helper()
	w.Start("n2", &storetest.Disk{})
	w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "default", Shards: 16, Replicas: 1}})

	ledBy := func(node string) int {
		return slices.IndexFunc(w.State().ReplicasOf("default"), func(r fsm.Replicas) bool {
			return w.State().NodeWith(r.Leader) == node && r.Target[0] == node
		})
	}
	w.Until("both lead", func() bool { return ledBy("n1") >= 0 && ledBy("n2") >= 0 })
	return keyOfShard(t, w.State(), ledBy("n1")), keyOfShard(t, w.State(), ledBy("n2"))
}

// dialAs connects to the cluster port as a client library.
func dialAs(t *testing.T, p *ports, name, library string) net.Conn {
	t.Helper()
	conn := p.dial(name, p.cluster)
	if _, err := ask(conn, fmt.Sprintf("AUTH %s\r\nCLIENT SETINFO LIB-NAME %s\r\n", token, library), 2); err != nil {
		t.Fatal(err)
	}
	return conn
}

// isMoved sends commands, one a line, and reports whether one was redirected.
func isMoved(t *testing.T, conn net.Conn, request string) bool {
	t.Helper()
	got, err := ask(conn, request+"\r\n", 1+strings.Count(request, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(got, "MOVED")
}

func TestClientsAreNotSentToALostNode(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		_, key := withTwoLeaders(t, p.world)
		conn := dialAs(t, p, "client", "redis-py")

		for _, isLost := range []bool{false, true, false} {
			p.disconnected.Store(isLost)
			if got := isMoved(t, conn, "GET "+key); got == isLost {
				t.Errorf("the leader is lost: %t; redirected: %t", isLost, got)
			}

			nodes, err := ask(conn, "CLUSTER NODES\r\n", 1)
			if named := strings.Count(nodes, " connected"); err != nil || (named == 1) != isLost {
				t.Errorf("the leader is lost: %t; CLUSTER NODES names %d nodes: %q, %v", isLost, named, nodes, err)
			}
		}
	})
}

func TestGoRedisIsPromptedToReloadAfterALoss(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		key, _ := withTwoLeaders(t, p.world)
		get := "GET " + key
		conns := map[string]net.Conn{"python": dialAs(t, p, "python", "redis-py")}
		for _, name := range []string{"first", "second", "watching", "late"} {
			conns[name] = dialAs(t, p, name, "go-redis(,go1.26)")
		}

		for _, step := range []struct {
			what          string
			isLost        bool
			after         time.Duration
			conn, request string
			want          bool
		}{
			{"before the loss", false, 0, "first", get, false},
			{"another library", true, time.Second, "python", get, false},
			{"a pipeline", true, 0, "first", get + "\r\n" + get, false},
			{"WATCH", true, 0, "watching", "WATCH " + key, false},
			{"after WATCH", true, 0, "watching", get, false},
			{"EXEC", true, 0, "watching", "MULTI\r\nEXEC", false},
			{"after EXEC, in the same callback", true, 0, "watching", get, false},
			{"after the loss", true, 0, "first", get, true},
			{"repeated on another connection", true, 0, "second", get, false},
			{"while last attempts arrive", true, time.Second, "second", get, false},
			{"a connection that was prompted", true, time.Second, "first", get, false},
			{"another connection, later", true, 0, "second", get, true},
			{"the client has reloaded by itself", true, time.Minute, "late", get, false},
			{"the node is back", false, time.Second, "first", get, false},
			{"lost again", true, time.Second, "first", get, true},
		} {
			p.disconnected.Store(step.isLost)
			<-time.After(step.after) // in virtual time
			if got := isMoved(t, conns[step.conn], step.request); got != step.want {
				t.Errorf("%s: redirected: %t, want %t", step.what, got, step.want)
			}
		}
	})
}

// A client that needs no map is served by the cluster port of such a keyspace, and would report a MOVED as an error.
func TestNoPromptWhereOneNodeHasAllSlots(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "single", Shards: 1, Replicas: 1}})
		withTwoLeaders(t, p.world)
		p.disconnected.Store(true)

		for _, keyspace := range []string{"carts", "single"} {
			conn := dialAs(t, p, keyspace, "go-redis(,go1.26)")
			if got, err := ask(conn, fmt.Sprintf("AUTH %s %s\r\n", keyspace, token), 1); err != nil || !strings.Contains(got, "OK") {
				t.Fatal(got, err)
			}

			for range 2 {
				if isMoved(t, conn, "GET k") {
					t.Errorf("%s: redirected", keyspace)
				}
				<-time.After(3 * time.Second)
			}
		}
	})
}

// The client repeats a redirected command after the pipeline. A later one for the same key must not be carried out before.
func TestALossDoesNotReorderAPipeline(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		_, key := withTwoLeaders(t, p.world)
		conn := dialAs(t, p, "client", "redis-py")

		if got, err := ask(conn, "SET "+key+" first\r\nSET "+key, 1); err != nil || !strings.Contains(got, "MOVED") {
			t.Fatal(got, err)
		}

		p.disconnected.Store(true)
		if !isMoved(t, conn, " second") {
			t.Error("the second command has overtaken the first")
		}
		if isMoved(t, conn, "GET "+key) {
			t.Error("the next request was sent to the lost node")
		}
	})
}
