package resp_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func (p *ports) assign(keyspace string, database int) {
	p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: keyspace, Shards: 1, Database: &database}})
}

func TestSelect(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.assign("cache", 20)
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SET k 0 | SELECT 20 | GET k | SET k 20 | CLIENT INFO", "+OK", "+OK", "$-1", "+OK", "$… db=20 …")
		a.do(t, "AUTH x | GET k | SELECT 0 | GET k", "+OK", "$2 20", "+OK", "$1 0")
		a.do(t, "AUTH cache x | SELECT 0 | GET k", "+OK", "+OK", "$2 20")
		a.do(t, "SELECT 20 | RESET | GET k", "+OK", "+RESET", "$1 0")
		a.do(t, "CONFIG GET databases", "*2 $9 databases $2 21")

		a.do(t, "SELECT x | SELECT -1 | SELECT 256", "-ERR value is not an integer…", "-ERR DB index is out of range", "-ERR DB index is out of range")
		a.do(t, "SELECT 1 | FLUSHDB | GET k", "-ERR DB index is out of range: no keyspace …", "-ERR the last SELECT has failed…", "$1 0")
		a.do(t, "SELECT 0 | FLUSHDB | SELECT 20 | DBSIZE", "+OK", "+OK", "+OK", ":1")
	})
}

func TestSelectNeedsTheRight(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.assign("default", 1)
		p.assign("cache", 2)
		a := newPeer(p.dial("a", p.cluster))
		a.do(t, "SELECT 1", "-NOAUTH …")
		a.do(t, "AUTH a-token-that-reads | SELECT 2 | SELECT 1 | GET k | SET k 1", "+OK", "-NOPERM …", "+OK", "$-1", "-NOPERM …")

		// Another token does not inherit the database of the one before it.
		a.do(t, "AUTH "+token+" | SELECT 2 | AUTH a-token-that-reads | GET k", "+OK", "+OK", "+OK", "-NOPERM …")
	})
}

func TestSelectClosesWhenItCannotTell(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.assign("cache", 1)
		a, b := newPeer(p.dial("a", p.plain)), newPeer(p.dial("b", p.cluster))
		b.do(t, "AUTH "+token, "+OK")

		p.view.isUnsure.Store(true)
		a.do(t, "SELECT 1 | SET k 1", "-ERR cannot look up database 1: no leader")
		a.expectClosed(t)

		sleep(time.Minute)
		leaderless.Store(true)
		defer leaderless.Store(false)
		b.do(t, "SELECT 1", "-CLUSTERDOWN …")
		b.expectClosed(t)
	})
}

func TestConnectionsEndWhenTheirDatabaseMoves(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.assign("old", 1)
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "SELECT 1", "+OK")
		sleep(time.Minute)
		a.do(t, "SET k 1", "+OK")

		p.assign("old", 0)
		p.assign("new", 1)
		sleep(time.Minute)
		a.send(t, "SET k 2")
		a.expectClosed(t)
	})
}

func TestDurableKeysAreNotServed(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Group("lots", &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
		time.Sleep(time.Minute) //archtest:ok virtual time

		const refusal = `-ERR keyspace "lots-data": has durable keys…`
		a := newPeer(p.dial("a", p.plain))
		a.do(t, "AUTH lots-data x", "+OK")
		for _, command := range []string{"GET k", "MGET k l", "EXISTS k", "SCAN 0", "KEYS *", "DBSIZE", "WATCH k", "EVAL_RO return 1 k", "SET k 1"} {
			a.do(t, command, refusal)
		}
		a.do(t, "MULTI | GET k | EXEC", "+OK", "+QUEUED", refusal)
	})
}
