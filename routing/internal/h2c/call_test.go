package h2c_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/routing/internal/h2c"
)

// An instance of HTTP/1.1 may refuse the preface before the first request is written.
func TestClosedConnectionBlamesNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		transport := &http.Transport{
			Protocols:   new(http.Protocols),
			DialContext: func(context.Context, string, string) (net.Conn, error) { return near, nil },
		}
		transport.Protocols.SetUnencryptedHTTP2(true)
		cc, err := transport.NewClientConn(t.Context(), "http", "a.test:80")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = cc.Close() }()

		if !h2c.BlamesRequest(cc) {
			t.Error("an open connection does not blame the request")
		}

		_ = far.Close()
		synctest.Wait()
		if h2c.BlamesRequest(cc) {
			t.Error("a connection that closed unused blames the request")
		}
	})
}
