package resp

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// slots is a run of hash slots whose shards one node leads.
type slots struct {
	from, to   int
	node       string
	host, port string
}

// id is what clients call a node.
func (s *slots) id() string {
	sum := sha1.Sum([]byte(s.node))
	return hex.EncodeToString(sum[:])
}

// layout returns which nodes lead the shards of a keyspace. Those of nodes that clients cannot reach directly stand
// under this one, which forwards their commands: clients do not accept holes.
func (c *client) layout(ctx context.Context, k *fsm.Keyspace) (list []*slots) {
	st := c.s.cfg.Cluster.State()
	addresses := map[string]string{}
	for n, row := range st.ReplicasOf(k.Name) {
		node := st.NodeWith(row.Leader)
		address, known := addresses[node]
		if !known && node != "" {
			address = c.s.direct(ctx, st, node)
			addresses[node] = address
		}
		if address == "" {
			node, address = c.s.cfg.Node, c.s.cfg.Direct(ctx, c.s.cfg.Node)
		}
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			continue // this node has no such port either
		}

		from, to := fsm.SlotsOfShard(n, k.Shards)
		if last := len(list) - 1; last >= 0 && list[last].node == node && list[last].to == from-1 {
			list[last].to = to
		} else {
			list = append(list, &slots{from, to, node, host, port})
		}
	}
	return list
}

// hasClusterClients reports whether a keyspace is, or may have been, hashed. After a reshard to another strategy the slots only
// spread the clients over the nodes, which forward their commands.
func hasClusterClients(k *fsm.Keyspace) bool { return k.Strategy == fsm.ByHash || k.Generation != 0 }

// countedShards returns the shards whose keys DBSIZE counts. Cluster clients add up the responses of all nodes in
// their map, so on their port a node counts only the shards that it leads. The node of the lowest slot that clients can
// reach also counts those whose leader they cannot reach, because it is in every map.
func (c *client) countedShards(ctx context.Context, k *fsm.Keyspace) []int {
	if !c.s.cfg.Redirects || !hasClusterClients(k) || c.s.cfg.Direct == nil {
		return shardRange(0, k.Shards)
	}

	st := c.s.cfg.Cluster.State()
	byLeader := map[string][]int{}
	var leaders []string
	for n := range k.Shards {
		row, _ := st.ReplicasAt(k.Name, n)
		node := st.NodeWith(row.Leader)
		if byLeader[node] == nil {
			leaders = append(leaders, node)
		}
		byLeader[node] = append(byLeader[node], n)
	}

	own := c.s.cfg.Node
	first := ""
	var forwarded []int
	for _, node := range leaders {
		if node == own || (node != "" && c.s.direct(ctx, st, node) != "") {
			first = cmp.Or(first, node)
		} else {
			forwarded = append(forwarded, byLeader[node]...)
		}
	}

	if first != "" && first != own {
		return byLeader[own]
	}
	return append(byLeader[own], forwarded...)
}

// cluster answers clients that know Redis Cluster: they go to the node that has a key.
func cluster(c *client, ctx context.Context, args [][]byte) {
	sub := strings.ToLower(string(args[1]))
	if sub == "keyslot" && len(args) == 3 {
		c.out = redcon.AppendInt(c.out, int64(sharding.Slot(string(args[2]))))
		return
	}
	k := c.row(ctx)
	if k == nil {
		return
	}
	if !hasClusterClients(k) || c.s.cfg.Direct == nil {
		c.fail("ERR This instance has cluster support disabled")
		return
	}
	list := c.layout(ctx, k)
	switch sub {
	case "slots":
		c.out = redcon.AppendArray(c.out, len(list))
		for _, s := range list {
			c.out = redcon.AppendInt(redcon.AppendInt(redcon.AppendArray(c.out, 3), int64(s.from)), int64(s.to))
			port, _ := strconv.Atoi(s.port)
			c.out = redcon.AppendInt(redcon.AppendBulkString(redcon.AppendArray(c.out, 3), s.host), int64(port))
			c.out = redcon.AppendBulkString(c.out, s.id())
		}
	case "shards":
		c.clusterShards(list)
	case "nodes":
		c.verbatim(c.clusterNodes(ctx, list))
	case "myid":
		c.out = redcon.AppendBulkString(c.out, (&slots{node: c.s.cfg.Node}).id())
	case "info":
		state, served := "ok", 0
		for _, s := range list {
			served += s.to - s.from + 1
		}
		if served < fsm.HashSlots {
			state = "fail"
		}
		c.verbatim(fmt.Sprintf("cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_known_nodes:%d\r\n",
			state, fsm.HashSlots, served, c.s.cfg.Cluster.State().Nodes.Len()))
	default:
		c.fail("ERR Unknown subcommand or wrong number of arguments for '%s'. Try CLUSTER HELP.", shorten(args[1]))
	}
}

