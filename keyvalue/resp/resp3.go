package resp

import (
	"bytes"
	"context"
	"strconv"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
)

// Shard leaders always respond in RESP2. With only strings stored, their responses differ from RESP3 in nothing but
// nulls, which the connection rewrites before it sends them. Maps, sets and pushes come from the connection itself.

const nullArray = "*-1\r\n"

// appendHeader appends the first line of an aggregate or a string.
func appendHeader(b []byte, kind byte, size int) []byte {
	b = strconv.AppendInt(append(b, kind), int64(size), 10)
	return append(b, '\r', '\n')
}

// beginMap begins a response of so many pairs.
func (c *client) beginMap(pairs int) {
	if c.resp3 {
		c.out = appendHeader(c.out, '%', pairs)
	} else {
		c.out = redcon.AppendArray(c.out, 2*pairs)
	}
}

// beginSet begins a response of so many members.
func (c *client) beginSet(members int) {
	if c.resp3 {
		c.out = appendHeader(c.out, '~', members)
	} else {
		c.out = redcon.AppendArray(c.out, members)
	}
}

// verbatim responds with a text that is meant for people, such as that of INFO.
func (c *client) verbatim(text string) {
	if !c.resp3 {
		c.out = redcon.AppendBulkString(c.out, text)
		return
	}

	text = "txt:" + text
	c.out = appendHeader(c.out, '=', len(text))
	c.out = append(c.out, text+"\r\n"...)
}

// protocol returns the version that the connection speaks.
func (c *client) protocol() int {
	if c.resp3 {
		return 3
	}
	return 2
}

// setProtocol switches the version for the responses that follow.
func (c *client) setProtocol(resp3 bool) {
	c.translate()
	c.resp3 = resp3
}

// translate puts the responses that were added since the last call into the connection's protocol.
func (c *client) translate() {
	if c.resp3 {
		c.out = c.out[:c.translated+rewriteNulls(c.out[c.translated:])]
	}
	c.translated = len(c.out)
}

// rewriteNulls replaces the nulls of RESP2 in whole responses with the shorter one of RESP3, and returns the new length.
func rewriteNulls(b []byte) (size int) {
	for at := 0; at < len(b); {
		end := at + bytes.IndexByte(b[at:], '\n') + 1
		if end == at {
			end = len(b)
		}

		kind := b[at]
		if (kind == '$' || kind == '*') && string(b[at+1:end]) == "-1\r\n" {
			size += copy(b[size:], "_\r\n")
			at = end
			continue
		}
		if kind == '$' || kind == '=' {
			length, _, _ := parseLength(b, at+1, len(b), "bulk")
			end = min(end+length+2, len(b))
		}

		if size != at {
			copy(b[size:], b[at:end])
		}
		size += end - at
		at = end
	}
	return size
}

// reset makes the connection like a new one.
func reset(c *client, ctx context.Context, _ [][]byte) {
	c.endSubscriptions()
	c.transaction = nil
	c.watches = nil
	c.setProtocol(false)
	c.name = ""
	c.home, c.keyspace = fsm.DefaultKeyspace, fsm.DefaultKeyspace
	c.database, c.isSelectRefused = 0, false

	c.setRights(nil)
	c.token = ""
	c.unsure = nil
	_ = c.check(ctx, "") // an open port needs no token

	c.out = redcon.AppendString(c.out, "RESET")
}
