package proxy

import (
	"bytes"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// memoryConn is a connection from which a turn's response in memory is read. It has no other use.
type memoryConn struct {
	net.Conn
	response bytes.Reader
	// up presents it as the connection of an instance.
	up upConn
	// date is the memory for the response's Date field.
	date [len(http.TimeFormat)]byte
}

var memoryConnPool = sync.Pool{New: func() any {
	return &memoryConn{up: upConn{reader: http1.NewReader(nil, header.ResponseLimits())}}
}}

// openMemoryConn returns a connection on which a response has arrived. [memoryConn.release] must follow.
func openMemoryConn(response []byte) *memoryConn {
	c := memoryConnPool.Get().(*memoryConn)
	c.response.Reset(response)
	c.up.Socket = timed.Socket{Conn: c}
	c.up.reader.Reset(c)
	return c
}

// release forgets the response, and keeps the memory for another.
func (c *memoryConn) release() {
	reader, fields := c.up.reader, c.up.resp.Fields
	reader.Reset(nil)
	clear(fields)

	*c = memoryConn{up: upConn{reader: reader, resp: http1.Response{Fields: fields[:0]}}}
	memoryConnPool.Put(c)
}

// Read implements [net.Conn].
func (c *memoryConn) Read(b []byte) (int, error) { return c.response.Read(b) }

// SetReadDeadline implements [net.Conn].
func (*memoryConn) SetReadDeadline(time.Time) error { return nil }