// byNode returns the runs of each node, the nodes in the order of their first slots.
func byNode(list []*slots) (nodes []string, runs map[string][]*slots) {
	runs = map[string][]*slots{}
	for _, s := range list {
		if runs[s.node] == nil {
			nodes = append(nodes, s.node)
		}
		runs[s.node] = append(runs[s.node], s)
	}
	return nodes, runs
}

func (c *client) clusterShards(list []*slots) {
	nodes, runs := byNode(list)
	c.out = redcon.AppendArray(c.out, len(nodes))
	for _, node := range nodes {
		c.beginMap(2)
		c.out = redcon.AppendBulkString(c.out, "slots")
		c.out = redcon.AppendArray(c.out, 2*len(runs[node]))
		for _, s := range runs[node] {
			c.out = redcon.AppendInt(redcon.AppendInt(c.out, int64(s.from)), int64(s.to))
		}
		s := runs[node][0]
		port, _ := strconv.Atoi(s.port)
		c.out = redcon.AppendArray(redcon.AppendBulkString(c.out, "nodes"), 1)
		c.beginMap(7)
		c.out = redcon.AppendBulkString(redcon.AppendBulkString(c.out, "id"), s.id())
		c.out = redcon.AppendInt(redcon.AppendBulkString(c.out, "port"), int64(port))
		c.out = redcon.AppendBulkString(redcon.AppendBulkString(c.out, "ip"), s.host)
		c.out = redcon.AppendBulkString(redcon.AppendBulkString(c.out, "endpoint"), s.host)
		c.out = redcon.AppendBulkString(redcon.AppendBulkString(c.out, "role"), "master")
		c.out = redcon.AppendInt(redcon.AppendBulkString(c.out, "replication-offset"), 0)
		c.out = redcon.AppendBulkString(redcon.AppendBulkString(c.out, "health"), "online")
	}
}

func (c *client) clusterNodes(ctx context.Context, list []*slots) string {
	nodes, runs := byNode(list)
	var b strings.Builder
	own := c.s.cfg.Node
	if host, port, err := net.SplitHostPort(c.s.cfg.Direct(ctx, own)); err == nil && runs[own] == nil {
		self := &slots{node: own, host: host, port: port}
		fmt.Fprintf(&b, "%s %s:%s@%s myself,master - 0 0 1 connected\n", self.id(), host, port, port)
	}
	for _, node := range nodes {
		s, flags := runs[node][0], "master"
		if node == c.s.cfg.Node {
			flags = "myself,master"
		}
		fmt.Fprintf(&b, "%s %s:%s@%s %s - 0 0 1 connected", s.id(), s.host, s.port, s.port, flags)
		for _, s := range runs[node] {
			fmt.Fprintf(&b, " %d-%d", s.from, s.to)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// redirect names the node that has the keys of a command, if that is another one, and has all of them.
func (c *client) redirect(ctx context.Context, k *fsm.Keyspace, keys [][]byte, shards []int) bool {
	if k.Strategy != fsm.ByHash || k.Multi() {
		return false // clients do not know where its keys are, or any node may have them
	}
	st := c.s.cfg.Cluster.State()
	node := ""
	for i, shard := range shards {
		row, _ := st.ReplicasAt(k.Name, shard)
		leader := st.NodeWith(row.Leader)
		if leader == "" || leader == c.s.cfg.Node || i > 0 && leader != node {
			return false
		}
		if len(row.Target) > 0 && row.Target[0] == c.s.cfg.Node {
			return false // it may lead already, by a newer state: the old leader would send the client back
		}
		node = leader
	}
	address := c.redirectAddress(ctx, st, node)
	if address == "" {
		return false
	}
	c.refuse(ctx, "%s", MovedError(keys[0], address))
	return true
}

// MovedError returns the redirection of a key to an address. As in Redis, an IPv6 address has no brackets: clients split
// at the last colon, and would keep them in the host name.
func MovedError(key []byte, address string) string {
	if host, port, err := net.SplitHostPort(address); err == nil {
		address = host + ":" + port
	}
	return fmt.Sprintf("MOVED %d %s", sharding.Slot(string(key)), address)
}
