package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// h2stream is one request of a client that speaks HTTP/2.
type h2stream struct {
	rw   http.ResponseWriter
	ctl  http.ResponseController
	conn *h2conn
	r    *http.Request
	w    *work
	// broken says that the answer has ended in its middle.
	broken bool
	// answered says that the head of an answer has been sent.
	answered bool
	// refused says that its status tells the client to stop sending the request's body.
	refused bool
	// interrupted says that the request's body can no longer be read.
	interrupted bool
	// bodyEnded says that all of the request's body has been read.
	bodyEnded bool
}

// fillRequest turns a request of net/http into one of HTTP/1, or returns why that
// is not possible. net/http accepts a :method or :path that an instance would read as
// more than one request.
func (w *work) fillRequest(r *http.Request) *http1.Error {
	q := &w.req
	head := append(append(w.fromStream[:0], r.Method...), ' ')
	head = append(append(head, r.RequestURI...), " HTTP/1.1\r\nHost: "...)
	head = append(append(head, r.Host...), "\r\n\r\n"...)
	w.fromStream = head
	n, err := http1.ParseRequestWithin(head, q, header.RequestLimits())
	bad, isBad := errors.AsType[*http1.Error](err)
	switch {
	case isBad && (bad.Status == http.StatusRequestURITooLong || bad.Status == http.StatusRequestHeaderFieldsTooLarge):
		return bad
	case err != nil || n != len(head) || len(q.Fields) != 1 || len(q.Host) == 0:
		return &http1.Error{Status: http.StatusBadRequest, Reason: "the request's method, path or host is not valid"}
	}

	q.Fields, q.Length = q.Fields[:0], max(r.ContentLength, 0)
	switch {
	case r.ContentLength > 0:
		q.Body = http1.BodyLength
	case r.ContentLength < 0 && r.Body != http.NoBody:
		q.Body = http1.BodyChunked
	}
	// What a client says of a body that it does not send must not reach an
	// instance, which would take the next request for the body.
	if v := r.Header["Content-Length"]; v != nil && (len(v) != 1 || v[0] != strconv.FormatInt(r.ContentLength, 10)) {
		return &http1.Error{Status: http.StatusBadRequest, Reason: "the request's Content-Length is not valid"}
	}
	for name, values := range r.Header {
		for _, v := range values {
			q.Fields = append(q.Fields, http1.Field{Name: w.keep(name), Value: w.keep(v), Hop: header.IsHopByHop(name)})
		}
	}
	for name := range r.Trailer { // net/http has taken the Trailer field apart
		q.Fields = append(q.Fields, http1.Field{Name: []byte("Trailer"), Value: []byte(name), Hop: true})
	}
	return nil
}

// keep returns a copy of a part of a head, which is valid until the work is given back.
func (w *work) keep(s string) []byte {
	from := len(w.fromStream)
	w.fromStream = append(w.fromStream, s...)
	return slices.Clip(w.fromStream[from:])
}

// readSmall implements [downstream].
func (s *h2stream) readSmall(n int64) ([]byte, error) {
	_ = s.ctl.SetReadDeadline(time.Now().Add(defaultStall))
	b := make([]byte, n)
	_, err := io.ReadFull(s.r.Body, b)
	s.bodyEnded = err == nil
	return b, err
}

// sendBody implements [downstream].
func (s *h2stream) sendBody(to bodySink, req *http1.Request, stall time.Duration, limit int64) (n int64, gone bool, err error) {
	_, isDirect := to.(*upConn)
	w := to.writer()
	if req.Body == http1.BodyChunked {
		w = httputil.NewChunkedWriter(w)
	}
	buf := make([]byte, 16<<10)
	for {
		_ = s.ctl.SetReadDeadline(time.Now().Add(stall))
		k, err := s.r.Body.Read(buf)
		if !isDirect { // the write may wait for a shard's next owner, and a deadline would end the body meanwhile
			_ = s.ctl.SetReadDeadline(time.Time{})
		}
		if k > 0 {
			if limit > 0 && n+int64(k) > limit {
				return n, true, &http1.Error{Status: http.StatusRequestEntityTooLarge, Reason: "the body is too large"}
			}
			to.moves(stall)
			if _, err := w.Write(buf[:k]); err != nil {
				return n, false, err
			}
			n += int64(k)
		}
		if errors.Is(err, io.EOF) {
			s.bodyEnded = true
			break
		}
		if err != nil {
			return n, true, err
		}
	}
	if c, ok := w.(io.Closer); ok && req.Body == http1.BodyChunked {
		if err := c.Close(); err != nil { // writes the last chunk
			return n, false, err
		}
		_, err := to.writer().Write(header.AppendTrailers(nil, s.r.Trailer, header.RequestTrailerFilter(req)))
		return n, false, err
	}
	return n, false, nil
}

// interruptBody implements [downstream].
func (s *h2stream) interruptBody() {
	s.interrupted = true
	_ = s.r.Body.Close()
}

// reset implements [downstream]. A deadline that has passed resets the stream, even if nothing is being written.
func (s *h2stream) reset() { _ = s.ctl.SetWriteDeadline(time.Unix(1, 0)) }

// interim implements [downstream].
func (s *h2stream) interim(_ *exchange, c *upConn) error {
	if c.resp.Status == http.StatusContinue { // net/http sends its own
		return nil
	}
	s.copyFields(&c.resp)
	s.rw.WriteHeader(c.resp.Status)
	clear(s.rw.Header())
	return nil
}

