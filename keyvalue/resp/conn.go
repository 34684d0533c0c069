package resp

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// redisVersion is the version whose commands the server has. Clients ask for it.
const redisVersion = "7.0.0"

// connCommand is one that a connection answers by itself.
type connCommand struct {
	arity int
	use   dataUse
	run   func(c *client, ctx context.Context, args [][]byte)
}

// dataUse is what a command does with the data of the keyspace. Whoever forgets to say it
// has said that it writes.
type dataUse int

const (
	writes dataUse = iota
	reads
	noData
	noToken // strangers may have it, too
)

// ownCommands has them by name.
func ownCommands() map[string]connCommand {
	return map[string]connCommand{
		"ping":      {arity: -1, use: noData, run: ping},
		"echo":      {arity: 2, use: noData, run: func(c *client, _ context.Context, args [][]byte) { c.out = redcon.AppendBulk(c.out, args[1]) }},
		"quit":      {arity: -1, use: noToken, run: quit},
		"hello":     {arity: -1, use: noToken, run: hello},
		"reset":     {arity: 1, use: noToken, run: reset},
		"auth":      {arity: -2, use: noToken, run: auth},
		"select":    {arity: 2, use: noData, run: selectDB},
		"client":    {arity: -2, use: noData, run: clientInfo},
		"command":   {arity: -1, use: noData, run: listCommands},
		"config":    {arity: -2, use: noData, run: config},
		"info":      {arity: -1, use: noData, run: info},
		"role":      {arity: 1, use: noData, run: role},
		"time":      {arity: 1, use: noData, run: now},
		"wait":      {arity: 3, use: noData, run: waitReplicas},
		"readonly":  {arity: 1, use: noData, run: func(c *client, _ context.Context, _ [][]byte) { c.out = redcon.AppendOK(c.out) }},
		"readwrite": {arity: 1, use: noData, run: func(c *client, _ context.Context, _ [][]byte) { c.out = redcon.AppendOK(c.out) }},
		"keys":      {arity: 2, use: reads, run: (*client).keys},
		"scan":      {arity: -2, use: reads, run: (*client).scan},
		"dbsize":    {arity: 1, use: reads, run: (*client).size},
		"flushdb":   {arity: -1, run: flushSelected},
		"flushall":  {arity: -1, run: flushSelected},
		"script":    {arity: -2, run: script},
		"function":  {arity: -2, use: noData, run: function},
		"evalsha":   {arity: -3, run: evalSHA},
		"cluster":   {arity: -2, use: noData, run: cluster},

		"evalsha_ro": {arity: -3, use: reads, run: evalSHA},

		"publish":      {arity: 3, run: publish},
		"subscribe":    {arity: -2, use: reads, run: subscribeTo(toChannel)},
		"psubscribe":   {arity: -2, use: reads, run: subscribeTo(toPattern)},
		"unsubscribe":  {arity: -1, use: noData, run: unsubscribeFrom(toChannel)},
		"punsubscribe": {arity: -1, use: noData, run: unsubscribeFrom(toPattern)},
		"pubsub":       {arity: -2, use: reads, run: pubsub},

		// These need no token: if MULTI were refused while a token cannot be checked, the commands after it might run.
		"multi":   {arity: 1, use: noToken, run: beginTransaction},
		"exec":    {arity: 1, use: noToken, run: execTransaction},
		"discard": {arity: 1, use: noToken, run: discardTransaction},
		"unwatch": {arity: 1, use: noToken, run: unwatch},
		"watch":   {arity: -2, use: reads, run: watch},
	}
}

func ping(c *client, _ context.Context, args [][]byte) {
	switch {
	case c.subscriber != nil && !c.resp3:
		c.out = appendPush(c.out, false, "pong", 1)
		c.out = redcon.AppendBulk(c.out, bytes.Join(args[1:], nil))
	case len(args) > 1:
		c.out = redcon.AppendBulk(c.out, args[1])
	default:
		c.out = redcon.AppendString(c.out, "PONG")
	}
}

func quit(c *client, _ context.Context, _ [][]byte) {
	c.out, c.ends = redcon.AppendOK(c.out), true
}

