package resp

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/pacelinehq/paceline/sharding/store"
)

const (
	// maxScript is the size of the largest script.
	maxScript = 16 << 10
	// maxScripts is how many scripts a node remembers.
	maxScripts = 1000
	// scriptTime is how long a script may run, on a busy machine too. It usually takes some 20 µs. Its shard
	// serves nobody else meanwhile.
	scriptTime = 50 * time.Millisecond
	// maxScriptAnswer bounds what a script returns, and maxTable the number of a table's items that are not there.
	maxScriptAnswer = 1 << 20
	maxTable        = 1 << 16
)

var scriptCommands = []command{{name: "eval", arity: -3}}

func hashOf(text []byte) string {
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:])
}

// remember keeps a script for EVALSHA.
func (s *scripts) remember(text []byte) (hash string) {
	hash = hashOf(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byHash) >= maxScripts {
		clear(s.byHash) // clients send again what is not known
	}
	s.byHash[hash] = bytes.Clone(text)
	return hash
}

func (s *scripts) find(hash string) (text []byte, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, has = s.byHash[strings.ToLower(hash)]
	return text, has
}

func (s *scripts) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.byHash)
}

// script keeps scripts for EVALSHA: SCRIPT LOAD text | EXISTS hash … | FLUSH.
func script(c *client, _ context.Context, args [][]byte) {
	known := c.s.cfg.Commands.scripts
	switch sub := strings.ToLower(string(args[1])); {
	case sub == "load" && len(args) == 3:
		if _, err := compile(string(args[2])); err != nil {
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
		known.forget()
		c.out = redcon.AppendOK(c.out)
	default:
		c.fail("ERR Unknown subcommand or wrong number of arguments for '%s'. Try SCRIPT HELP.", shorten(args[1]))
	}
}

func evalSHA(c *client, ctx context.Context, args [][]byte) {
	text, has := c.s.cfg.Commands.scripts.find(string(args[1]))
	if !has {
		c.fail("NOSCRIPT No matching script. Please use EVAL.")
		return
	}
	c.add(ctx, commands["eval"], append([][]byte{args[0], text}, args[2:]...))
	c.flush(ctx)
}

// scripts runs scripts, and knows those that clients have sent to this node.
type scripts struct {
	mu       sync.Mutex
	byHash   map[string][]byte // by their SHA-1
	compiled map[string]*lua.FunctionProto
}

// limitTables is for all interpreters of the process.
var limitTables = sync.OnceFunc(func() { lua.MaxArrayIndex = maxTable })

func newScripts() *scripts {
	limitTables()
	return &scripts{byHash: map[string][]byte{}, compiled: map[string]*lua.FunctionProto{}}
}

func compile(text string) (*lua.FunctionProto, error) {
	if len(text) > maxScript {
		return nil, scriptError("ERR the script is " + strconv.Itoa(len(text)) + " bytes long; at most " + strconv.Itoa(maxScript) + " are allowed")
	}
	chunk, err := parse.Parse(strings.NewReader(text), "user_script")
	if err != nil {
		return nil, scriptError("ERR Error compiling script (new function): " + err.Error())
	}
	proto, err := lua.Compile(chunk, "user_script")
	if err != nil {
		return nil, scriptError("ERR Error compiling script (new function): " + err.Error())
	}
	return proto, nil
}

// scriptError is an error as Redis words it.
type scriptError string

func (e scriptError) Error() string { return string(e) }

// get returns a compiled script.
func (s *scripts) get(text string) (*lua.FunctionProto, error) {
	s.mu.Lock()
	proto := s.compiled[text]
	s.mu.Unlock()
	if proto != nil {
		return proto, nil
	}
	proto, err := compile(text)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.compiled) >= maxScripts {
		clear(s.compiled)
	}
	s.compiled[text] = proto
	return proto, nil
}

// hidden are functions that reach files, or that may run or grow without an end.
var hidden = map[string][]string{
	"_G": {"_printregs", "collectgarbage", "dofile", "load", "loadfile", "loadstring", "module", "newproxy", "print", "require"},

	lua.StringLibName: {"dump", "format", "gfind", "gmatch", "gsub", "match"},
	lua.TabLibName:    {"concat", "sort"},
}

