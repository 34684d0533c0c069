package resp_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestInfo(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.world.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cache", Shards: 16, Database: new(3), QuotaMiB: 2}})
		c := newPeer(p.dial("a", p.plain))

		c.do(t, "INFO keyspace nonsense | ROLE", `$… # Keyspace\r\n`, "*3 $6 master :0 *0")
		c.do(t, "MSET a 1 b 2 | SET c 3 EX 1000 | INFO KEYSPACE", "+OK", "+OK", `$… # Keyspace\r\ndb0:keys=3,expires=1\r\n`)
		c.do(t, "INFO stats", `$… # Stats\r\ntotal_connections_received:1\r\ntotal_commands_processed:6\r\nevicted_keys:0\r\n`)

		c.do(t, "SELECT 3 | SETRANGE a 9999 x", "+OK", ":10000")
		time.Sleep(5 * time.Second) //archtest:ok virtual time: the stores report
		c.do(t, "INFO", `$… # Server…uptime_in_seconds:5\r\n…connected_clients:1\r\n…db0:keys=3,expires=1\r\ndb3:keys=1,expires=0\r\n`)
		c.do(t, "INFO memory | CONFIG GET maxmemory",
			`$… # Memory\r\nused_memory:10…\r\nused_memory_human:9.…K\r\nmaxmemory:2097152\r\nmaxmemory_human:2.00M\r\nmaxmemory_policy:noeviction\r\n…`,
			"*2 $9 maxmemory $7 2097152")

		reader := newPeer(p.dial("reader", p.cluster))
		reader.do(t, "AUTH a-token-that-reads | INFO keyspace", "+OK", `$… # Keyspace\r\ndb0:keys=3,expires=1\r\n`)
		reader.do(t, "AUTH cache a-token-that-reads | INFO memory keyspace", "+OK", `$… # Memory\r\n\r\n# Keyspace\r\n`)
	})
}
