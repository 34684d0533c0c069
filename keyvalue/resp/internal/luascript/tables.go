package luascript

import (
	"sort"

	lua "github.com/yuin/gopher-lua"
)

var tableFunctions = map[string]function{
	"concat": tableConcat,
	"getn":   func(r *run) int { return r.pushNumber(float64(r.CheckTable(1).Len())) },
	"insert": tableInsert,
	"maxn":   tableMaxIndex,
	"remove": tableRemove,
	"sort":   tableSort,
}

// eachEntry visits a table's list, and then its other keys in the order of their insertion.
func (r *run) eachEntry(t *lua.LTable, visit func(key, value lua.LValue)) {
	r.scan(sizeOfTable(t))
	for key, value := t.Next(lua.LNil); key != lua.LNil; key, value = t.Next(key) {
		r.step(1)
		visit(key, value)
	}
}

func tableConcat(r *run) int {
	t, separator := r.CheckTable(1), ""
	if r.Get(2) != lua.LNil {
		separator = r.stringArg(2)
	}
	first, last := r.optionalIntArg(3, 1), r.optionalIntArg(4, t.Len())

	out := buffer{run: r}
	for i := first; i <= last; i++ {
		item := t.RawGet(lua.LNumber(i))
		if !lua.LVCanConvToString(item) {
			r.RaiseError("invalid value (%s) at index %d in table for 'concat'", item.Type(), i)
		}

		out.write(toString(item))
		if i < last {
			out.write(separator)
		}
	}
	return out.push()
}

func tableInsert(r *run) int {
	t := r.CheckTable(1)
	end := t.Len() + 1
	position := end
	switch r.GetTop() {
	case 2:
	case 3:
		position = r.intArg(2)
	default:
		r.RaiseError("wrong number of arguments to 'insert'")
	}

	value := r.Get(r.GetTop())
	if position < 1 || position >= end {
		r.rawSet(t, lua.LNumber(position), value)
		return 0
	}

	r.checkListLength(end)
	before := sizeOfTable(t)
	t.Insert(position, value)
	r.allocate(sizeOfTable(t) - before)
	return 0
}

func tableRemove(r *run) int {
	t := r.CheckTable(1)
	length := t.Len()
	position := r.optionalIntArg(2, length)
	if position < 1 || position > length {
		return 0
	}

	r.Push(t.Remove(position))
	return 1
}

func tableMaxIndex(r *run) int {
	highest := lua.LNumber(0)
	r.eachEntry(r.CheckTable(1), func(key, _ lua.LValue) {
		if n, ok := key.(lua.LNumber); ok {
			highest = max(highest, n)
		}
	})
	return r.pushNumber(float64(highest))
}

// tableSort sorts a copy, which the comparison function cannot change under its hands.
func tableSort(r *run) int {
	t := r.CheckTable(1)
	less := r.LessThan
	if r.Get(2) != lua.LNil {
		f := r.CheckFunction(2)
		less = func(a, b lua.LValue) bool { return lua.LVAsBool(r.callFunction(f, a, b)) }
	}

	r.allocate(slotCost * t.Len())
	items := make([]lua.LValue, t.Len())
	for i := range items {
		items[i] = t.RawGetInt(i + 1)
	}

	sort.Slice(items, func(i, j int) bool {
		r.step(1)
		return less(items[i], items[j])
	})

	for i, item := range items {
		r.rawSet(t, lua.LNumber(i+1), item)
	}
	return 0
}