// hello chooses the protocol, and responds with the server's properties: HELLO [version [AUTH user token] [SETNAME name]].
func hello(c *client, ctx context.Context, args [][]byte) {
	version := int64(c.protocol())
	if len(args) > 1 {
		var ok bool
		if version, ok = integer(string(args[1])); !ok {
			c.fail("ERR Protocol version is not an integer or out of range")
			return
		}
	}
	if version != 2 && version != 3 {
		c.fail("NOPROTO unsupported protocol version")
		return
	}

	name := c.name
	for rest := args[min(2, len(args)):]; len(rest) > 0; {
		switch option := strings.ToLower(string(rest[0])); {
		case option == "auth" && len(rest) > 2:
			if !c.authorize(ctx, string(rest[1]), string(rest[2])) {
				return
			}
			rest = rest[3:]
		case option == "setname" && len(rest) > 1:
			name, rest = string(rest[1]), rest[2:]
		default:
			c.fail("ERR Syntax error in HELLO option '%s'", shorten(rest[0]))
			return
		}
	}
	if c.rights == nil {
		c.fail("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		return
	}
	c.name = name
	c.setProtocol(version == 3)

	mode := "standalone"
	if c.s.cfg.Redirects {
		mode = "cluster"
	}
	c.beginMap(7)
	for _, v := range []any{"server", "redis", "version", redisVersion, "proto", version, "id", c.id, "mode", mode, "role", "master", "modules"} {
		switch v := v.(type) {
		case string:
			c.out = redcon.AppendBulkString(c.out, v)
		case int64:
			c.out = redcon.AppendInt(c.out, v)
		}
	}
	c.out = redcon.AppendArray(c.out, 0)
}

// auth admits a client: AUTH [keyspace] token.
func auth(c *client, ctx context.Context, args [][]byte) {
	user := fsm.DefaultKeyspace
	if len(args) == 3 {
		user = string(args[1])
	}
	if len(args) > 3 {
		c.fail("ERR syntax error")
	} else if c.authorize(ctx, user, string(args[len(args)-1])) {
		c.out = redcon.AppendOK(c.out)
	}
}

// authorize checks a token. The user is the keyspace that the client wants.
func (c *client) authorize(ctx context.Context, user, token string) bool {
	switch err := c.check(ctx, token); {
	case err == nil:
	case fsm.KindOf(err) == fsm.Unauthorized:
		c.fail("WRONGPASS %v", err)
		return false
	default: // the token may be a good one
		c.fail("ERR %v", err)
		return false
	}
	if user != fsm.DefaultKeyspace {
		if _, err := c.s.cfg.Store.Keyspace(ctx, user); err != nil {
			c.setRights(nil) // or its next commands would go to another keyspace
			c.fail("WRONGPASS the username must be a keyspace: %v", err)
			return false
		}
	}
	c.home = user
	if c.database == 0 {
		c.keyspace = user
	}
	return true
}

func clientInfo(c *client, _ context.Context, args [][]byte) {
	switch sub := strings.ToLower(string(args[1])); {
	case sub == "setname" && len(args) == 3:
		c.name = string(args[2])
		c.out = redcon.AppendOK(c.out)
	case sub == "getname" && c.name == "":
		c.out = redcon.AppendNull(c.out)
	case sub == "getname":
		c.out = redcon.AppendBulkString(c.out, c.name)
	case sub == "id":
		c.out = redcon.AppendInt(c.out, c.id)
	case sub == "info" || sub == "list":
		c.verbatim(fmt.Sprintf("id=%d name=%s db=%d user=%s resp=%d\n", c.id, c.name, c.database, c.home, c.protocol()))
	case sub == "setinfo" && len(args) == 4 && strings.EqualFold(string(args[2]), "lib-name"):
		c.isGoRedis = bytes.HasPrefix(args[3], []byte(goRedis))
		c.out = redcon.AppendOK(c.out)
	case sub == "setinfo" || sub == "no-evict" || sub == "no-touch":
		c.out = redcon.AppendOK(c.out)
	default:
		c.fail("ERR Unknown subcommand or wrong number of arguments for '%s'. Try CLIENT HELP.", shorten(args[1]))
	}
}

// config knows no settings. Programs that measure ask for some.
func config(c *client, ctx context.Context, args [][]byte) {
	switch sub := strings.ToLower(string(args[1])); sub {
	case "get":
		known := map[string]string{"maxmemory": "0", "maxclients": strconv.Itoa(c.s.cfg.MaxClients), "databases": strconv.Itoa(c.s.databases()), "save": "", "appendonly": "yes", "proto-max-bulk-len": "1048576"}
		if usage := c.keyspaceUsage(ctx); usage != nil {
			known["maxmemory"], known["maxmemory-policy"] = strconv.FormatInt(usage.Limit, 10), usage.Eviction
		}

		var found []string
		for name, value := range known {
			if len(args) > 2 && matches(strings.ToLower(string(args[2])), name) {
				found = append(found, name, value)
			}
		}
		c.beginMap(len(found) / 2)
		for _, s := range found {
			c.out = redcon.AppendBulkString(c.out, s)
		}
	case "resetstat":
		c.out = redcon.AppendOK(c.out)
	default:
		c.fail("ERR CONFIG %s is not supported: see `paceline keyspace` and `paceline agent --help-all`", shorten(bytes.ToUpper(args[1])))
	}
}

// function says that there are no functions: scripts are all that runs here.
func function(c *client, _ context.Context, args [][]byte) {
	switch strings.ToLower(string(args[1])) {
	case "flush":
		c.out = redcon.AppendOK(c.out)
	case "list":
		c.out = redcon.AppendArray(c.out, 0)
	default:
		c.fail("ERR functions are not supported; use EVAL")
	}
}

func now(c *client, _ context.Context, _ [][]byte) {
	t := time.Now().UnixMicro()
	c.out = redcon.AppendBulkInt(redcon.AppendBulkInt(redcon.AppendArray(c.out, 2), t/1e6), t%1e6)
}

// waitReplicas answers at once: what was acknowledged is on the disks of all replicas in sync, of which there are
// at least as many as the keyspace wants.
func waitReplicas(c *client, ctx context.Context, _ [][]byte) {
	if k := c.row(ctx); k != nil {
		c.out = redcon.AppendInt(c.out, int64(k.MinInSync-1))
	}
}

// row returns the client's keyspace, and makes the default one if it is not there. If there is none that this
// port serves, it says so and returns nil.
func (c *client) row(ctx context.Context) *fsm.Keyspace {
	for {
		k, err := c.s.cfg.Store.Keyspace(ctx, c.keyspace)
		if err == nil && k.IsDurable() { // the audit trail must have every read of them, and this port records none
			err = fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "has durable keys, which the Redis port does not serve; use `paceline durable list %s`", k.Durable)
		}
		if err == nil {
			return k
		}
		if c.keyspace == fsm.DefaultKeyspace && fsm.KindOf(err) == fsm.NotFound {
			first := fsm.Keyspace{Name: fsm.DefaultKeyspace, Shards: 1} // also before the feature level that makes it the default
			_, err = c.s.cfg.Cluster.Propose(fsm.WithActor(ctx, "redis"), fsm.PutKeyspace{Keyspace: first, IfRevision: new(uint64)})
			if err == nil || fsm.KindOf(err) == fsm.Conflict { // another client was first
				continue
			}
		}
		c.flush(ctx)
		c.out = AppendProblem(c.out, err)
		return nil
	}
}

