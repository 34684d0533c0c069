package luascript

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// removedGlobals reach files or the process, compile code without hooks, or let assignments bypass them.
var removedGlobals = []string{
	"_GOPHER_LUA_VERSION", "_printregs", "collectgarbage", "dofile", "load", "loadfile", "loadstring", "module", "newproxy", "print", "require", "setfenv",
}

var baseFunctions = map[string]function{
	"pcall":        protectedCall,
	"xpcall":       protectedCallWithHandler,
	"rawset":       baseRawSet,
	"setmetatable": baseSetMetatable,
	"tonumber":     baseToNumber,
	"tostring":     baseToString,
	"unpack":       baseUnpack,
}

// libraries are opened when a script first names them: most use none but redis.
var libraries = map[string]func(r *run) *lua.LTable{
	"bit":      func(r *run) *lua.LTable { return r.newLibrary(bitFunctions) },
	"cjson":    openJSON,
	"cmsgpack": func(r *run) *lua.LTable { return r.newLibrary(msgpackFunctions) },
	"math":     openMath,
	"redis":    openRedis,
	"string":   func(r *run) *lua.LTable { return r.newLibrary(stringFunctions) },
	"struct":   func(r *run) *lua.LTable { return r.newLibrary(structFunctions) },
	"table":    func(r *run) *lua.LTable { return r.newLibrary(tableFunctions) },
}

func (r *run) newLibrary(functions map[string]function) *lua.LTable {
	library := r.CreateTable(0, len(functions))
	for name, f := range functions {
		library.RawSetString(name, r.function(f))
	}
	return library
}

func (r *run) openGlobals() {
	r.Push(r.NewFunction(lua.OpenBase))
	r.Call(0, 0)

	globals := r.G.Global
	for _, name := range removedGlobals {
		globals.RawSetString(name, lua.LNil)
	}
	for name, f := range baseFunctions {
		globals.RawSetString(name, r.function(f))
	}
	globals.RawSetString("KEYS", r.inputList(r.request.Keys))
	globals.RawSetString("ARGV", r.inputList(r.request.Args))

	opened := map[string]lua.LValue{}
	library := func(name string) lua.LValue {
		open := libraries[name]
		if open == nil {
			return lua.LNil
		}
		if opened[name] == nil {
			opened[name] = open(r)
		}
		return opened[name]
	}

	// Assignments to globals call no hook. They are few, as long as no __newindex can redirect them.
	globals.Metatable = r.protectedMetatable(func(r *run) int {
		r.Push(library(lua.LVAsString(r.Get(2))))
		return 1
	})

	stringMeta := r.protectedMetatable(func(r *run) int {
		r.Push(library("string").(*lua.LTable).RawGet(r.Get(2)))
		return 1
	})
	for event, operator := range stringArithmetic {
		stringMeta.RawSetString(event, r.function(arithmetic(event, operator)))
	}
	r.SetMetatable(lua.LString(""), stringMeta)
}

func (r *run) protectedMetatable(index function) *lua.LTable {
	meta := r.CreateTable(0, 2)
	meta.RawSetString("__index", r.function(index))
	meta.RawSetString("__metatable", lua.LString("protected"))
	return meta
}

func (r *run) inputList(items []string) *lua.LTable {
	list := r.newTable(len(items), 0)
	for _, item := range items {
		list.Append(r.newString(item))
	}
	return list
}

func baseRawSet(r *run) int {
	r.rawSet(r.CheckTable(1), r.CheckAny(2), r.CheckAny(3))
	r.SetTop(1)
	return 1
}

func baseSetMetatable(r *run) int {
	t := r.CheckTable(1)
	r.CheckTypes(2, lua.LTNil, lua.LTTable)
	if r.GetMetaField(t, "__metatable") != lua.LNil {
		r.RaiseError("cannot change a protected metatable")
	}

	t.Metatable = r.Get(2)
	r.SetTop(1)
	return 1
}

func baseToString(r *run) int {
	v := r.CheckAny(1)
	if method := r.GetMetaField(v, "__tostring"); method != lua.LNil {
		r.Push(r.callFunction(method, v))
		return 1
	}
	if v.Type() == lua.LTString {
		r.Push(v)
		return 1
	}
	return r.pushString(toString(v))
}

func baseUnpack(r *run) int {
	t := r.CheckTable(1)
	first, last := 1.0, float64(t.Len())
	if r.Get(2) != lua.LNil {
		first = math.Trunc(r.numberArg(2))
	}
	if r.Get(3) != lua.LNil {
		last = math.Trunc(r.numberArg(3))
	}
	if last-first >= maxStack || math.IsNaN(last-first) {
		r.RaiseError("too many results to unpack")
	}

	count := int(max(0, last-first+1))
	r.step(count)
	for i := range count {
		r.Push(t.RawGet(lua.LNumber(first + float64(i))))
	}
	return count
}
