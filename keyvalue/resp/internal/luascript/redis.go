package luascript

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
)

// commandSteps is the cost of a command.
const commandSteps = 10

var redisFunctions = map[string]function{
	"call":               redisCall,
	"pcall":              redisProtectedCall,
	"error_reply":        func(r *run) int { return r.pushReply("err") },
	"status_reply":       func(r *run) int { return r.pushReply("ok") },
	"sha1hex":            redisHash,
	"setresp":            redisSetProtocol,
	"log":                func(*run) int { return 0 },
	"set_repl":           redisSetReplication,
	"replicate_commands": func(r *run) int { r.Push(lua.LTrue); return 1 },
}

const replicateAll = 3

var redisConstants = map[string]lua.LValue{
	"LOG_DEBUG": lua.LNumber(0), "LOG_VERBOSE": lua.LNumber(1), "LOG_NOTICE": lua.LNumber(2), "LOG_WARNING": lua.LNumber(3),
	"REPL_ALL": lua.LNumber(replicateAll), "REDIS_VERSION": lua.LString("7.0.0"), "REDIS_VERSION_NUM": lua.LNumber(0x070000),
}

func openRedis(r *run) *lua.LTable {
	library := r.newLibrary(redisFunctions)
	for name, value := range redisConstants {
		library.RawSetString(name, value)
	}
	return library
}

// Hash returns the name of a script for EVALSHA.
func Hash(script []byte) string {
	sum := sha1.Sum(script)
	return hex.EncodeToString(sum[:])
}

func redisHash(r *run) int {
	text := r.stringArg(1)
	r.scan(len(text))
	return r.pushString(Hash([]byte(text)))
}

func redisSetProtocol(r *run) int {
	version := r.intArg(1)
	if version != 2 && version != 3 {
		r.RaiseError("RESP version must be 2 or 3.")
	}

	r.usesRESP3 = version == 3
	return 0
}

func redisSetReplication(r *run) int {
	if r.Get(1) != lua.LNumber(replicateAll) {
		r.RaiseError("all writes are replicated: only redis.REPL_ALL is supported")
	}
	return 0
}

func (r *run) pushReply(field string) int {
	r.Push(r.newReply(field, r.stringArg(1)))
	return 1
}

func (r *run) newReply(field, text string) *lua.LTable {
	t := r.newTable(0, 1)
	r.rawSet(t, lua.LString(field), r.newString(text))
	return t
}

// errorField returns the message of a table such as {err = "ERR …"}.
func errorField(v lua.LValue) (message lua.LString, found bool) {
	if t, ok := v.(*lua.LTable); ok {
		message, found = t.RawGetString("err").(lua.LString)
	}
	return message, found
}

func redisCall(r *run) int {
	reply := r.runCommand()
	if _, failed := errorField(reply); failed {
		r.Error(reply, 1)
	}

	r.Push(reply)
	return 1
}

func redisProtectedCall(r *run) int {
	r.Push(r.runCommand())
	return 1
}

func (r *run) runCommand() lua.LValue {
	if r.GetTop() == 0 {
		return r.newReply("err", "ERR Please specify at least one argument for this redis.call()")
	}

	args := make([]string, r.GetTop())
	for i := range args {
		v := r.Get(i + 1)
		if !lua.LVCanConvToString(v) {
			return r.newReply("err", "ERR Lua redis lib command arguments must be strings or integers")
		}

		// A number keeps all of its digits here. A string is copied, because the store keeps it,
		// and with it the longer one of which it may be a part.
		text := v.String()
		r.allocate(stringCost + len(text))
		args[i] = strings.Clone(text)
	}

	r.step(commandSteps)
	reply, allocated := r.request.Call(args, r.request.ReadOnly)
	r.allocate(allocated)

	_, parsed := redcon.ReadNextRESP(reply)
	return r.fromReply(parsed)
}