// keysOf returns the keys of a command, or says what is wrong with their number.
func (c *client) keysOf(ctx context.Context, cmd *command, args [][]byte) (keys [][]byte, ok bool) {
	if isScript(cmd.name) {
		n, ok := integer(string(args[2]))
		switch {
		case !ok:
			c.refuse(ctx, "ERR value is not an integer or out of range")
		case n < 0:
			c.refuse(ctx, "ERR Number of keys can't be negative")
		case n > int64(len(args)-3):
			c.refuse(ctx, "ERR Number of keys can't be greater than number of args")
		default:
			return args[3 : 3+n], true
		}
		return nil, false
	}
	return cmd.keysAt(args), true
}

// keysAt returns the keys of a command that is not a script.
func (cmd *command) keysAt(args [][]byte) (keys [][]byte) {
	last := cmd.last
	if last < 0 {
		last += len(args)
	}
	if cmd.step == 1 {
		return args[cmd.first : last+1]
	}
	for i := cmd.first; i <= last; i += cmd.step {
		keys = append(keys, args[i])
	}
	return keys
}

// shardsOf appends the shards of keys.
func shardsOf(shards []int, k *fsm.Keyspace, keys [][]byte) ([]int, error) {
	for _, key := range keys {
		shard, err := sharding.ShardOf(k, string(key))
		if err != nil {
			return shards, err
		}
		shards = append(shards, shard)
	}
	return shards, nil
}
