package luascript

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The names under which a rewritten script knows its hooks.
const (
	concatHook  = "(concat)"
	assignHook  = "(assign)"
	createdHook = "(created)"
	keyHook     = "(key)"
	numberHook  = "(number)"
)

var hooks = []struct {
	name string
	run  function
}{
	{concatHook, concatenate},
	{assignHook, guardAssignment},
	{createdHook, accountForValue},
	{keyHook, announceKey},
	{numberHook, coerceToNumber},
}

// concatenate is the .. operator for all of its arguments. It associates to the right.
func concatenate(r *run) int {
	for top := r.GetTop(); top > 1; top = r.GetTop() {
		first := top + 1
		for first > 1 && lua.LVCanConvToString(r.Get(first-1)) {
			first--
		}

		var result lua.LValue
		if first < top {
			result = r.joinArguments(first)
		} else {
			first = top - 1
			result = r.callMetamethod("__concat", "concatenate", r.Get(first), r.Get(top))
		}

		r.SetTop(first - 1)
		r.Push(result)
	}
	return 1
}

func (r *run) joinArguments(first int) lua.LValue {
	parts := make([]string, 0, 8)
	size := 0
	for i := first; i <= r.GetTop(); i++ {
		part := toString(r.Get(i))
		parts = append(parts, part)
		size += len(part)
	}

	r.checkStringSize(size)
	r.allocate(stringCost + size)
	return lua.LString(strings.Join(parts, ""))
}

// callMetamethod applies an operator to operands of which at least one is no string or number.
func (r *run) callMetamethod(event, verb string, a, b lua.LValue) lua.LValue {
	for _, operand := range []lua.LValue{a, b} {
		if method := r.GetMetaField(operand, event); method != lua.LNil && operand.Type() == lua.LTTable {
			return r.callFunction(method, a, b)
		}
	}

	culprit := a
	if lua.LVCanConvToString(a) && b.Type() != lua.LTNumber {
		culprit = b
	}
	r.RaiseError("attempt to %s a %s value", verb, culprit.Type())
	return lua.LNil
}

// callFunction returns the first result of a function.
func (r *run) callFunction(f lua.LValue, args ...lua.LValue) lua.LValue {
	r.step(1)
	r.Push(f)
	for _, arg := range args {
		r.Push(arg)
	}
	r.Call(len(args), 1)

	result := r.Get(-1)
	r.Pop(1)
	return result
}

// guardAssignment returns a proxy for its argument, through which an assignment reaches assignField.
func guardAssignment(r *run) int {
	if r.proxyMeta == nil {
		r.proxyMeta = r.CreateTable(0, 1)
		r.proxyMeta.RawSetString("__newindex", r.function(assignField))
	}

	r.Push(&lua.LUserData{Value: r.Get(1), Metatable: r.proxyMeta})
	return 1
}

func assignField(r *run) int {
	target, key, value := r.CheckUserData(1).Value.(lua.LValue), r.Get(2), r.Get(3)

	for range lua.MaxTableGetLoop {
		t, ok := target.(*lua.LTable)
		if !ok {
			r.RaiseError("attempt to index a %s value", target.Type())
		}

		r.step(1)
		target = r.GetMetaField(t, "__newindex")
		switch {
		case target == lua.LNil || t.RawGet(key) != lua.LNil:
			r.rawSet(t, key, value)
			return 0
		case target.Type() == lua.LTFunction:
			r.callFunction(target, t, key, value)
			return 0
		}
	}
	r.RaiseError("loop in settable")
	return 0
}

// accountForValue returns its argument, a table or function that has just been created.
func accountForValue(r *run) int {
	switch v := r.Get(1).(type) {
	case *lua.LTable:
		r.allocate(sizeOfTable(v))
	case *lua.LFunction:
		r.allocate(closureCost + upvalueCost*len(v.Upvalues))
	}
	return 1
}

// announceKey returns its argument, a key in a table constructor.
func announceKey(r *run) int {
	r.admitKey(r.Get(1))
	return 1
}

func coerceToNumber(r *run) int {
	if n, ok := r.toNumber(r.Get(1)); ok {
		r.Push(lua.LNumber(n))
	}
	return 1
}
