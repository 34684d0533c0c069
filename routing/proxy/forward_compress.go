package proxy

import (
	"errors"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/compress"
)

// chooseCoding decides whether a response is compressed, and adjusts its head.
func (x *exchange) chooseCoding(resp *http1.Response) {
	chosen := compress.Negotiate(x.req, resp)
	if chosen != nil && !x.p.encoding.IsCrowded() && x.claim.TakeSpare(memory(compress.CompressorBytes)) {
		x.coding = chosen
		chosen.Announce(resp)
	}
}

// copyCompressed compresses the body of a response and passes it to send, at first with the head alone if the body is
// streamed. A body that breaks off gets no end, so that no client takes it for the whole.
func (x *exchange) copyCompressed(from *upConn, send func(data []byte, isLast bool) error) error {
	z := x.coding.Open(x.p.encoding)
	defer z.Release()

	isStreamed := from.resp.Body != http1.BodyLength
	if isStreamed && !hasBodyBytes(from) {
		if err := send(nil, false); err != nil {
			return err
		}
	}

	progress := func(copied int64) (err error) {
		x.chargeProgress(from, copied)
		if isStreamed { // the client may need this piece before the instance sends the next
			err = z.Flush()
		}
		if out := z.Take(); err == nil && len(out) > 0 {
			err = send(out, false)
		}
		from.ReadIn(x.now(), x.stall())
		return err
	}

	from.ReadIn(x.now(), x.stall())
	n, err := from.reader.CopyBody(z, from.resp.Body, from.resp.Length, http1.CopyOptions{Progress: progress})
	x.received = n
	if err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return send(z.Take(), true)
}

// replyCompressed writes a response in chunks, behind its head.
func (c *conn) replyCompressed(x *exchange, uc *upConn, head []byte) error {
	out, isStarted := head, false
	err := x.copyCompressed(uc, func(data []byte, isLast bool) error {
		if len(data) > 0 {
			out = append(strconv.AppendInt(out, int64(len(data)), 16), "\r\n"...)
			out = append(append(out, data...), "\r\n"...)
		}
		if isLast {
			out = append(out, "0\r\n\r\n"...)
		}

		c.WriteIn(c.now(), x.stall())
		_, err := c.Conn.Write(out)
		out, isStarted = out[:0], true
		return asClientGone(err)
	})

	if read, is := errors.AsType[*http1.ReadError](err); is {
		read.Started = isStarted
	}
	return err
}

// replyCompressed writes a response behind the head that is written but not flushed.
func (s *h2stream) replyCompressed(x *exchange, c *upConn) error {
	return x.copyCompressed(c, func(data []byte, isLast bool) error {
		_ = s.ctl.SetWriteDeadline(time.Now().Add(x.stall()))
		_, err := s.rw.Write(data)
		if err == nil && !isLast {
			err = s.ctl.Flush()
		}

		if !isLast { // it would reset the stream while the encoder still gathers input
			_ = s.ctl.SetWriteDeadline(time.Time{})
		}
		return asClientGone(err)
	})
}
