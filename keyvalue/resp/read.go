package resp

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Bounds of a request.
const (
	maxArguments = 1 << 16
	maxInline    = 64 << 10
	// maxRequest is the size of the largest command, and maxGreeting that of a client without a token.
	maxRequest  = 8 << 20
	maxGreeting = 16 << 10
	// idleBuffer is what a connection without a request keeps.
	idleBuffer = 4 << 10
	// idleArguments is for how many arguments it keeps memory, and usualArguments how many most commands have at most.
	idleArguments  = 128
	usualArguments = 8
)

// errProtocol is a request that is none.
type errProtocol string

func (e errProtocol) Error() string { return "Protocol error: " + string(e) }

// reader reads commands. The parser of redcon is not used: it does not come back from some counts of arguments, and panics
// at some lengths.
type reader struct {
	from io.Reader
	most int // bytes of a command
	buf  []byte
	done int // bytes of buf that are parsed
	have int // bytes of buf that are read
	// large is held from when a command turns out to be large until it has been answered.
	large reservation

	// list and args are the memory for what commands returns.
	list [][][]byte
	args [][]byte
}

// commands returns those that have arrived, at least one. They are valid until the next call.
func (r *reader) commands() ([][][]byte, error) {
	r.forgetCommands()
	for {
		rest := r.buf[r.done:r.have]
		for len(rest) > 0 {
			args, size, err := r.parse(rest)
			if err != nil && len(r.list) > 0 {
				break // the commands before it are answered first
			}
			if err != nil {
				return nil, err
			}
			if size == 0 {
				break
			}
			if len(args) > 0 {
				r.list = append(r.list, args)
			}
			rest = rest[size:]
		}
		if r.done = r.have - len(rest); len(r.list) > 0 {
			return r.list, nil
		}
		if len(rest) == 0 && len(r.buf) > idleBuffer {
			r.buf = nil
		}
		if len(rest) >= store.LargeRequest {
			r.large.begin()
		}
		if r.done, r.have = 0, copy(r.buf, rest); r.have == len(r.buf) {
			if r.have >= r.most {
				return nil, errProtocol("too big request")
			}
			r.buf = append(r.buf, make([]byte, max(idleBuffer, r.have))...)
		}
		n, err := r.from.Read(r.buf[r.have:])
		if r.have += n; n == 0 && err != nil {
			return nil, err
		}
	}
}

// forgetCommands makes the memory of the last commands free for the next. It must not keep a large buffer alive.
func (r *reader) forgetCommands() {
	clear(r.list)
	clear(r.args)
	r.list, r.args = r.list[:0], r.args[:0]
	if cap(r.list) > idleArguments {
		r.list = nil
	}
}

// parse is parseCommand into the reader's memory for arguments, as far as that goes.
func (r *reader) parse(b []byte) (args [][]byte, size int, err error) {
	used := len(r.args)
	if cap(r.args)-used < usualArguments {
		r.args = make([][]byte, 0, min(max(usualArguments, 2*cap(r.args)), idleArguments))
		used = 0
	}

	spare := r.args[used:cap(r.args)]
	args, size, err = parseCommand(b, spare[:0])
	if size == 0 || len(args) > len(spare) {
		clear(spare)
		return args, size, err
	}

	r.args = r.args[:used+len(args)]
	return slices.Clip(args), size, err
}

// parseCommand returns the arguments of the first command, and how many bytes it has: 0 if they are not all there.
// It uses the capacity of spare for them.
func parseCommand(b []byte, spare [][]byte) (args [][]byte, size int, err error) {
	if b[0] != '*' {
		end := bytes.IndexByte(b, '\n')
		if end < 0 && len(b) > maxInline {
			return nil, 0, errProtocol("too big inline request")
		}
		args, err = splitInline(b[:end+1])
		return args, end + 1, err
	}
	count, size, err := parseLength(b, 1, maxArguments, "multibulk")
	if err != nil || size == 0 {
		return nil, 0, err
	}
	args = spare
	for range count {
		if size == len(b) {
			return nil, 0, nil
		}
		if b[size] != '$' {
			return nil, 0, errProtocol(fmt.Sprintf("expected '$', got %q", b[size:size+1]))
		}
		length, next, err := parseLength(b, size+1, maxRequest, "bulk")
		if err != nil || next == 0 || next+length+2 > len(b) {
			return nil, 0, err
		}
		args, size = append(args, b[next:next+length:next+length]), next+length+2
	}
	return args, size, nil
}

// parseLength returns the number that begins at a place, and where the next line begins: 0 if it is not all there.
func parseLength(b []byte, at, most int, what string) (n, next int, err error) {
	line, _, whole := bytes.Cut(b[at:min(len(b), at+20)], []byte("\r\n"))
	if !whole && len(b) < at+20 {
		return 0, 0, nil
	}
	n, err = strconv.Atoi(string(line))
	if !whole || err != nil || n < 0 && what == "bulk" || n > most {
		return 0, 0, errProtocol("invalid " + what + " length")
	}
	return n, at + len(line) + 2, nil
}