// newInterpreter returns one for a single script, without files, other programs and clocks.
func newInterpreter() *lua.LState {
	l := lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: 200, RegistrySize: 1 << 10, RegistryMaxSize: 1 << 16})
	for name, open := range map[string]lua.LGFunction{
		lua.BaseLibName: lua.OpenBase, lua.TabLibName: lua.OpenTable, lua.StringLibName: lua.OpenString, lua.MathLibName: lua.OpenMath,
	} {
		l.Push(l.NewFunction(open))
		l.Push(lua.LString(name))
		l.Call(1, 0)
	}
	for lib, names := range hidden {
		for _, name := range names {
			l.GetGlobal(lib).(*lua.LTable).RawSetString(name, lua.LNil)
		}
	}
	texts := l.GetGlobal(lua.StringLibName).(*lua.LTable)
	texts.RawSetString("find", l.NewFunction(find))
	texts.RawSetString("rep", l.NewFunction(repeat))
	return l
}

// find is string.find for texts. A pattern can take for ever.
func find(l *lua.LState) int {
	s, what, from := l.CheckString(1), l.CheckString(2), l.OptInt(3, 1)
	if !l.ToBool(4) && strings.ContainsAny(what, "^$*+?.([%-") {
		l.RaiseError("patterns are not supported: pass true as the fourth argument of string.find")
	}
	if from < 0 {
		from = max(1, len(s)+from+1)
	}
	from = max(from, 1)
	at := -1
	if from <= len(s)+1 {
		at = strings.Index(s[from-1:], what)
	}
	if at < 0 {
		l.Push(lua.LNil)
		return 1
	}
	l.Push(lua.LNumber(from + at))
	l.Push(lua.LNumber(from + at + len(what) - 1))
	return 2
}

// repeat is string.rep for texts that have room in a value.
func repeat(l *lua.LState) int {
	s, n := l.CheckString(1), max(0, l.CheckInt(2))
	if len(s) > 0 && n > store.MaxValue/len(s) {
		l.RaiseError("the resulting string would exceed %d bytes", store.MaxValue)
	}
	l.Push(lua.LString(strings.Repeat(s, n)))
	return 1
}

// run carries out EVAL text count key … argument …
func (s *scripts) run(c *Commands, x *exec) {
	proto, err := s.get(x.args[0])
	if err != nil {
		x.fail("%v", err)
		return
	}
	l := newInterpreter()
	defer l.Close()
	n, _ := integer(x.args[1])
	l.SetGlobal("KEYS", texts(l, x.args[2:2+n]))
	l.SetGlobal("ARGV", texts(l, x.args[2+n:]))
	l.SetGlobal("redis", c.library(l, x))
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	l.SetContext(ctx)
	l.Push(l.NewFunctionFromProto(proto))
	if err := l.PCall(0, 1, nil); err != nil {
		x.Cancel()
		if ctx.Err() != nil {
			x.fail("ERR the script ran for more than %s", scriptTime)
		} else {
			x.fail("%s", problemOf(err))
		}
		return
	}
	if x.out = appendLua(nil, l.Get(-1), 0); len(x.out) > maxScriptAnswer {
		x.Cancel()
		x.fail("ERR the script returned more than %d bytes", maxScriptAnswer)
	}
}

func texts(l *lua.LState, list []string) *lua.LTable {
	t := l.CreateTable(len(list), 0)
	for _, s := range list {
		t.Append(lua.LString(s))
	}
	return t
}

// problemOf words the error of a script. One that a command has raised is passed on as it is.
func problemOf(err error) string {
	if e, ok := err.(*lua.ApiError); ok {
		if t, ok := e.Object.(*lua.LTable); ok {
			return t.RawGetString("err").String()
		}
		return "ERR " + e.Object.String()
	}
	return "ERR " + err.Error()
}

