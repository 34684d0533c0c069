package proxy_test

import (
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const tick = "\x00\x00\x00\x00\x04tick"

func newGRPCOwnerFleet(t *testing.T, owner http.HandlerFunc, opts ...option) *fleet {
	s := fsm.Service{InstanceProtocol: fsm.InstanceH2C, RouteByShard: &fsm.ShardRoute{Keyspace: "rooms"}}
	f := newShardFleet(t, s, fsm.Keyspace{Shards: 1}, append(opts, withTiming(func(p *proxy.Proxy) { p.LostGrace(0) }))...)
	f.h2cHandler("i1", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		owner(w, r)
	})
	f.planShard(0, "i1")
	return f
}

func sendNow(w http.ResponseWriter, data string) {
	_, _ = io.WriteString(w, data)
	_ = http.NewResponseController(w).Flush()
}

// wantCall reads the rest of a response.
func wantCall(t *testing.T, resp *http.Response, messages, status string) {
	t.Helper()
	wantBody(t, resp, 200, messages)
	if got := resp.Header.Get("Grpc-Status") + resp.Trailer.Get("Grpc-Status"); got != status {
		t.Errorf("the status is %q, want %s", got, status)
	}
	if resp.Trailer.Get("Paceline-Shard-Refused") != "" {
		t.Error("the client has got a refusal")
	}
}

func (f *fleet) wantGRPCErrors(want uint64) {
	f.t.Helper()
	f.quiet()
	f.p.Counts(func(_, instance string, c proxy.Count) {
		if c.Errors != want {
			f.t.Errorf("%d errors are counted for %q, want %d", c.Errors, instance, want)
		}
	})
}

func TestGRPCOwnerRefusesACall(t *testing.T) {
	const refused, late = "Paceline-Shard-Refused", http.TrailerPrefix
	for name, c := range map[string]struct {
		fields           http.Header
		sent             string
		messages, status string
	}{
		"a refusal":         {http.Header{"Grpc-Status": {"14"}, refused: {"true"}}, "", tick, "0"},
		"without the field": {http.Header{"Grpc-Status": {"14"}}, "", "", "14"},
		"without an error":  {http.Header{"Grpc-Status": {"0"}, refused: {"true"}}, "", "", "0"},
		"after a message":   {http.Header{late + "Grpc-Status": {"14"}, late + refused: {"true"}}, tick, tick, "14"},
		"after a head":      {http.Header{late + "Grpc-Status": {"14"}, late + refused: {"true"}}, "", tick, "0"},
		"a late error":      {http.Header{late + "Grpc-Status": {"14"}}, "", "", "14"},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int64
			f := newGRPCOwnerFleet(t, func(w http.ResponseWriter, r *http.Request) {
				if calls.Add(1) > 1 {
					w.Header().Set(late+"Grpc-Status", "0")
					_, _ = io.Copy(w, r.Body)
					return
				}
				maps.Copy(w.Header(), c.fields)
				_, _ = io.WriteString(w, c.sent)
			}, withTiming(func(p *proxy.Proxy) { p.LateRefusal(time.Hour) }))

			wantCall(t, f.grpcCaller()(t.Context(), unsized(tick)), c.messages, c.status) //nolint:bodyclose // grpcCaller closes it
		})
	}
}

func TestTheHeadOfAQuietGRPCStreamArrives(t *testing.T) {
	hasHead := make(chan struct{})
	f := newGRPCOwnerFleet(t, func(w http.ResponseWriter, _ *http.Request) {
		sendNow(w, "")
		<-hasHead
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		sendNow(w, tick)
	})

	resp := f.grpcCaller()(t.Context(), unsized(tick)) //nolint:bodyclose // grpcCaller closes it
	close(hasHead)
	wantCall(t, resp, tick, "0")
}

func TestMovedGRPCStreamEndsBetweenMessages(t *testing.T) {
	for name, split := range map[string]int{"while it is quiet": len(tick), "within a prefix": 2, "within a message": 7} {
		t.Run(name, func(t *testing.T) {
			moved := make(chan struct{})
			var hasEnded atomic.Bool
			f := newGRPCOwnerFleet(t, func(w http.ResponseWriter, r *http.Request) {
				sendNow(w, tick[:split])
				<-moved
				sendNow(w, tick[split:])
				<-r.Context().Done()
				hasEnded.Store(true)
			})
			resp := f.grpcCaller()(t.Context(), unsized(tick)) //nolint:bodyclose // grpcCaller closes it
			_, err := io.ReadFull(resp.Body, make([]byte, split))
			must(t, err)

			f.releaseShard(0)
			<-time.After(50 * time.Millisecond) // lets the proxy notice the move before the message ends; either order must pass
			close(moved)
			wantCall(t, resp, tick[split:], "14")
			eventually(t, "the owner's stream ends", hasEnded.Load)
			f.wantGRPCErrors(0)
		})
	}
}

func TestOwnerThatBreaksOffAGRPCStream(t *testing.T) {
	for _, isMoving := range []bool{false, true} {
		exit := make(chan struct{})
		f := newGRPCOwnerFleet(t, func(w http.ResponseWriter, _ *http.Request) {
			sendNow(w, tick)
			<-exit
			panic(http.ErrAbortHandler)
		})
		resp := f.grpcCaller()(t.Context(), unsized(tick)) //nolint:bodyclose // grpcCaller closes it

		wantErrors := uint64(1)
		if isMoving {
			f.instance("i2", refusing(t))
			f.planShard(0, "i2")
			wantErrors = 0
		}
		close(exit)
		wantCall(t, resp, tick, "14")
		f.wantGRPCErrors(wantErrors)
	}
}
