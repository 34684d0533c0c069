package proxy

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// An event stream may be quiet for timeouts.tunnel, while each write to the client is still bounded by
// timeouts.stall. No write shows that the client of a quiet stream has left, so it is watched.

// writerFunc makes a function an [io.Writer].
type writerFunc func([]byte) (int, error)

// Write implements [io.Writer].
func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// copyEvents passes an event stream on until it ends, or until the context of the client does.
func (x *exchange) copyEvents(client context.Context, to io.Writer, from *upConn, options http1.CopyOptions) error {
	stop := context.AfterFunc(client, func() { _ = from.Conn.Close() })

	quiet := x.t.spec.Timeouts.Tunnel.Std()
	from.ReadIn(x.now(), quiet)
	options.Progress = func(int64) error {
		from.ReadIn(x.now(), quiet)
		return nil
	}
	n, err := from.reader.CopyBody(to, from.resp.Body, from.resp.Length, options)
	x.received = n

	hasLeft := !stop()
	if hasLeft {
		from.resp.Close = true
	}

	_, isWrite := errors.AsType[*http1.WriteError](err)
	switch {
	case isWrite:
		return asClientGone(err)
	case hasLeft && err != nil: // the read has failed because of the client, and not the instance
		return errClientGone
	}
	return err
}

// replyEvents passes an event stream on, behind its head.
func (c *conn) replyEvents(x *exchange, uc *upConn, head []byte, framing bodyFraming) error {
	client, left := context.WithCancel(context.Background())
	defer left()
	stop := c.watch(x.upload, left)
	defer stop()

	write := func(b []byte) (int, error) {
		c.WriteIn(c.now(), x.t.spec.Timeouts.Stall.Std())
		return c.Conn.Write(b)
	}
	return x.copyEvents(client, writerFunc(write), uc, http1.CopyOptions{
		Head: head, Rechunk: framing == framingChunked, Trailer: header.KeepResponseTrailer,
	})
}

// watch calls left if the client closes its connection, until stop is called. It begins when
// nothing else reads the request's body. A pipelined request stays in the reader, and ends the watch.
func (c *conn) watch(u *upload, left func()) (stop func()) {
	stopping, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		if u != nil {
			select {
			case <-u.readerFree():
			case <-stopping:
				return
			}
		}

		c.phase = phaseBody
		for !c.cut.Load() {
			_, err := c.w.reader.Fill(1)
			if isTimeout(err) {
				c.ForgetReadDeadline()
				continue
			}
			if err != nil {
				left()
			}
			return
		}
	}()

	return func() {
		close(stopping)
		u.stopReading()
		c.interruptBody()
		<-done
		c.ForgetReadDeadline()
	}
}

// replyEvents passes an event stream on, behind the head that is written but not flushed.
func (s *h2stream) replyEvents(x *exchange, c *upConn) error {
	write := func(b []byte) (int, error) { return s.writeEvents(b, x.t.spec.Timeouts.Stall.Std()) }
	_, err := write(nil)
	if err != nil {
		return asClientGone(err)
	}

	err = x.copyEvents(s.r.Context(), writerFunc(write), c, http1.CopyOptions{Trailer: s.addTrailer})
	_ = s.ctl.SetWriteDeadline(time.Now().Add(x.t.spec.Timeouts.Stall.Std())) // for the end of the stream
	return err
}

// writeEvents sends a part of an event stream at once.
func (s *h2stream) writeEvents(b []byte, stall time.Duration) (int, error) {
	_ = s.ctl.SetWriteDeadline(time.Now().Add(stall))
	n, err := s.rw.Write(b)
	if err == nil {
		err = s.ctl.Flush()
	}
	_ = s.ctl.SetWriteDeadline(time.Time{}) // it would reset the stream even if nothing is being written
	return n, err
}
