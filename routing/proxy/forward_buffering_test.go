package proxy_test

import (
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const chunkedPost = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n"

func chunkOf(size int) string { return fmt.Sprintf("%x\r\n%s\r\n", size, strings.Repeat("x", size)) }

func withBuffers(cfg proxy.BufferConfig) option {
	return withConfig(func(c *proxy.Config) { c.Buffers = cfg })
}

// describeBody responds with the announced length of a body, its checksum, and the request's Expect field.
func describeBody(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = fmt.Fprint(w, r.ContentLength, crc32.ChecksumIEEE(body), r.Header.Get("Expect"))
}

func described(body string) string { return fmt.Sprint(len(body), crc32.ChecksumIEEE([]byte(body))) }

func (f *fleet) wantBuffered(mib int) {
	f.t.Helper()
	eventually(f.t, fmt.Sprint(mib, " MiB are buffered"), func() bool { return f.p.BufferedMiB() == mib })
}

func TestBufferedBodiesHaveALength(t *testing.T) {
	type requester = func(method, path string, body io.Reader) (*http.Response, error)
	eachProtocol(t, fsm.Service{BufferRequests: true}, func(t *testing.T, f *fleet, do requester, _ roundTripper) {
		f.handler("i1", describeBody)
		for _, size := range []int{0, 16 << 10, 16<<10 + 1, 200_000} {
			body := strings.Repeat("0123456", size)[:size]
			resp, err := do("POST", "/", unsized(body))
			must(t, err)
			wantBody(t, resp, 200, described(body))
			must(t, resp.Body.Close())
		}
		f.wantBuffered(0)
	})
}

func TestSlowUploadOccupiesNoInstance(t *testing.T) {
	dir := t.TempDir()
	s := fsm.Service{BufferRequests: true, Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 1}}
	f := newFleet(t, s, withBuffers(proxy.BufferConfig{Dir: dir}))
	f.handler("i1", describeBody)

	half := strings.Repeat("x", 20_000)
	slow := dial(t, f.addr)
	slow.ask("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 40000\r\nExpect: 100-continue\r\n\r\n").want(t, 100, "")
	slow.send(half)
	f.wantBuffered(1)
	f.ask(get).want(t, 200, "*")

	slow.send(half)
	slow.read("POST").want(t, 200, described(half+half))
	slow.ask(get).want(t, 200, "*")
	f.wantBuffered(0)
	files, err := os.ReadDir(dir)
	if err != nil || len(files) > 0 {
		t.Errorf("the directory has %v (%v)", files, err)
	}
}

func TestPartOfABufferedBodyReachesNobody(t *testing.T) {
	f := newFleet(t, fsm.Service{BufferRequests: true})
	o := f.script("i1", answers(ok))

	c := f.begin(chunkedPost + chunkOf(20_000))
	f.wantBuffered(1)
	must(t, c.Close())

	f.wantBuffered(0)
	f.quiet()
	if n := o.conns.Load(); n != 0 {
		t.Errorf("the instance got %d connections", n)
	}
}

func TestBufferedPostIsNotRepeated(t *testing.T) {
	for _, size := range []int{10, 20_000} {
		f := newFleet(t, fsm.Service{BufferRequests: true})
		f.threeInstances(func(*rawConn) {})
		f.ask(chunkedPost+chunkOf(size)+chunkOf(0)).want(t, 502, "*")
		f.wantEvents("retry", 0)
		f.wantBuffered(0)
	}
}

func TestBuffersAreBounded(t *testing.T) {
	notADir := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(notADir, nil, 0o600))
	const long = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 104857601\r\n\r\n"
	for name, tt := range map[string]struct {
		buffers    proxy.BufferConfig
		maxBodyMiB int
		request    string
		status     int
		detail     string
	}{
		"the default limit":   {request: long, status: 413, detail: "maxBodyMiB"},
		"the service's limit": {maxBodyMiB: 1, request: chunkedPost + "100001\r\n", status: 413, detail: "too large"},
		"the service's share": {proxy.BufferConfig{MaxMiB: 2}, 500, long, 413, "too large"},
		"the disk is low": {
			buffers: proxy.BufferConfig{FreeBytes: func() (int64, error) { return 1 << 20, nil }},
			request: chunkedPost + chunkOf(20_000), status: 503, detail: "the disk is almost full",
		},
		"the disk fails": {buffers: proxy.BufferConfig{Dir: notADir}, request: chunkedPost + chunkOf(20_000), status: 503, detail: "see the node's log"},
	} {
		t.Run(name, func(t *testing.T) {
			s := fsm.Service{BufferRequests: true, Limits: fsm.ServiceLimits{MaxBodyMiB: tt.maxBodyMiB}}
			f := newFleet(t, s, withBuffers(tt.buffers))
			f.handler("i1", describeBody)

			f.ask(tt.request).wantProblem(t, tt.status, tt.detail)
			f.wantBuffered(0)
			f.wantFailures("i1", 0)
		})
	}
}

