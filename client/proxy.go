package client

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
)

// RoundTrip implements [http.RoundTripper] for requests that others have made, such as a
// browser's: it sends them to a node with the client's token. The next node is tried if one
// cannot be reached, or stops responding to a GET. Another request that got no response is not repeated,
// but the next one goes to the next node.
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil { // the next node needs it again
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		_ = r.Body.Close()
	}
	at := c.current.Load()
	for n := uint32(0); ; n++ {
		i := (at + n) % uint32(len(c.endpoints))
		base, err := url.Parse(c.endpoints[i])
		if err != nil {
			return nil, err
		}
		to := r.Clone(r.Context())
		to.Body = io.NopCloser(bytes.NewReader(body))
		to.URL.Scheme, to.URL.Host, to.Host = base.Scheme, base.Host, base.Host
		token := c.token
		if token == "" {
			token = c.local.of(c.endpoints[i], false)
		}
		if token != "" {
			to.Header.Set("Authorization", "Bearer "+token)
		}

		var resp *http.Response
		if r.Method == http.MethodGet {
			isEventStream := r.Header.Get("Accept") == "text/event-stream" // which a browser resumes
			resp, err = c.guard(to, i, isEventStream, c.http.Transport.RoundTrip)
		} else {
			resp, err = c.http.Transport.RoundTrip(to)
		}
		if err == nil && resp.StatusCode == http.StatusUnauthorized && c.token == "" {
			c.local.of(c.endpoints[i], true) // for the next request
		}
		if err == nil {
			c.current.Store(i)
			return resp, nil
		}
		var dial *net.OpError // anything else may have reached the node
		mayRepeat := errors.Is(err, errSilent) || (errors.As(err, &dial) && dial.Op == "dial")
		if !mayRepeat || n+1 == uint32(len(c.endpoints)) || r.Context().Err() != nil {
			c.current.CompareAndSwap(at, (i+1)%uint32(len(c.endpoints))) // a frozen node takes connections, so only this leads away from it
			return nil, err
		}
	}
}
