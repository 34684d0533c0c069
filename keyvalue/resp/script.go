package resp

import (
	"bytes"
	"context"
	"runtime"
	"strconv"
	"strings"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/resp/internal/luascript"
)

// A node remembers this many scripts for EVALSHA, of this size in total. Clients send again what it has forgotten.
const (
	maxScripts     = 1000
	maxScriptBytes = 4 << 20
)

var scriptCommands = []command{{name: "eval", arity: -3}, {name: "eval_ro", arity: -3, reads: true}}

func isScript(name string) bool { return name == "eval" || name == "eval_ro" }

// scripts runs scripts, and knows those that clients have sent to this node.
type scripts struct {
	engine *luascript.Engine
	byHash *luascript.Cache[[]byte]
}

func newScripts() *scripts {
	return &scripts{
		engine: luascript.NewEngine(luascript.MaxTime, runtime.GOMAXPROCS(0)),
		byHash: luascript.NewCache[[]byte](maxScripts, maxScriptBytes),
	}
}

// remember keeps a script for EVALSHA, unless it is too long to run.
func (s *scripts) remember(text []byte) (hash string) {
	hash = luascript.Hash(text)
	if len(text) <= luascript.MaxScript {
		s.byHash.Add(hash, bytes.Clone(text), len(text))
	}
	return hash
}

func (s *scripts) find(hash string) (text []byte, has bool) {
	return s.byHash.Get(strings.ToLower(hash))
}

// script keeps scripts for EVALSHA: SCRIPT LOAD text | EXISTS hash … | FLUSH.
func script(c *client, _ context.Context, args [][]byte) {
	known := c.s.cfg.Commands.scripts
	switch sub := strings.ToLower(string(args[1])); {
	case sub == "load" && len(args) == 3:
		if err := known.engine.Check(string(args[2])); err != nil {
			c.fail("%v", err)
			return
		}
		c.out = redcon.AppendBulkString(c.out, known.remember(args[2]))
	case sub == "exists" && len(args) > 2:
		c.out = redcon.AppendArray(c.out, len(args)-2)
		for _, hash := range args[2:] {
			n := int64(0)
			if _, has := known.find(string(hash)); has {
				n = 1
			}
			c.out = redcon.AppendInt(c.out, n)
		}
	case sub == "flush":
		known.byHash.Clear()
		c.out = redcon.AppendOK(c.out)
	default:
		c.fail("ERR Unknown subcommand or wrong number of arguments for '%s'. Try SCRIPT HELP.", shorten(args[1]))
	}
}

// evalSHA serves EVALSHA and EVALSHA_RO.
func evalSHA(c *client, ctx context.Context, args [][]byte) {
	text, has := c.s.cfg.Commands.scripts.find(string(args[1]))
	if !has {
		c.fail("NOSCRIPT No matching script. Please use EVAL.")
		return
	}
	c.add(ctx, evalFor(args[0]), append([][]byte{args[0], text}, args[2:]...))
	c.flush(ctx)
}

// evalFor returns the command that takes the script itself in place of its hash.
func evalFor(name []byte) *command {
	if bytes.EqualFold(name, []byte("evalsha_ro")) {
		return commands["eval_ro"]
	}
	return commands["eval"]
}

// run carries out EVAL text count key … argument …
func (s *scripts) run(_ *Commands, x *exec) {
	n, _ := integer(x.args[1])
	reply, err := s.engine.Run(luascript.Request{
		Script: x.args[0], Keys: x.args[2 : 2+n], Args: x.args[2+n:], ReadOnly: x.name == "eval_ro", Call: x.callFromScript,
	})
	if err != nil {
		x.Cancel()
		x.fail("%v", err)
		return
	}
	x.out = reply
}

// callFromScript carries out a command on the keys that the script has named.
func (x *exec) callFromScript(args []string, readOnly bool) (reply []byte, allocated int) {
	inner := &exec{Tx: x.Tx, name: strings.ToLower(args[0]), args: args[1:]}
	cmd := commands[inner.name]

	switch {
	case inner.name == "time":
		inner.out = redcon.AppendArray(nil, 2)
		inner.text(strconv.FormatInt(x.Now()/1000, 10))
		inner.text(strconv.FormatInt(x.Now()%1000*1000, 10))
	case cmd == nil || cmd.first == 0:
		inner.fail("ERR Unknown Redis command called from script: '%.128s'", inner.name)
	case (cmd.arity > 0 && len(args) != cmd.arity) || len(args) < -cmd.arity || (cmd.step == 2 && len(args)%2 == 0):
		inner.fail("ERR Wrong number of args calling Redis command from script")
	case readOnly && !cmd.reads:
		inner.fail("ERR Write commands are not allowed from read-only scripts.")
	case !x.names(cmd, inner.args):
		inner.fail("ERR Script attempted to access a key that is not among its KEYS")
	default:
		cmd.run(inner)
		allocated = inner.builtValueSize()
	}
	return inner.out, allocated
}

// builtValueSize returns the size of the value of a command that can build a large one from small arguments.
func (x *exec) builtValueSize() int {
	if x.name != "append" && x.name != "setrange" && x.name != "setbit" {
		return 0
	}
	if e := x.Get(x.args[0]); e != nil {
		return len(e.Value)
	}
	return 0
}

// names reports whether a script has named the keys of a command: others may be in another shard.
func (x *exec) names(cmd *command, args []string) bool {
	if x.named == nil {
		x.named = map[string]bool{}
		n, _ := integer(x.args[1])
		for _, key := range x.args[2 : 2+n] {
			x.named[key] = true
		}
	}
	last := cmd.last
	if last < 0 {
		last = len(args)
	}
	for i := cmd.first - 1; i < last; i += cmd.step {
		if !x.named[args[i]] {
			return false
		}
	}
	return true
}