// copyFields sets the fields of a response. All names and values share one string and
// one slice, where [http.Header.Add] would allocate three times for each.
func (s *h2stream) copyFields(resp *http1.Response) {
	b := s.w.toClient[:0]
	for k := range resp.Fields {
		b = append(append(b, resp.Fields[k].Name...), resp.Fields[k].Value...)
	}
	s.w.toClient = b[:0]

	h, text, values := s.rw.Header(), string(b), make([]string, len(resp.Fields))
	for k := range resp.Fields {
		f := &resp.Fields[k]
		name := text[:len(f.Name)]
		values[k] = text[len(name):][:len(f.Value)]
		text = text[len(name)+len(f.Value):]
		if f.Hop {
			continue
		}

		name = http.CanonicalHeaderKey(name)
		if earlier := h[name]; earlier != nil {
			h[name] = append(earlier, values[k])
		} else {
			h[name] = values[k : k+1 : k+1]
		}
	}
}

// reply implements [downstream].
func (s *h2stream) reply(x *exchange, c *upConn, _ bool) (bool, error) {
	s.copyFields(&c.resp)
	s.w.setHSTS(s.rw.Header())
	if h := s.rw.Header(); h["Content-Type"] == nil {
		h["Content-Type"] = nil // net/http must not guess one
	}
	s.answered = true
	s.refused = c.resp.Status >= http.StatusMultipleChoices
	s.rw.WriteHeader(c.resp.Status)
	if x.coding != nil {
		err := s.replyCompressed(x, c)
		s.broken = err != nil
		return err == nil, err
	}
	if retry.IsBodyKept(x.req) && isSmallResponse(c) {
		return true, s.replySmall(x, c)
	}

	stall := x.stall()
	move := func() {
		c.ReadIn(c.Clock.Now(), stall)
		_ = s.ctl.SetWriteDeadline(time.Now().Add(stall))
	}
	move()
	if c.resp.Body == http1.BodyNone {
		return true, nil
	}
	if header.IsEventStream(&c.resp) {
		err := s.replyEvents(x, c)
		s.broken = err != nil
		return err == nil, err
	}
	if !hasBodyBytes(c) { // else the head goes out with them
		err := s.ctl.Flush()
		if err != nil {
			return false, asClientGone(err)
		}
	}

	options := http1.CopyOptions{
		Progress: func(copied int64) error {
			x.chargeProgress(c, copied)
			move()
			return asClientGone(s.ctl.Flush())
		},
	}
	if c.resp.Body == http1.BodyChunked {
		options.Trailer = s.addTrailer
	}
	n, err := c.reader.CopyBody(s.rw, c.resp.Body, c.resp.Length, options)
	x.received = n
	if _, is := errors.AsType[*http1.WriteError](err); is {
		return false, asClientGone(err)
	}
	s.broken = err != nil
	return err == nil, err
}

// isSmallResponse reports whether the whole response has arrived, and fits in net/http's buffer.
func isSmallResponse(c *upConn) bool {
	return c.resp.Body == http1.BodyNone || (hasArrived(c) && c.resp.Length <= smallStreamBody)
}

// replySmall leaves a small body in net/http's buffer, which sends it and ends the stream when the
// handler returns. Nothing blocks here, so the stream needs no deadline; see [h2conn.run].
func (s *h2stream) replySmall(x *exchange, c *upConn) error {
	if c.resp.Body == http1.BodyNone || c.resp.Length == 0 {
		return nil
	}

	x.received = c.resp.Length
	_, err := s.rw.Write(c.reader.Take(int(c.resp.Length)))
	return asClientGone(err)
}

// hasBodyBytes reports whether data of the response's body has arrived. The size of a chunk is no data.
func hasBodyBytes(c *upConn) bool {
	b := c.reader.Peek(c.reader.Buffered())
	if c.resp.Body == http1.BodyChunked {
		_, b, _ = bytes.Cut(b, []byte("\n"))
	}
	return len(b) > 0
}

// addTrailer sends a field at the end of the response, and reports whether it may be a trailer.
func (s *h2stream) addTrailer(name, value []byte) bool {
	if !header.KeepResponseTrailer(name, value) {
		return false
	}
	s.rw.Header().Add(http.TrailerPrefix+http.CanonicalHeaderKey(string(name)), string(value))
	return true
}

// upgrade implements [downstream].
func (s *h2stream) upgrade(*exchange, *upConn) error {
	return errUpgrade // of HTTP/2 no request asks for one
}

// sendProblem implements [downstream].
func (s *h2stream) sendProblem(a problem.Response) bool {
	s.answered = true
	s.refused = a.Status >= http.StatusMultipleChoices
	isBrowser := problem.PrefersHTML(s.r.Header["Accept"]) && !header.IsGRPC(s.r.Header.Get("Content-Type"))
	body := a.Render(isBrowser, s.rw.Header().Set)
	s.w.setHSTS(s.rw.Header())
	if a.Status == http.StatusMisdirectedRequest { // net/http sends GOAWAY, or the client might use this connection for ever
		s.rw.Header().Set("Connection", "close")
	}
	_ = s.ctl.SetWriteDeadline(time.Now().Add(answerTimeout))
	s.rw.WriteHeader(a.Status)
	_, err := s.rw.Write(body)
	return err == nil
}
