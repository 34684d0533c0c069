//go:build linux

package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// endsWith responds with a gRPC status: in the trailers, or in a head that ends the stream.
func endsWith(status string, isInTrailers bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		if !isInTrailers {
			w.Header().Set("Grpc-Status", status)
			return
		}

		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
	}
}

func (f *fleet) callTimes(n int) {
	call := f.grpcCaller()
	for range n {
		_, err := io.ReadAll(call(f.t.Context(), unsized("")).Body)
		must(f.t, err)
	}
	f.quiet()
}

func TestGRPCStatusesAreCounted(t *testing.T) {
	const calls = 6 // more than would eject an instance
	for status, wantErrors := range map[string]uint64{"0": 0, "5": 0, "8": 0, "2": calls, "13": calls, "14": calls} {
		for _, isInTrailers := range []bool{false, true} {
			t.Run(fmt.Sprint(status, "/", isInTrailers), func(t *testing.T) {
				var attempts atomic.Int64
				f := newFleet(t, h2cService())
				for _, id := range []string{"a", "b"} {
					f.h2cHandler(id, func(w http.ResponseWriter, r *http.Request) {
						attempts.Add(1)
						endsWith(status, isInTrailers)(w, r)
					})
				}
				f.callTimes(calls)

				var ofGroup, ofInstances uint64
				f.p.Counts(func(_, instance string, c proxy.Count) {
					if instance == "" {
						ofGroup = c.Errors
					} else {
						ofInstances += c.GRPCErrors
					}
					if c.Failures != (proxy.Count{}).Failures {
						t.Errorf("failures of HTTP are counted: %v", c.Failures)
					}
				})
				if ofGroup != wantErrors || ofInstances != wantErrors || attempts.Load() != calls {
					t.Errorf("%d attempts; the group has %d errors, and its instances %d", attempts.Load(), ofGroup, ofInstances)
				}

				hasCompleted := false
				f.p.Activity("n1", func(_ string, idle time.Duration, _ bool) { hasCompleted = hasCompleted || idle >= 0 })
				if hasCompleted != (status == "0") {
					t.Errorf("it has completed a call: %t", hasCompleted)
				}
			})
		}
	}
}

func TestGRPCErrorsCountAgainstAVersion(t *testing.T) {
	for status, wantsProof := range map[string]bool{"13": true, "5": false} {
		service := h2cService()
		service.Balancer.Policy = fsm.BalanceRoundRobin
		f := newFleet(t, service, withoutProbes())
		f.h2cHandler("o", endsWith("0", true))
		f.rollOutTo(f.h2cServer(endsWith(status, true)))

		f.callTimes(40)
		if got := f.finding(); (got.Harm == canary.HarmProven) != wantsProof {
			t.Errorf("with status %s: %+v", status, got)
		}
	}
}

func TestOldVersionThatRefusesGRPCCallsIsNoBetter(t *testing.T) {
	var status atomic.Value
	status.Store("0")
	service := h2cService()
	service.Balancer.Policy = fsm.BalanceRoundRobin
	f := newFleet(t, service, withoutProbes())
	f.h2cHandler("o", func(w http.ResponseWriter, r *http.Request) { endsWith(status.Load().(string), true)(w, r) })
	f.callTimes(25)

	status.Store("7")
	f.rollOutTo(f.h2cServer(endsWith("13", true)))
	f.callTimes(40)
	if got := f.finding(); got.Harm != canary.HarmShared {
		t.Errorf("got %+v", got)
	}
}

// A dependency hangs, and all calls in flight fail after one of the instances has begun to drain.
func TestGRPCErrorsOfADrainingInstance(t *testing.T) {
	const calls = 40
	for _, draining := range []string{"o", "n"} {
		release := make(chan struct{})
		failsLate := func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			w.(http.Flusher).Flush()
			select {
			case <-release:
			case <-r.Context().Done():
			}
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "14")
		}

		service := h2cService()
		service.Balancer.Policy = fsm.BalanceRoundRobin
		f := newFleet(t, service, withoutProbes())
		f.h2cHandler("o", failsLate)
		f.rollOutTo(f.h2cServer(failsLate))

		call := f.grpcCaller()
		var responses []*http.Response
		for range calls {
			responses = append(responses, call(t.Context(), unsized("")))
		}
		f.Must(fsm.StopInstances{Instances: []string{draining}, Cause: "test"})
		f.sync()
		close(release)
		for _, resp := range responses {
			wantBody(t, resp, http.StatusOK, "")
		}
		f.quiet()

		got := f.finding()
		if got.Harm == canary.HarmProven || (got.Suspicion == "") != (draining == "n") {
			t.Errorf("while %s drains: %+v", draining, got)
		}
	}
}

func TestMessagesOfAStreamCountAsCompleted(t *testing.T) {
	f := newFleet(t, h2cService())
	f.h2cHandler("i1", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		for async.Sleep(r.Context(), 20*time.Millisecond) {
			_, _ = io.WriteString(w, "message")
			w.(http.Flusher).Flush()
		}
	})

	resp := f.grpcCaller()(t.Context(), unsized(""))
	eventually(t, "the stream is a sign of life", func() (hasCompleted bool) {
		f.p.Activity("n1", func(_ string, idle time.Duration, _ bool) { hasCompleted = idle >= 0 })
		return hasCompleted
	})
	must(t, resp.Body.Close())
}