// library returns what a script calls redis.
func (c *Commands) library(l *lua.LState, x *exec) *lua.LTable {
	t := l.NewTable()
	call := func(raises bool) lua.LGFunction {
		return func(l *lua.LState) int {
			answer := c.call(l, x)
			if e, ok := answer.(*lua.LTable); ok && raises && e.RawGetString("err") != lua.LNil {
				l.Error(e, 1)
			}
			l.Push(answer)
			return 1
		}
	}
	reply := func(field string) lua.LGFunction {
		return func(l *lua.LState) int {
			r := l.NewTable()
			r.RawSetString(field, lua.LString(l.CheckString(1)))
			l.Push(r)
			return 1
		}
	}
	for name, f := range map[string]lua.LGFunction{
		"call": call(true), "pcall": call(false), "error_reply": reply("err"), "status_reply": reply("ok"),
		"sha1hex": func(l *lua.LState) int {
			l.Push(lua.LString(hashOf([]byte(l.CheckString(1)))))
			return 1
		},
		"log": func(*lua.LState) int { return 0 }, "replicate_commands": func(l *lua.LState) int { l.Push(lua.LTrue); return 1 },
	} {
		t.RawSetString(name, l.NewFunction(f))
	}
	for n, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		t.RawSetString(name, lua.LNumber(n))
	}
	return t
}

// call carries out a command for a script, on the keys that the script has named.
func (c *Commands) call(l *lua.LState, x *exec) lua.LValue {
	inner := &exec{Tx: x.Tx}
	for n := 1; n <= l.GetTop(); n++ {
		switch v := l.Get(n).(type) {
		case lua.LString, lua.LNumber:
			inner.args = append(inner.args, v.String())
		default:
			inner.fail("ERR Lua redis lib command arguments must be strings or integers")
			return toLua(l, inner.out)
		}
	}
	if len(inner.args) == 0 {
		inner.fail("ERR Please specify at least one argument for this redis.call()")
		return toLua(l, inner.out)
	}
	inner.name, inner.args = strings.ToLower(inner.args[0]), inner.args[1:]
	cmd, given := commands[inner.name], len(inner.args)+1
	switch {
	case inner.name == "time":
		inner.out = redcon.AppendArray(nil, 2)
		inner.text(strconv.FormatInt(x.Now()/1000, 10))
		inner.text(strconv.FormatInt(x.Now()%1000*1000, 10))
	case cmd == nil || cmd.first == 0:
		inner.fail("ERR Unknown Redis command called from script: '%s'", inner.name)
	case cmd.arity > 0 && given != cmd.arity || given < -cmd.arity || cmd.step == 2 && given%2 == 0:
		inner.fail("ERR Wrong number of args calling Redis command from script")
	case !x.names(cmd, inner.args):
		inner.fail("ERR Script attempted to access a key that is not among its KEYS")
	default:
		cmd.run(inner)
	}
	return toLua(l, inner.out)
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

// toLua turns an answer into a value for a script.
func toLua(l *lua.LState, answer []byte) lua.LValue {
	_, r := redcon.ReadNextRESP(answer)
	switch r.Type {
	case redcon.Integer:
		return lua.LNumber(r.Int())
	case redcon.Bulk:
		if r.Data == nil {
			return lua.LFalse
		}
		return lua.LString(r.Data)
	case redcon.Array:
		t := l.NewTable()
		r.ForEach(func(item redcon.RESP) bool {
			t.Append(toLua(l, item.Raw))
			return true
		})
		return t
	}
	t := l.NewTable()
	field := "ok"
	if r.Type == redcon.Error {
		field = "err"
	}
	t.RawSetString(field, lua.LString(r.Data))
	return t
}

// maxDepth is how deep the tables are that a script may return.
const maxDepth = 8

// appendLua appends what a script returns.
func appendLua(b []byte, v lua.LValue, depth int) []byte {
	switch v := v.(type) {
	case lua.LString:
		return redcon.AppendBulkString(b, string(v))
	case lua.LNumber:
		return redcon.AppendInt(b, int64(v))
	case lua.LBool:
		if v {
			return redcon.AppendInt(b, 1)
		}
	case *lua.LTable:
		if e := v.RawGetString("err"); e != lua.LNil {
			return redcon.AppendError(b, e.String())
		}
		if s := v.RawGetString("ok"); s != lua.LNil {
			return redcon.AppendString(b, s.String())
		}
		n := 0
		for depth < maxDepth && v.RawGetInt(n+1) != lua.LNil {
			n++
		}
		b = redcon.AppendArray(b, n)
		for i := range n {
			if len(b) > maxScriptAnswer {
				break // the caller says so
			}
			b = appendLua(b, v.RawGetInt(i+1), depth+1)
		}
		return b
	}
	return redcon.AppendNull(b)
}
