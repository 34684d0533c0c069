package proxy_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func randomBody(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	return body
}

func digestOf(body []byte) string { return fmt.Sprintf("%x", sha256.Sum256(body)) }

// refusesAfter refuses one request for each number, after reading so many bytes. It then responds with the digests of bodies.
func refusesAfter(sizes ...int64) http.HandlerFunc {
	var seen atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		if n := int(seen.Add(1)); n <= len(sizes) {
			_, _ = io.CopyN(io.Discard, r.Body, sizes[n-1])
			w.Header().Set("Connection", "close") // or net/http would first wait for the rest
			w.Header().Set("Paceline-Shard-Refused", "true")
			w.WriteHeader(http.StatusMisdirectedRequest)
			return
		}

		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, digestOf(body)+r.Trailer.Get("Checksum"))
	}
}

// newOwnerFleet has one owner, which gets a refused request again at once.
func newOwnerFleet(t *testing.T, s fsm.Service, owner http.HandlerFunc, opts ...option) *fleet {
	f := newShardFleet(t, s, twoRanges(), append(opts, withTiming(func(p *proxy.Proxy) { p.RefusedPause(time.Microsecond) }))...)
	if s.InstanceProtocol == fsm.InstanceH2C {
		f.h2cHandler("i1", owner)
	} else {
		f.handler("i1", owner)
	}
	f.planShard(0, "i1")
	return f
}

func (f *fleet) upload(tr *http.Transport, body io.Reader) reply {
	f.t.Helper()
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(f.t.Context(), "POST", "http://"+f.addr+"/rooms/a", body)
	must(f.t, err)
	resp, err := tr.RoundTrip(req)
	must(f.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return reply{resp, string(text), err}
}

func TestRefusedBodyIsSentAgain(t *testing.T) {
	for _, size := range []int{200, 200_000, 3 << 20} {
		body := randomBody(size)
		for _, way := range []string{"length", "chunked", "length from h2", "chunked from h2", "chunked to h2c", "chunked from h2 to h2c", "buffered"} {
			t.Run(fmt.Sprint(size, " ", way), func(t *testing.T) {
				if size > 1<<20 {
					tier.Require(t, tier.CI)
				}
				s, tr, from := byRoom(), &http.Transport{}, io.Reader(bytes.NewReader(body))
				s.BufferRequests = way == "buffered"
				if strings.Contains(way, "chunked") {
					from = io.MultiReader(from)
				}
				if strings.Contains(way, "from h2") {
					tr = h2c.transport()
				}
				if strings.Contains(way, "to h2c") {
					s.InstanceProtocol = fsm.InstanceH2C
				}
				f := newOwnerFleet(t, s, refusesAfter(0, int64(size/2), 1, int64(size)))

				f.upload(tr, from).want(t, 200, digestOf(body))
				f.wantEvents("shard_refused", 4)
				eventually(t, "the copy is free", func() bool { return f.p.BufferedMiB() == 0 })
			})
		}
	}
}

const chunkedToRoom = "POST /rooms/a HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\nTrailer: Checksum\r\n"

// The first owner gets a part while the client still holds the rest back, so the body streams.
func TestBodyGoesOnAtTheNextOwner(t *testing.T) {
	f := newOwnerFleet(t, byRoom(), refusesAfter(3, 3))
	c := f.begin(chunkedToRoom + "Expect: 100-continue\r\n\r\n")
	c.read("POST").want(t, 100, "")
	c.send("3\r\nabc\r\n")
	eventually(t, "both refusals", func() bool { return f.p.Event("web", "shard_refused") == 2 })

	c.send("3\r\ndef\r\n0\r\nChecksum: 7\r\n\r\n")
	c.read("POST").want(t, 200, digestOf([]byte("abcdef"))+"7")
	c.ask(getOf("/rooms/a")).want(t, 200, digestOf(nil))
}

func TestBodyThatBreaksOffIsNotCompletedByItsCopy(t *testing.T) {
	isWhole := make(chan bool, 1)
	var seen atomic.Int64
	refuse := refusesAfter(3)
	f := newOwnerFleet(t, byRoom(), func(w http.ResponseWriter, r *http.Request) {
		if seen.Add(1) == 1 {
			refuse(w, r)
			return
		}
		_, err := io.Copy(io.Discard, r.Body)
		isWhole <- err == nil
	})

	c := f.begin(chunkedToRoom + "\r\n3\r\nabc\r\n")
	eventually(t, "the second attempt", func() bool { return seen.Load() == 2 })
	must(t, c.Close())
	if <-isWhole {
		t.Error("the owner has taken a part for the whole")
	}
}

func TestWaitThatEndsWithinABodyClosesItsConnection(t *testing.T) {
	s := byRoom()
	s.RouteByShard.Wait = fsm.Duration(50 * time.Millisecond)
	f := newShardFleet(t, s, twoRanges())
	f.script("i1", answersOnce(refusal))
	f.planShard(0, "i1")

	c := f.begin(chunkedToRoom + "\r\n3\r\nabc\r\n")
	c.read("POST").wantProblem(t, 503, "refused the request")
	c.ended()
}

func TestBodyWithoutACopyPassesUnlessItIsRefused(t *testing.T) {
	tier.Require(t, tier.CI)
	const limit = 16 << 20
	fullDisk := withConfig(func(c *proxy.Config) { c.Buffers.FreeBytes = func() (int64, error) { return 0, nil } })
	for name, c := range map[string]struct {
		size      int
		isChunked bool
		opts      []option
		isCopied  bool
	}{
		"the largest":          {size: limit, isCopied: true},
		"the largest, chunked": {size: limit, isChunked: true, isCopied: true},
		"too large":            {size: limit + 1},
		"too large, chunked":   {size: limit + limit/4, isChunked: true},
		"a full disk":          {size: 100_000, opts: []option{fullDisk}},
	} {
		t.Run(name, func(t *testing.T) {
			f, body := newOwnerFleet(t, byRoom(), refusesAfter(int64(c.size)), c.opts...), randomBody(c.size)
			send := func() reply {
				if c.isChunked {
					return f.upload(&http.Transport{}, io.MultiReader(bytes.NewReader(body)))
				}
				return f.upload(&http.Transport{}, bytes.NewReader(body))
			}

			if !c.isCopied {
				send().wantProblem(t, 503, "above 16 MiB or found no space")
			}
			send().want(t, 200, digestOf(body))
			eventually(t, "the copy is free", func() bool { return f.p.BufferedMiB() == 0 })
		})
	}
}

func TestCopiedBodyIsNotSentAgainWithoutARefusal(t *testing.T) {
	var deliveries atomic.Int64
	f := newOwnerFleet(t, byRoom(), func(_ http.ResponseWriter, r *http.Request) {
		deliveries.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	})

	f.upload(&http.Transport{}, unsized("once")).want(t, 502, "*")
	if n := deliveries.Load(); n != 1 {
		t.Errorf("it was delivered %d times", n)
	}
}