func TestOneServiceCannotTakeAllBuffers(t *testing.T) {
	f := newFleet(t, fsm.Service{BufferRequests: true}, withBuffers(proxy.BufferConfig{MaxMiB: 2}))
	f.handler("i1", describeBody)
	f.Group("other", &fsm.Service{BufferRequests: true, Hosts: []string{"b.test"}})
	f.Run("other", "i2", "n1", f.server(describeBody), fsm.Healthy)
	f.sync()

	upload := chunkedPost + chunkOf(20_000)
	slow := f.begin(upload)
	f.wantBuffered(1)
	f.ask(upload).wantProblem(t, 503, "too many uploads")
	f.ask(strings.Replace(upload, "a.test", "b.test", 1)+chunkOf(0)).want(t, 200, "*")

	slow.send(chunkOf(0))
	slow.read("POST").want(t, 200, "*")
	f.wantBuffered(0)
	f.ask(upload+chunkOf(0)).want(t, 200, "*")
}

func TestOneClientCannotTakeAllBuffers(t *testing.T) {
	f := newFleet(t, fsm.Service{BufferRequests: true}, withBuffers(proxy.BufferConfig{MaxMiB: 16}), withTrust(true))
	f.handler("i1", describeBody)

	upload := chunkedPost + chunkOf(20_000)
	for n := range 4 { // half of the service's share
		slow := f.begin(forwardedFor(1, upload))
		defer func() { _ = slow.Close() }()
		f.wantBuffered(n + 1)
	}
	f.ask(forwardedFor(1, upload)).wantProblem(t, 503, "too many uploads")
	f.ask(forwardedFor(2, upload+chunkOf(3<<20)+chunkOf(0))).want(t, 200, "*")
}

// A byte arrives more often than the stall timeout demands, and a fast beginning does not pay for that.
func TestBufferedUploadNeedsAMinimumRate(t *testing.T) {
	t.Parallel()
	s := fsm.Service{BufferRequests: true, Timeouts: fsm.Timeouts{Stall: fsm.Duration(200 * time.Millisecond)}}
	eachProtocol(t, s, func(t *testing.T, f *fleet, do func(method, path string, body io.Reader) (*http.Response, error), _ roundTripper) {
		f.handler("i1", describeBody)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()

		body := io.MultiReader(strings.NewReader(strings.Repeat("x", 100_000)), io.LimitReader(trickle(tick.C), 500))
		resp, err := do("POST", "/", body)
		must(t, err)
		must(t, resp.Body.Close())
		if resp.StatusCode != http.StatusRequestTimeout {
			t.Errorf("got %d, want 408", resp.StatusCode)
		}
	})
}

// trickle is a body with one byte for each tick.
type trickle <-chan time.Time

func (ticks trickle) Read(b []byte) (int, error) {
	select {
	case <-ticks:
		return copy(b, "x"), nil
	case <-time.After(time.Second): // the ticker was stopped
		return 0, io.EOF
	}
}

func TestLowDiskIsNamed(t *testing.T) {
	f := newFleet(t, fsm.Service{BufferRequests: true}, withBuffers(proxy.BufferConfig{FreeBytes: func() (int64, error) { return 0, nil }}))
	f.ask(chunkedPost+chunkOf(20_000)).want(t, 503, "*")
	eventually(t, "it is counted", func() bool {
		var causes []string
		f.p.Counts(func(_, _ string, c proxy.Count) {
			for cause, n := range c.Failures {
				causes = append(causes, slices.Repeat([]string{proxy.Cause(cause).String()}, int(n))...)
			}
		})
		return slices.Equal(causes, []string{"buffer_disk"})
	})
}
