package h2c

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// readRequest reads the head that an exchange has written, and returns it as a request of net/http without a body.
func readRequest(r *http1.Reader, head *http1.Request, addr string) (*http.Request, error) {
	err := r.ReadRequest(head)
	if err != nil {
		return nil, err
	}
	target, err := verbatimURL(string(head.Target))
	if err != nil {
		return nil, err
	}
	target.Scheme, target.Host = "http", addr

	// An empty User-Agent keeps net/http from adding its own. gRPC servers refuse a call without TE.
	fields := http.Header{"User-Agent": nil, "Te": {"trailers"}}
	for k := range head.Fields {
		f := &head.Fields[k]
		if !f.Hop && !header.IsHost(f.Name) && !header.IsContentLength(f.Name) && !http1.EqualName(f.Name, "Expect") {
			fields.Add(string(f.Name), string(f.Value))
		}
	}

	req := &http.Request{Method: string(head.Method), URL: target, Host: string(head.Host), Header: fields, ContentLength: head.Length}
	if head.Body == http1.BodyChunked {
		req.ContentLength = -1
	}
	return req, nil
}

// verbatimURL returns a URL whose request target is the given one, without new escaping.
func verbatimURL(target string) (*url.URL, error) {
	if strings.HasPrefix(target, "//") { // as an opaque part, it would be taken for a host
		return url.ParseRequestURI(target)
	}
	return &url.URL{Opaque: target}, nil
}

// writeResponse writes a response of HTTP/2 as one of HTTP/1.1, each piece of its body as it arrives.
func writeResponse(w io.Writer, resp *http.Response) error {
	if resp.StatusCode < http.StatusOK || resp.StatusCode > 999 {
		_, err := io.WriteString(w, "HTTP/1.1 000\r\n\r\n") // which the exchange refuses, with the reason
		return err
	}

	hasBody := resp.Request.Method != http.MethodHead && resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusNotModified
	isChunked := hasBody && (resp.ContentLength < 0 || expectsTrailers(resp))

	head := http1.AppendStatusLine(nil, resp.StatusCode, nil)
	for name, values := range resp.Header {
		if header.IsHopByHop(name) || (hasBody && name == "Content-Length") {
			continue
		}
		for _, value := range values {
			head = http1.AppendField(head, name, value)
		}
	}
	switch {
	case isChunked:
		head = http1.AppendField(head, "Transfer-Encoding", "chunked")
	case hasBody:
		head = http1.AppendField(head, "Content-Length", strconv.FormatInt(resp.ContentLength, 10))
	}

	_, err := w.Write(append(head, "\r\n"...))
	if err != nil || !hasBody {
		return err
	}
	if isChunked {
		return writeChunks(w, resp)
	}
	_, err = io.CopyN(w, resp.Body, resp.ContentLength)
	return err
}

// expectsTrailers reports whether trailers may follow a body whose length is known. A gRPC response that has its status
// in the head has none, and its client insists that the head ends the stream.
func expectsTrailers(resp *http.Response) bool {
	if header.IsGRPC(resp.Header.Get("Content-Type")) && resp.Header.Get(GRPCStatusField) == "" {
		return true // without a look at the trailers, which a read of awaitRefusal may be setting
	}
	return len(resp.Trailer) > 0
}

// writeChunks writes a body in chunks, each in one write, and then its trailers.
func writeChunks(w io.Writer, resp *http.Response) error {
	var out bytes.Buffer
	chunks := httputil.NewChunkedWriter(&out)
	piece := make([]byte, 4<<10)
	for {
		n, readErr := resp.Body.Read(piece)
		_, _ = chunks.Write(piece[:n]) // a buffer accepts everything
		if readErr == io.EOF {
			_ = chunks.Close()
			out.Write(header.AppendTrailers(nil, resp.Trailer, header.KeepResponseTrailer))
		}

		_, err := out.WriteTo(w)
		if err != nil || readErr == io.EOF {
			return err
		}
		if readErr != nil {
			return readErr
		}
		if n == len(piece) && n < 32<<10 { // small messages and quiet streams keep a small buffer
			piece = make([]byte, 2*n)
		}
	}
}
