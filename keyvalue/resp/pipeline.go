package resp

import (
	"bytes"
	"net"
	"slices"
	"time"
)

// peekTime is how long a connection waits to see whether a pipeline goes on.
const peekTime = time.Millisecond

const clusterDown = "-CLUSTERDOWN"

// notReplayable replaces CLUSTERDOWN at the beginning of a pipeline that the client must not repeat.
const notReplayable = "ERR this command was not executed, but later ones of its pipeline may have been:"

// input is what a client sends, with one byte of lookahead.
type input struct {
	conn   net.Conn
	next   [1]byte
	peeked bool
}

// Read implements [io.Reader].
func (in *input) Read(b []byte) (int, error) {
	if !in.peeked {
		return in.conn.Read(b)
	}
	in.peeked = false
	return copy(b, in.next[:]), nil
}

// hasMore reports whether the client has sent more than was read. It clears the read deadline.
func (in *input) hasMore() bool {
	if !in.peeked {
		_ = in.conn.SetReadDeadline(time.Now().Add(peekTime))
		n, _ := in.conn.Read(in.next[:]) // an error comes again with the next read
		_ = in.conn.SetReadDeadline(time.Time{})
		in.peeked = n > 0
	}
	return in.peeked
}

// preventReplay keeps a pipeline from beginning with CLUSTERDOWN if its later commands may write: go-redis would repeat
// all of them. isCut says that the reader holds the beginning of another command.
func (c *client) preventReplay(list [][][]byte, isCut bool) {
	if !bytes.HasPrefix(c.out, []byte(clusterDown)) {
		return
	}
	if isCut || slices.ContainsFunc(list[1:], c.mayWrite) || c.in.hasMore() {
		c.replaceClusterDown(0, notReplayable)
	}
}

func (c *client) mayWrite(args [][]byte) bool {
	name := string(bytes.ToLower(args[0]))
	if own := c.s.own[name]; own.run != nil {
		return own.use == writes || name == "exec"
	}
	return commands[name] != nil && !commands[name].reads
}

// replaceClusterDown gives the response at an offset another beginning, if it is CLUSTERDOWN.
func (c *client) replaceClusterDown(at int, with string) {
	if !bytes.HasPrefix(c.out[at:], []byte(clusterDown)) {
		return
	}

	c.out = slices.Replace(c.out, at+1, at+len(clusterDown), []byte(with)...)
	if c.translated > at {
		c.translated += 1 + len(with) - len(clusterDown)
	}
}
