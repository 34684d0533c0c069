package resp

import "strings"

// renameCommands need both of their keys in one shard.
var renameCommands = []command{
	{name: "rename", arity: 3, first: 1, last: 2, step: 1, run: rename},
	{name: "renamenx", arity: 3, first: 1, last: 2, step: 1, run: renameIfAbsent},
	{name: "copy", arity: -3, first: 1, last: 2, step: 1, run: copyKey},
}

func rename(x *exec) {
	if x.move() {
		x.ok()
	}
}

func renameIfAbsent(x *exec) {
	if x.Get(x.args[0]) != nil && x.Get(x.args[1]) != nil {
		x.int(0)
	} else if x.move() {
		x.int(1)
	}
}

// move gives the value and the expiry of the first key to the second, or responds with an error.
func (x *exec) move() bool {
	from, to := x.args[0], x.args[1]
	e := x.Get(from)
	if e == nil {
		x.fail("ERR no such key")
		return false
	}

	if from != to {
		x.Delete(from)
		x.Put(to, e.Value, e.At)
	}
	return true
}

// copyKey is COPY source destination [REPLACE].
func copyKey(x *exec) {
	replaces := false
	for _, option := range x.args[2:] {
		switch strings.ToLower(option) {
		case "replace":
			replaces = true
		case "db":
			x.fail("ERR COPY to another database is not supported")
			return
		default:
			x.syntax()
			return
		}
	}

	from, to := x.args[0], x.args[1]
	if from == to {
		x.fail("ERR source and destination objects are the same")
		return
	}

	e := x.Get(from)
	copies := e != nil && (replaces || x.Get(to) == nil)
	if copies {
		x.Put(to, e.Value, e.At)
	}
	x.bool(copies)
}
