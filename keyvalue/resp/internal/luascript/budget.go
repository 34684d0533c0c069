package luascript

import (
	"context"
	"fmt"
	"reflect"
	"time"

	lua "github.com/yuin/gopher-lua"
)

const (
	// A script that has allocated more than smallMemory is large.
	smallMemory = 1 << 20

	// A script below both of these has done next to nothing. If it is late, the machine is
	// overloaded, and stopping the script would only fail a request.
	trivialSteps  = 2000
	trivialMemory = 64 << 10

	// stepsPerCheck is small because one instruction may compare megabytes.
	stepsPerCheck = 8
	// bytesPerStep is how much a library function may scan in the time of an instruction.
	bytesPerStep = 64
)

// What the interpreter allocates, in bytes, rounded up. TestMemoryIsAccounted compares them with the heap.
const (
	stringCost  = 32
	tableCost   = 128
	slotCost    = 40  // of a list's capacity, with a number in it
	hashCost    = 640 // the maps of a table with any key that is no index
	entryCost   = 224
	closureCost = 96
	upvalueCost = 64
	// lateHashCost is added if a table that was created without string keys gets one.
	lateHashCost = 2400
)

// stop ends the script. pcall does not catch this.
func (r *run) stop(format string, args ...any) {
	if r.exceeded == nil {
		r.exceeded = fmt.Errorf("ERR "+format, args...)
	}

	// With a stack trace of its own, the interpreter builds none, which takes long after many tail calls.
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: lua.LString(r.exceeded.Error()), StackTrace: "none"})
}

// step accounts for work, and stops a script that is out of time.
func (r *run) step(n int) {
	r.steps += n
	if r.steps < r.nextCheck {
		return
	}
	r.nextCheck = r.steps + stepsPerCheck

	if r.steps < trivialSteps && r.allocated < trivialMemory {
		return
	}
	if time.Until(r.deadline) < 0 {
		r.stop("the script ran for more than %s", r.engine.timeout)
	}
	r.pass(r.engine.nontrivial, &r.isNontrivial)
}

// scan accounts for reading bytes.
func (r *run) scan(bytes int) { r.step(1 + bytes/bytesPerStep) }

// allocate accounts for memory, and stops a script that has used up its budget.
func (r *run) allocate(bytes int) {
	r.allocated += bytes
	if r.allocated > maxMemory {
		r.stop("the script allocated more than %d MiB", maxMemory>>20)
	}

	r.admit(r.allocated)
	r.step(1)
}

// admit passes the gates for a script of this size.
func (r *run) admit(bytes int) {
	if bytes >= trivialMemory {
		r.pass(r.engine.nontrivial, &r.isNontrivial)
	}
	if bytes > smallMemory {
		r.pass(r.engine.large, &r.isLarge)
	}
}

// admitKey is called before a table gets a key. An index makes the interpreter allocate a list of that length.
func (r *run) admitKey(key lua.LValue) {
	if index, ok := key.(lua.LNumber); ok && index >= 1 && index <= maxList {
		r.admit(slotCost * int(index))
	}
}

// pass enters a gate unless the script is inside, and stops the script if it is not admitted.
func (r *run) pass(g *gate, isInside *bool) {
	if *isInside {
		return
	}

	*isInside = g.enter(r.deadline)
	if !*isInside {
		r.stop("too many large scripts are running on this node; nothing was done, try again")
	}
}

func (r *run) leaveGates() {
	if r.isLarge {
		r.engine.large.leave()
	}
	if r.isNontrivial {
		r.engine.nontrivial.leave()
	}
}

// checkStringSize raises an error if a string of this size may not be built.
func (r *run) checkStringSize(size int) {
	if size > maxString {
		r.RaiseError("the resulting string would exceed %d bytes", maxString)
	}
}

// newString accounts for a string that has been built.
func (r *run) newString(s string) lua.LString {
	r.allocate(stringCost + len(s))
	return lua.LString(s)
}

// buffer builds a string within the budget.
type buffer struct {
	run   *run
	bytes []byte
}

func (b *buffer) write(s string) {
	b.run.checkStringSize(len(b.bytes) + len(s))
	b.run.allocate(len(s))
	b.bytes = append(b.bytes, s...)
}

// push returns the string to the script.
func (b *buffer) push() int {
	b.run.Push(b.run.newString(string(b.bytes)))
	return 1
}

// The fields of a table that show its size. The interpreter exports no such thing, and the
// length does not tell: a list of 60,000 nils has the length 0.
var (
	arrayField   = tableField("array")
	keysField    = tableField("keys")
	stringsField = tableField("strdict")
)

func tableField(name string) int {
	field, found := reflect.TypeFor[lua.LTable]().FieldByName(name)
	if !found {
		panic("luascript: lua.LTable has no field " + name)
	}
	return field.Index[0]
}

func sizeOfTable(t *lua.LTable) int {
	fields := reflect.ValueOf(t).Elem()
	size := tableCost + slotCost*fields.Field(arrayField).Cap()
	if keys := fields.Field(keysField); !keys.IsNil() {
		size += hashCost + entryCost*keys.Len()
	}
	return size
}

// newTable returns a table with capacity for a list and for string keys.
func (r *run) newTable(items, keys int) *lua.LTable {
	t := r.CreateTable(items, keys)
	r.allocate(sizeOfTable(t))
	return t
}

// rawSet is the only way in which a script's table gets a new key.
func (r *run) rawSet(t *lua.LTable, key, value lua.LValue) {
	if t.RawGet(key) != lua.LNil {
		t.RawSet(key, value)
		return
	}
	if value == lua.LNil && key != lua.LNil {
		return
	}
	if key == lua.LNumber(maxList+1) {
		r.checkListLength(t.Len() + 1)
	}

	r.admitKey(key)
	before := sizeOfTable(t)
	if key.Type() == lua.LTString && reflect.ValueOf(t).Elem().Field(stringsField).IsNil() {
		r.allocate(lateHashCost)
	}
	r.RawSet(t, key, value)
	r.allocate(sizeOfTable(t) - before)
}

func (r *run) checkListLength(length int) {
	if length > maxList {
		r.RaiseError("a list may have at most %d items", maxList)
	}
}

// stepCounter is the interpreter's context. Its Done method is called before each instruction.
type stepCounter struct {
	context.Context // nil; the interpreter calls nothing else unless Done's channel is closed
	run             *run
}

// Done counts an instruction. It panics instead of returning a closed channel.
func (c stepCounter) Done() <-chan struct{} {
	c.run.step(1)
	return nil
}
