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
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// endsWith responds with a gRPC status: in the trailers after a message, or in a head that ends the stream.
func endsWith(status string, isInTrailers bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		if !isInTrailers {
			w.Header().Set("Grpc-Status", status)
			return
		}

		_, _ = io.WriteString(w, "message")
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
