package resp

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/redcon"
)

// listCommands tells clients where the keys are: COMMAND [COUNT | DOCS | GETKEYS command … | INFO name …].
func listCommands(c *client, ctx context.Context, args [][]byte) {
	var names []string
	for name, cmd := range commands {
		if cmd.arity != 0 {
			names = append(names, name)
		}
	}
	names = slices.AppendSeq(names, maps.Keys(c.s.own))
	slices.Sort(names)
	if len(args) > 1 {
		switch strings.ToLower(string(args[1])) {
		case "count":
			c.out = redcon.AppendInt(c.out, int64(len(names)))
			return
		case "docs":
			c.beginMap(0)
			return
		case "getkeys":
			c.commandKeys(ctx, args[2:])
			return
		case "info":
			names = nil
			for _, a := range args[2:] {
				names = append(names, strings.ToLower(string(a)))
			}
		default:
			c.fail("ERR Unknown subcommand or wrong number of arguments for '%s'. Try COMMAND HELP.", shorten(args[1]))
			return
		}
	}
	c.out = redcon.AppendArray(c.out, len(names))
	for _, name := range names {
		cmd, own := commands[name], c.s.own[name]
		if cmd == nil {
			cmd = &command{arity: own.arity}
		}
		if cmd.arity == 0 {
			c.out = redcon.AppendNull(c.out)
			continue
		}
		flags := flagsOf(name, !cmd.reads && own.run == nil)
		empty := 0
		if c.resp3 { // clients expect the four lists that Redis 7 has added
			empty = 4
		}
		c.out = redcon.AppendBulkString(redcon.AppendArray(c.out, 6+empty), name)
		c.out = redcon.AppendInt(c.out, int64(cmd.arity))
		c.beginSet(len(flags))
		for _, flag := range flags {
			c.out = redcon.AppendString(c.out, flag)
		}
		for _, n := range []int{cmd.first, cmd.last, cmd.step} {
			c.out = redcon.AppendInt(c.out, int64(n))
		}
		for range empty {
			c.beginSet(0)
		}
	}
}

// flagsOf returns the flags of a command. Cluster clients choose a node by them.
func flagsOf(name string, isWrite bool) []string {
	switch name {
	case "publish", "subscribe", "psubscribe", "unsubscribe", "punsubscribe", "pubsub":
		return []string{"pubsub"}
	case "eval", "evalsha":
		return []string{"write", "movablekeys"}
	case "eval_ro", "evalsha_ro":
		return []string{"readonly", "movablekeys"}
	}

	if isWrite {
		return []string{"write"}
	}
	return []string{"readonly"}
}

// commandKeys responds to COMMAND GETKEYS with the keys of a command. Clients ask for those with the flag movablekeys.
func (c *client) commandKeys(ctx context.Context, args [][]byte) {
	if len(args) == 0 {
		c.fail("ERR wrong number of arguments for 'command|getkeys' command")
		return
	}

	name := strings.ToLower(string(args[0]))
	cmd := commands[name]
	if name == "evalsha" || name == "evalsha_ro" {
		cmd = evalFor(args[0])
	}

	isKnown := cmd != nil && cmd.arity != 0
	switch {
	case !isKnown && c.s.own[name].run == nil:
		c.fail("ERR Invalid command specified")
		return
	case !isKnown || (cmd.first == 0 && !isScript(cmd.name)):
		c.fail("ERR The command has no key arguments")
		return
	case len(args) != cmd.arity && (cmd.arity > 0 || len(args) < -cmd.arity):
		c.fail("ERR Invalid number of arguments specified for command")
		return
	}

	keys, ok := c.keysOf(ctx, cmd, args)
	if !ok {
		return
	}
	c.out = redcon.AppendArray(c.out, len(keys))
	for _, key := range keys {
		c.out = redcon.AppendBulk(c.out, key)
	}
}
