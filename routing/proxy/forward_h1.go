package proxy

import (
	"errors"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// bodyFraming is how the receiver finds the end of a body.
type bodyFraming uint8

const (
	framingAsIs    bodyFraming = iota // none, or its length
	framingChunked                    // chunks
	framingClose                      // the end of the connection
)

// framingFor chooses the framing of an answer for the client. HTTP/1.0 has no chunks.
func framingFor(resp *http1.Response, clientMinor int) bodyFraming {
	switch {
	case resp.Body != http1.BodyChunked && resp.Body != http1.BodyUntilClose:
		return framingAsIs
	case clientMinor == 0:
		return framingClose
	}
	return framingChunked
}

// readSmall implements [downstream].
func (c *conn) readSmall(n int64) ([]byte, error) {
	c.phase = phaseBody
	if _, err := c.w.reader.Fill(int(n)); err != nil {
		return nil, err
	}
	return c.w.reader.Take(int(n)), nil // valid as long as the head is
}

// sendBody implements [downstream].
func (c *conn) sendBody(to bodySink, req *http1.Request, stall time.Duration, limit int64) (int64, bool, error) {
	c.phase = phaseBody
	_, isDirect := to.(*upConn)
	n, err := c.w.reader.CopyBody(to.writer(), req.Body, req.Length, http1.CopyOptions{
		Rechunk: req.Body == http1.BodyChunked, MaxBytes: limit, Trailer: header.RequestTrailerFilter(req), NoSplice: !isDirect || !c.maySplice(req.Length),
		Progress: func(int64) error {
			to.moves(stall)
			return nil
		},
	})
	var read *http1.ReadError
	return n, errors.As(err, &read), err
}

// interruptBody implements [downstream].
func (c *conn) interruptBody() {
	c.cut.Store(true)
	c.Interrupt()
}

// reset implements [downstream]. It leaves out the end of TLS, which would be a clean one.
func (c *conn) reset() {
	socket.ResetOnClose(c.nc)
	_ = c.nc.Close()
}

// interim implements [downstream].
func (c *conn) interim(x *exchange, uc *upConn) error {
	if c.w.req.Minor == 0 { // which knows none
		return nil
	}
	b := http1.AppendStatusLine(nil, uc.resp.Status, uc.resp.Reason)
	for k := range uc.resp.Fields {
		if f := &uc.resp.Fields[k]; !f.Hop {
			b = http1.AppendField(b, f.Name, f.Value)
		}
	}
	c.WriteIn(c.now(), x.t.spec.Timeouts.Stall.Std())
	_, err := c.Conn.Write(append(b, "\r\n"...))
	return asClientGone(err)
}

// reply implements [downstream].
func (c *conn) reply(x *exchange, uc *upConn, early bool) (again bool, err error) {
	framing := framingFor(&uc.resp, c.w.req.Minor)
	if x.coding != nil {
		framing = framingChunked
	}
	closing := early || c.w.req.Close || framing == framingClose || c.l.draining.Load()
	if err := c.replyBody(x, uc, framing, closing); err != nil {
		if read, is := errors.AsType[*http1.ReadError](err); is && !read.Started { // not even the head has been written
			x.upload.stop()
			return x.replyError(problem.Response{Status: 502, Code: "unavailable", Cause: problem.CauseBroken, Message: invalidResponse(err), Close: true}), err
		}
		if framing == framingClose { // a plain end would make a part look like the whole
			c.reset()
		}
		return false, err
	}
	if early {
		x.upload.stop()
		c.mustLinger = true
	}
	return !closing, nil
}

// replyBody writes the head together with what has arrived of the body, then the rest as
// it comes. There is no limit on the whole time, only on each pause.
func (c *conn) replyBody(x *exchange, uc *upConn, framing bodyFraming, closing bool) error {
	resp := &uc.resp
	stall := x.t.spec.Timeouts.Stall.Std()
	out := c.appendAnswerHead(c.w.toClient[:0], resp, framing, closing)
	if x.coding != nil {
		return c.replyCompressed(x, uc, out)
	}

	now := c.now()
	c.WriteIn(now, stall)
	small := resp.Body == http1.BodyLength && resp.Length <= int64(uc.reader.Buffered())
	if small {
		out = append(out, uc.reader.Take(int(resp.Length))...)
		x.received = resp.Length
	}
	c.w.toClient = out[:0]
	if small || resp.Body == http1.BodyNone {
		_, err := c.Conn.Write(out)
		return asClientGone(err)
	}
	if header.IsEventStream(resp) {
		return c.replyEvents(x, uc, out, framing)
	}
	uc.ReadIn(now, stall)
	n, err := uc.reader.CopyBody(c.Conn, resp.Body, resp.Length, http1.CopyOptions{
		Head: out, Rechunk: framing == framingChunked, Trailer: header.KeepResponseTrailer, NoSplice: !c.maySplice(resp.Length),
		Progress: func(copied int64) error {
			x.chargeProgress(uc, copied)
			now := c.now()
			uc.ReadIn(now, stall)
			c.WriteIn(now, stall)
			return nil
		},
	})
	x.received = n
	if _, is := errors.AsType[*http1.WriteError](err); is {
		return asClientGone(err)
	}
	return err
}

// appendAnswerHead appends the head of an answer as the client gets it.
func (c *conn) appendAnswerHead(b []byte, resp *http1.Response, framing bodyFraming, closing bool) []byte {
	b = http1.AppendStatusLine(b, resp.Status, resp.Reason)
	for k := range resp.Fields {
		f := &resp.Fields[k]
		if f.Hop || framing == framingChunked && header.IsContentLength(f.Name) {
			continue
		}
		b = http1.AppendField(b, f.Name, f.Value)
	}
	if framing == framingChunked {
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		b = header.AppendTrailerNames(b, resp.Fields, header.KeepResponseTrailer)
	}
	b = c.w.appendHSTS(b, resp.Fields)
	switch {
	case resp.Status == 101:
		b = append(b, "Connection: Upgrade\r\n"...)
		b = http1.AppendField(b, "Upgrade", resp.Upgrade)
	case closing:
		b = append(b, "Connection: close\r\n"...)
	case c.w.req.Minor == 0:
		b = append(b, "Connection: keep-alive\r\n"...)
	}
	return append(b, "\r\n"...)
}

// upgrade implements [downstream].
func (c *conn) upgrade(x *exchange, uc *upConn) error {
	out := c.appendAnswerHead(c.w.toClient[:0], &uc.resp, framingAsIs, false)
	out = append(out, uc.reader.Take(uc.reader.Buffered())...)
	c.w.toClient = out[:0]
	c.WriteIn(c.now(), x.t.spec.Timeouts.Stall.Std())
	if _, err := c.Conn.Write(out); err != nil {
		return asClientGone(err)
	}
	if early := c.w.reader.Take(c.w.reader.Buffered()); len(early) > 0 {
		uc.WriteIn(c.now(), x.t.spec.Timeouts.Stall.Std())
		if _, err := uc.Conn.Write(early); err != nil {
			return err
		}
	}
	c.shrinkForTunnel(uc)
	c.p.tunnels.Add(1)
	defer c.p.tunnels.Add(-1)
	x.received = c.relay(uc, x.t.spec.Timeouts.Tunnel.Std())
	return nil
}

// sendProblem implements [downstream].
func (c *conn) sendProblem(a problem.Response) bool {
	a.Close = a.Close || c.w.req.Close || c.l.draining.Load()
	b := http1.AppendStatusLine(c.w.toClient[:0], a.Status, nil)
	body := a.Render(problem.WantsPage(c.w.req.Fields), func(name, value string) { b = http1.AppendField(b, name, value) })
	b = c.w.appendHSTS(b, nil)
	switch {
	case a.Close:
		b = append(b, "Connection: close\r\n"...)
	case c.w.req.Minor == 0:
		b = append(b, "Connection: keep-alive\r\n"...)
	}
	b = append(b, "\r\n"...)
	if string(c.w.req.Method) != "HEAD" {
		b = append(b, body...)
	}
	c.WriteIn(c.now(), answerTimeout)
	if _, err := c.Conn.Write(b); err != nil {
		return false
	}
	c.mustLinger = a.Close
	return !a.Close
}
