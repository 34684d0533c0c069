package proxy_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// storageFunc is a storage that responds with the result of a function.
type storageFunc func(durablekeys.Request) string

func (f storageFunc) Serve(_ context.Context, r durablekeys.Request) durablekeys.Response {
	return durablekeys.Response{Status: 200, Body: []byte(f(r))}
}

func (storageFunc) GroupOf(context.Context, string) (string, error) { return "web", nil }

func withStorage(f storageFunc) option { return withConfig(func(c *proxy.Config) { c.Keys = f }) }

// Spring's RestTemplate takes a URL as not yet encoded, and so encodes each % again.
func TestAClientThatEncodesURLsAgainReachesItsKey(t *testing.T) {
	var f *keysFleet
	owner := func(w http.ResponseWriter, r *http.Request) {
		again := url.URL{Path: durablekeys.StatePrefix + r.Header.Get(durablekeys.StateHeader)}
		c := dial(t, f.keys)
		defer c.Close()
		_, _ = io.WriteString(w, c.ask(getOf(again.EscapedPath())).body)
	}
	f = newKeysFleet(t, fsm.Service{}, owner, withStorage(func(r durablekeys.Request) string {
		a, err := durablekeys.ParsePath(r.Path)
		return fmt.Sprint(a.Key, " ", err)
	}))

	for _, key := range []string{"42", "two words", "café", "a/b", "a%2Fb", "\xff", "a.", strings.Repeat("é", durablekeys.MaxKey/2)} {
		f.ask(getOf("/lots/"+url.PathEscape(key))).want(t, 200, key+" <nil>")
	}
}

func chunkedWrite(chunks ...string) string {
	request := "POST /state/7/k-a HTTP/1.1\r\nHost: n\r\nTransfer-Encoding: chunked\r\n\r\n"
	for _, chunk := range chunks {
		request += fmt.Sprintf("%x\r\n%s\r\n", len(chunk), chunk)
	}
	return request + "0\r\n\r\n"
}

func TestAChunkedWriteIsChargedForItsBytes(t *testing.T) {
	const smallWrites, mib = 50, 1 << 20
	var arrived atomic.Int64
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	f := newKeysFleet(t, fsm.Service{}, describesRequest, withBudget(1000, 8*mib), withStorage(func(r durablekeys.Request) string {
		arrived.Add(1)
		<-released // as during a failover
		return fmt.Sprint(len(r.Body))
	}))

	var clients []*client
	for range smallWrites {
		c := dial(t, f.keys)
		c.send(chunkedWrite("{", "}"))
		clients = append(clients, c)
	}
	eventually(t, "all small writes reach the storage", func() bool { return arrived.Load() == smallWrites })

	before := f.p.Used().Bytes
	large := dial(t, f.keys)
	large.send(chunkedWrite(strings.Repeat("x", mib/2), strings.Repeat("x", mib/2)))
	eventually(t, "the large write reaches the storage", func() bool { return arrived.Load() == smallWrites+1 })
	if charged := f.p.Used().Bytes - before; charged < 3*mib || charged > 4*mib {
		t.Errorf("a write of 1 MiB is charged %d bytes", charged)
	}

	release()
	large.read("POST").want(t, 200, fmt.Sprint(mib))
	for _, c := range clients {
		c.read("POST").want(t, 200, "2")
	}
	eventually(t, "the charge ends", func() bool { return f.p.Used().Bytes < 2*mib })

	large.ask(chunkedWrite(strings.Repeat("x", 3*mib))).wantProblem(t, 503, "at its capacity")
}

func TestAWriteWithoutATokenIsNotKept(t *testing.T) {
	const size = 64 << 10 // three copies of it exceed the budget
	f := newKeysFleet(t, fsm.Service{}, describesRequest, withBudget(1000, 3*size))
	body := strings.Repeat("x", size)

	c := dial(t, f.keys)
	c.ask(fmt.Sprintf("POST /state/7/k-a HTTP/1.1\r\nHost: n\r\nContent-Length: %d\r\n\r\n%s", size, body)).wantProblem(t, 401, "no token")
	c.ask(chunkedWrite(body)).wantProblem(t, 401, "no token")
}
