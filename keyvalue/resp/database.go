package resp

import (
	"context"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
)

// leastDatabases is how many databases Redis has by default. Tools expect at least these.
const leastDatabases = 16

// selectDB moves the connection to the keyspace that an admin has given a number. Database 0 is the keyspace of AUTH.
func selectDB(c *client, ctx context.Context, args [][]byte) {
	number, ok := integer(string(args[1]))
	c.isSelectRefused = true
	if !ok {
		c.fail("ERR value is not an integer or out of range")
		return
	}
	if number < 0 || number > fsm.MaxDatabase {
		c.fail("ERR DB index is out of range")
		return
	}

	if c.subscriber != nil && int(number) != c.database {
		c.fail("ERR channels belong to a database, so it cannot change while the connection has subscriptions")
		return
	}

	keyspace := c.home
	if number != 0 {
		if keyspace, ok = c.lookUpDatabase(ctx, int(number)); !ok {
			return
		}
	}
	c.database, c.keyspace = int(number), keyspace
	c.isSelectRefused = false
	c.out = redcon.AppendOK(c.out)
}

// lookUpDatabase returns the keyspace of a number, or tells the client why it cannot have it.
func (c *client) lookUpDatabase(ctx context.Context, number int) (keyspace string, ok bool) {
	st, err := c.s.cfg.Cluster.StrongState(ctx) // this node may not know yet that the number has moved
	if err != nil {
		c.fail("ERR cannot look up database %d: %v", number, err)
		c.ends = true // or the commands that are pipelined behind this one would reach another keyspace
		return "", false
	}

	k, found := st.KeyspaceOfDatabase(number)
	if !found {
		c.fail("ERR DB index is out of range: no keyspace has this number; an admin can assign it with `paceline keyspace update NAME --database %d`", number)
		return "", false
	}
	if !c.rights.MayUseData(k.Name, false) {
		c.fail("NOPERM this token has no permission to use database %d, which is keyspace '%s'; see paceline token create --data", number, k.Name)
		return "", false
	}
	return k.Name, true
}

// hasDatabaseMoved reports whether the selected number no longer stands for the connection's keyspace. Such a connection
// is closed: an application whose old and new connections used different keyspaces would have two owners for each lock.
func (c *client) hasDatabaseMoved() bool {
	if c.database == 0 {
		return false
	}
	k, _ := c.s.cfg.Cluster.State().Keyspaces.Get(c.keyspace)
	return k.DatabaseNumber() != c.database
}

// flushSelected is FLUSHDB and FLUSHALL. Some clients go on after a refused SELECT, and would empty the wrong keyspace.
func flushSelected(c *client, ctx context.Context, args [][]byte) {
	if c.isSelectRefused {
		c.fail("ERR the last SELECT has failed, so this would empty keyspace '%s'; send SELECT %d to confirm", c.keyspace, c.database)
		return
	}
	c.flushAll(ctx, args)
}

// databases returns a number above that of every database.
func (s *Server) databases() int {
	count := leastDatabases
	for _, k := range s.cfg.Cluster.State().Keyspaces.All() {
		count = max(count, k.DatabaseNumber()+1)
	}
	return count
}
