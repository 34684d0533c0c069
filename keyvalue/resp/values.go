package resp

import (
	"strings"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

var valueCommands = []command{
	{name: "get", arity: 2, first: 1, last: 1, step: 1, reads: true, run: func(x *exec) { x.value(x.Get(x.args[0])) }},
	{name: "mget", arity: -2, first: 1, last: -1, step: 1, reads: true, merge: same, run: mget},
	{name: "strlen", arity: 2, first: 1, last: 1, step: 1, reads: true, run: strlen},
	{name: "getrange", arity: 4, first: 1, last: 1, step: 1, reads: true, run: getRange},
	{name: "substr", arity: 4, first: 1, last: 1, step: 1, reads: true, run: getRange},
	{name: "exists", arity: -2, first: 1, last: -1, step: 1, reads: true, merge: sum, run: exists},
	{name: "touch", arity: -2, first: 1, last: -1, step: 1, reads: true, merge: sum, run: exists},
	{name: "type", arity: 2, first: 1, last: 1, step: 1, reads: true, run: typeOf},
	{name: "set", arity: -3, first: 1, last: 1, step: 1, run: set},
	{name: "setnx", arity: 3, first: 1, last: 1, step: 1, run: setNX},
	{name: "setex", arity: 4, first: 1, last: 1, step: 1, run: func(x *exec) { setFor(x, 1000) }},
	{name: "psetex", arity: 4, first: 1, last: 1, step: 1, run: func(x *exec) { setFor(x, 1) }},
	{name: "getset", arity: 3, first: 1, last: 1, step: 1, run: getSet},
	{name: "getdel", arity: 2, first: 1, last: 1, step: 1, run: getDel},
	{name: "mset", arity: -3, first: 1, last: -1, step: 2, isAtomic: true, merge: same, run: func(x *exec) { mset(x, false) }},
	{name: "msetnx", arity: -3, first: 1, last: -1, step: 2, run: func(x *exec) { mset(x, true) }},
	{name: "append", arity: 3, first: 1, last: 1, step: 1, run: appendTo},
	{name: "setrange", arity: 4, first: 1, last: 1, step: 1, run: setRange},
	{name: "del", arity: -2, first: 1, last: -1, step: 1, merge: sum, run: del},
	{name: "unlink", arity: -2, first: 1, last: -1, step: 1, merge: sum, run: del},
	{name: "delifeq", arity: 3, first: 1, last: 1, step: 1, run: delIfEqual},
	{name: "delex", arity: -2, first: 1, last: 1, step: 1, run: delEx},
	{name: "paceline.fence", arity: 3, first: 1, last: 1, step: 1, reads: true, run: fence},
}

func strlen(x *exec) {
	if e := x.Get(x.args[0]); e != nil {
		x.int(int64(len(e.Value)))
	} else {
		x.int(0)
	}
}

func exists(x *exec) {
	n := int64(0)
	for _, key := range x.args {
		if x.Get(key) != nil {
			n++
		}
	}
	x.int(n)
}

func typeOf(x *exec) {
	if x.Get(x.args[0]) == nil {
		x.out = append(x.out, "+none\r\n"...)
	} else {
		x.out = append(x.out, "+string\r\n"...)
	}
}

// getRange answers with a part of a value, whose ends may count from the end.
func getRange(x *exec) {
	from, ok := integer(x.args[1])
	to, ok2 := integer(x.args[2])
	if !ok || !ok2 {
		x.notInteger()
		return
	}
	value := ""
	if e := x.Get(x.args[0]); e != nil {
		value = e.Value
	}
	size := int64(len(value))
	if from < 0 {
		from = max(0, from+size)
	}
	if to < 0 {
		to = max(0, to+size)
	}
	if to = min(to, size-1); from > to {
		x.text("")
		return
	}
	x.text(value[from : to+1])
}

// setOptions are the options of SET.
type setOptions struct {
	expires       expires
	ifAbsent      bool
	ifThere       bool
	equal, differ *string // what the value must, or must not be
	get           bool
}

func (x *exec) setOptions(args []string) (o setOptions, ok bool) {
	for len(args) > 0 {
		name := strings.ToLower(args[0])
		switch {
		case name == "nx":
			o.ifAbsent = true
		case name == "xx":
			o.ifThere = true
		case name == "get":
			o.get = true
		case (name == "ifeq" || name == "ifne") && len(args) > 1:
			if name == "ifeq" {
				o.equal = &args[1]
			} else {
				o.differ = &args[1]
			}
			args = args[1:]
		default:
			n, fits := x.expiryOption(&o.expires, args, "keepttl")
			if !fits {
				return o, false
			}
			args = args[n-1:]
		}
		args = args[1:]
	}
	conditions := 0
	for _, is := range []bool{o.ifAbsent, o.ifThere, o.equal != nil, o.differ != nil} {
		if is {
			conditions++
		}
	}
	if conditions > 1 {
		x.syntax()
		return o, false
	}
	return o, true
}

// allows reports whether the conditions of SET hold for what is there.
func (o *setOptions) allows(old *store.Entry) bool {
	switch {
	case o.ifAbsent:
		return old == nil
	case o.ifThere:
		return old != nil
	case o.equal != nil:
		return old != nil && old.Value == *o.equal
	case o.differ != nil:
		return old == nil || old.Value != *o.differ
	}
	return true
}

func set(x *exec) {
	key, value := x.args[0], x.args[1]
	o, ok := x.setOptions(x.args[2:])
	if !ok {
		return
	}
	old := x.Get(key)
	sets := o.allows(old)
	if sets && !x.put(key, value, o.expires.of(old)) {
		return
	}
	switch {
	case o.get:
		x.value(old)
	case sets:
		x.ok()
	default:
		x.null()
	}
}

func setNX(x *exec) {
	if x.Get(x.args[0]) != nil {
		x.int(0)
	} else if x.put(x.args[0], x.args[1], 0) {
		x.int(1)
	}
}

func setFor(x *exec, unit int64) {
	if at, ok := x.expiresIn(x.args[1], unit, x.Now()); ok && at <= x.Now() {
		x.invalidExpires()
	} else if ok && x.put(x.args[0], x.args[2], at) {
		x.ok()
	}
}

func getSet(x *exec) {
	old := x.Get(x.args[0])
	if x.put(x.args[0], x.args[1], 0) {
		x.value(old)
	}
}

func getDel(x *exec) {
	old := x.Get(x.args[0])
	if old != nil {
		x.Delete(x.args[0])
	}
	x.value(old)
}

func mset(x *exec, ifAbsent bool) {
	if ifAbsent {
		for i := 0; i < len(x.args); i += 2 {
			if x.Get(x.args[i]) != nil {
				x.int(0)
				return
			}
		}
	}
	for i := 0; i < len(x.args); i += 2 {
		if len(x.args[i+1]) > store.MaxValue {
			x.put(x.args[i], x.args[i+1], 0) // says so
			return
		}
	}
	for i := 0; i < len(x.args); i += 2 { // as copies, or each value keeps the whole command
		x.put(strings.Clone(x.args[i]), strings.Clone(x.args[i+1]), 0)
	}
	if ifAbsent {
		x.int(1)
	} else {
		x.ok()
	}
}

func appendTo(x *exec) {
	value, expires := "", int64(0)
	if old := x.Get(x.args[0]); old != nil {
		value, expires = old.Value, old.At
	}
	if value += x.args[1]; x.put(x.args[0], value, expires) {
		x.int(int64(len(value)))
	}
}

func setRange(x *exec) {
	at, ok := integer(x.args[1])
	if !ok {
		x.notInteger()
		return
	}
	if at < 0 {
		x.fail("ERR offset is out of range")
		return
	}
	value, expires := "", int64(0)
	if old := x.Get(x.args[0]); old != nil {
		value, expires = old.Value, old.At
	}
	part := x.args[2]
	if part == "" {
		x.int(int64(len(value)))
		return
	}
	if at > store.MaxValue {
		x.fail("ERR string exceeds maximum allowed size of %d bytes", store.MaxValue)
		return
	}
	bytes := make([]byte, max(len(value), int(at)+len(part)))
	copy(bytes, value)
	copy(bytes[at:], part)
	if x.put(x.args[0], string(bytes), expires) {
		x.int(int64(len(bytes)))
	}
}

func del(x *exec) {
	n := int64(0)
	for _, key := range x.args {
		is := x.Get(key) != nil
		if is {
			n++
		}
		if is || x.Merges() { // another node may have a value that this one does not know yet
			x.Delete(key)
		}
	}
	x.int(n)
}

func delIfEqual(x *exec) {
	e := x.Get(x.args[0])
	equal := e != nil && e.Value == x.args[1]
	if equal {
		x.Delete(x.args[0])
	}
	x.bool(equal)
}

func delEx(x *exec) {
	e := x.Get(x.args[0])
	deletes := e != nil
	if len(x.args) > 1 {
		if len(x.args) != 3 {
			x.syntax()
			return
		}
		switch strings.ToLower(x.args[1]) {
		case "ifeq":
			deletes = deletes && e.Value == x.args[2]
		case "ifne":
			deletes = deletes && e.Value != x.args[2]
		default:
			x.syntax()
			return
		}
	}
	if deletes {
		x.Delete(x.args[0])
	}
	x.bool(deletes)
}

// fence answers with the number of the latest write to an owner's lock. Each later owner has a higher one, so
// that the storage behind the lock can refuse what an earlier owner still sends.
func fence(x *exec) {
	switch e := x.Get(x.args[0]); {
	case e == nil || e.Value != x.args[1]:
		x.null()
	case e.Number == 0:
		x.fail("ERR the lock's number is not assigned until the script has finished")
	default:
		x.int(int64(e.Revision()))
	}
}
