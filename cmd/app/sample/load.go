package sample

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// The load is fixed: 100 requests per second, which the visitors reach in 15 seconds.
const (
	loadTime    = 5 * time.Minute
	giveUpTime  = 10 * time.Second // without any success
	visitors    = 50
	arrivalGap  = 310 * time.Millisecond
	requestGap  = 500 * time.Millisecond
	visitLength = 60 // requests with the same cookies; new sessions are what reaches new instances
	loadTimeout = 2 * time.Second
	loadPath    = "/sleep?ms=10"
)

// load is a crowd of visitors of one host.
type load struct {
	host      string
	proxies   []string
	transport http.RoundTripper

	sent, succeeded atomic.Int64
	lastFailure     atomic.Value // a string
}

// sendLoad is "sample load HOST PROXY...". It returns the exit status.
func sendLoad(ctx context.Context, args []string, out io.Writer) int {
	if len(args) < 2 {
		_, _ = fmt.Fprintln(out, "sample: load needs a host name and a proxy's address; try: paceline sample load sample.localhost 127.0.0.1:7780")
		return 2
	}

	proxies := localAddresses(args[1:])
	if len(proxies) == 0 {
		_, _ = fmt.Fprintf(out, "sample: load goes only to this machine, and none of %q is an IP:PORT of it\n", args[1:])
		return 2
	}

	transport := &http.Transport{MaxIdleConnsPerHost: visitors}
	defer transport.CloseIdleConnections()

	l := &load{host: args[0], proxies: proxies, transport: transport}
	return l.run(ctx, out)
}

// localAddresses returns the IP:PORT addresses that belong to this machine. Every node allows "@sample", so it must not
// be a way to send traffic elsewhere.
func localAddresses(addresses []string) []string {
	own, _ := net.InterfaceAddrs() // without them, loopback remains

	return slices.DeleteFunc(slices.Clone(addresses), func(address string) bool {
		parsed, err := netip.ParseAddrPort(address)
		if err != nil {
			return true
		}

		isOwn := func(a net.Addr) bool { return strings.HasPrefix(a.String(), parsed.Addr().String()+"/") }
		return !parsed.Addr().IsLoopback() && !slices.ContainsFunc(own, isOwn)
	})
}

// run sends requests for loadTime, or until ctx ends. It fails early if none succeeds.
func (l *load) run(ctx context.Context, out io.Writer) int {
	ctx, cancel := context.WithTimeout(ctx, loadTime)
	defer cancel()

	_, _ = fmt.Fprintf(out, "sample: sending requests for %q to %v, for %s\n", l.host, l.proxies, loadTime)

	giveUp := time.AfterFunc(giveUpTime, func() {
		if l.succeeded.Load() == 0 {
			cancel()
		}
	})
	defer giveUp.Stop()

	var crowd sync.WaitGroup
	for k := 0; k < visitors && ctx.Err() == nil; k++ {
		crowd.Go(func() { l.visit(ctx, k) })
		async.Sleep(ctx, arrivalGap)
	}
	crowd.Wait()

	if l.succeeded.Load() == 0 {
		_, _ = fmt.Fprintf(out, "sample: no request succeeded; the proxy must accept plain HTTP. Last failure: %v\n", l.lastFailure.Load())
		return 1
	}

	_, _ = fmt.Fprintf(out, "sample: %d of %d requests succeeded\n", l.succeeded.Load(), l.sent.Load())
	return 0
}

// visit acts as one visitor after another until ctx ends. It tries the next proxy after a failure.
func (l *load) visit(ctx context.Context, proxy int) {
	tick := time.NewTicker(requestGap)
	defer tick.Stop()

	var cookies []*http.Cookie
	for n := 0; ctx.Err() == nil; n++ {
		if n%visitLength == 0 {
			cookies = nil
		}

		set, err := l.request(ctx, l.proxies[proxy%len(l.proxies)], cookies)
		if err != nil && ctx.Err() == nil {
			l.lastFailure.Store(err.Error())
			proxy++
		}
		if len(set) > 0 {
			cookies = set
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// request sends one request, and returns the cookies that the response sets. It follows no redirect.
func (l *load) request(ctx context.Context, proxy string, cookies []*http.Cookie) ([]*http.Cookie, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxy+loadPath, nil)
	if err != nil {
		return nil, err
	}

	r.Host = l.host
	for _, c := range cookies {
		r.AddCookie(c)
	}

	l.sent.Add(1)
	resp, err := l.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read

	_, _ = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}

	l.succeeded.Add(1)
	return resp.Cookies(), nil
}
