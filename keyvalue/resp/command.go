package resp

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// command is one that works on keys.
type command struct {
	name string
	// arity is the number of arguments with the name; a negative one is the least number.
	arity int
	// first, last and step say which arguments are keys, as Redis counts them. Scripts name theirs themselves.
	first, last, step int
	// reads is set if the command changes nothing.
	reads bool
	// isAtomic is set if clients expect the command to be atomic, so that only a keyspace that has opted out divides it.
	isAtomic bool
	// merge joins the answers when the keys are in several shards; nil if they must be in one.
	merge func(b []byte, answers [][]byte) []byte
	run   func(x *exec)
}

// exec is a command that is carried out in a shard.
type exec struct {
	*store.Tx
	name string
	args []string // without the name
	out  []byte   // the answer

	few   [4]string       // room for args
	named map[string]bool // the keys of a script

	bookmarks *bookmarks
}

// execs spares each command an allocation.
var execs = sync.Pool{New: func() any { return new(exec) }}

func (x *exec) release() {
	*x = exec{}
	execs.Put(x)
}

// commands has the table by name. It is never changed.
var commands = func() map[string]*command {
	byName := map[string]*command{}
	for _, list := range [][]command{valueCommands, numberCommands, expiryCommands, renameCommands, bitCommands, shardCommands, watchCommands, scriptCommands} {
		for _, c := range list {
			byName[c.name] = &c
		}
	}
	return byName
}()

// Commands carries out commands at the leaders of shards.
type Commands struct {
	scripts   *scripts
	bookmarks *bookmarks
}

// NewCommands returns what a store needs for the clients of Redis.
func NewCommands() *Commands { return &Commands{newScripts(), newBookmarks()} }

// Apply implements [store.Commands].
func (c *Commands) Apply(tx *store.Tx, text string) []byte {
	x := execs.Get().(*exec)
	defer x.release()

	x.Tx = tx
	x.bookmarks = c.bookmarks
	x.args = x.few[:0]
	for rest := text; len(rest) > 0; {
		size, n := binary.Uvarint([]byte(rest[:min(len(rest), binary.MaxVarintLen64)]))
		if n <= 0 || size > uint64(len(rest)-n) {
			return redcon.AppendError(nil, "ERR malformed command")
		}
		end := n + int(size)
		if x.name == "" {
			x.name = rest[n:end]
		} else {
			x.args = append(x.args, rest[n:end])
		}
		rest = rest[end:]
	}
	c.apply(x)
	return x.out
}

func (c *Commands) apply(x *exec) {
	switch cmd := commands[x.name]; {
	case x.name == blockCommand:
		c.runBlock(x)
	case cmd == nil:
		x.fail("ERR unknown command '%s'", x.name)
	case !x.offered(cmd): // it says so
	case isScript(x.name):
		c.scripts.run(c, x)
	default:
		cmd.run(x)
	}
}

// Encode makes the text of a command, which [Commands.Apply] takes.
func Encode(name string, args ...[]byte) string {
	size := len(name) + 1
	for _, a := range args {
		size += len(a) + binary.MaxVarintLen32
	}
	var b strings.Builder
	b.Grow(size)
	var length [binary.MaxVarintLen64]byte
	b.Write(binary.AppendUvarint(length[:0], uint64(len(name))))
	b.WriteString(name)
	for _, a := range args {
		b.Write(binary.AppendUvarint(length[:0], uint64(len(a))))
		b.Write(a)
	}
	return b.String()
}

func (x *exec) fail(format string, a ...any) {
	x.out = redcon.AppendError(nil, strings.Map(func(r rune) rune {
		if r == '\r' || r == '\n' {
			return ' '
		}
		return r
	}, fmt.Sprintf(format, a...)))
}

func (x *exec) ok()             { x.out = redcon.AppendOK(x.out) }
func (x *exec) null()           { x.out = redcon.AppendNull(x.out) }
func (x *exec) int(n int64)     { x.out = redcon.AppendInt(x.out, n) }
func (x *exec) syntax()         { x.fail("ERR syntax error") }
func (x *exec) notInteger()     { x.fail("ERR value is not an integer or out of range") }
func (x *exec) invalidExpires() { x.fail("ERR invalid expire time in '%s' command", x.name) }

func (x *exec) text(s string) {
	x.out = redcon.AppendBulkString(slices.Grow(x.out, len(s)+16), s)
}

func (x *exec) bool(is bool) {
	if is {
		x.int(1)
	} else {
		x.int(0)
	}
}

// value answers with a value, or with nothing.
func (x *exec) value(e *store.Entry) {
	if e == nil {
		x.null()
	} else {
		x.text(e.Value)
	}
}

// put writes a value if it is not too large, and reports whether it was not.
func (x *exec) put(key, value string, expires int64) bool {
	if len(value) > store.MaxValue {
		x.fail("ERR string exceeds maximum allowed size of %d bytes", store.MaxValue)
		return false
	}
	x.Put(key, value, expires)
	return true
}

// failed reports whether an answer is an error.
func failed(answer []byte) bool { return bytes.HasPrefix(answer, []byte("-")) }

// sum joins numbers.
func sum(b []byte, answers [][]byte) []byte {
	n := int64(0)
	for _, a := range answers {
		_, r := redcon.ReadNextRESP(a)
		n += r.Int()
	}
	return redcon.AppendInt(b, n)
}

// same returns one of the answers, which are all the same.
func same(b []byte, answers [][]byte) []byte { return append(b, answers[0]...) }
