package proxy_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const (
	traceID     = "4bf92f3577b34da6a3ce929d0e0e4736"
	traceparent = "00-" + traceID + "-00f067aa0ba902b7-01"
)

// newLoggedFleet has the owner i1, which has the storage protocol, and the instance n, which has turns.
func newLoggedFleet(t *testing.T, program http.HandlerFunc) (*turnFleet, idLog) {
	f, log := &turnFleet{}, make(idLog, 1)
	f.keysFleet = newKeysFleet(t, unhurried(fsm.Service{}), replies(200, "plain"), withoutProbes(), withConfig(func(c *proxy.Config) { c.Turns, c.Recorder = f, log }))
	f.addTurns(program)
	return f, log
}

// idLog gets copies of the IDs in each record, whose bytes are the proxy's.
type idLog chan loggedIDs

type loggedIDs struct{ TraceID, TurnID string }

func (l idLog) RecordAccess(r proxy.AccessRecord) {
	select {
	case l <- loggedIDs{string(r.TraceID), r.TurnID}:
	default:
	}
}

func (l idLog) wantIDs(t *testing.T, trace, turn string) {
	t.Helper()
	if got := <-l; got.TraceID != trace || got.TurnID != turn {
		t.Errorf("the record has the trace %q and the turn %q, want %q and %q", got.TraceID, got.TurnID, trace, turn)
	}
}

func TestTheAccessLogHasTracesAndTurns(t *testing.T) {
	const header = "TraceParent: " + traceparent
	f, log := newLoggedFleet(t, replies(200, "200 turn"))
	f.ask(getOf("/lots/a", header)).want(t, 200, "plain")
	log.wantIDs(t, traceID, "")

	f.giveTo("n")
	for _, c := range []struct {
		headers []string
		want    string
	}{{[]string{header}, traceID}, {nil, ""}, {[]string{header, header}, ""}, {[]string{header + "0"}, ""}} {
		f.ask(getOf("/lots/a", c.headers...)).want(t, 200, "turn")
		log.wantIDs(t, c.want, "turn-of-a")
	}
}

func TestARunHasItsTraceInHTTP(t *testing.T) {
	got := make(chan []string, 1)
	f, log := newLoggedFleet(t, func(_ http.ResponseWriter, r *http.Request) { got <- r.Header.Values("Traceparent") })
	f.giveTo("n")

	for trace, want := range map[durablekeys.Trace][]string{traceparent: {traceparent}, "": nil} {
		err := f.p.SendTurn(t.Context(), &durablekeys.Run{
			Group: "web", Key: "a", JSON: []byte("{}"), ID: "m1", Trace: trace, Kind: durablekeys.KindMessage,
			Delivery: &durablekeys.Delivery{Group: "web", Key: "a", IsLast: true}, Accept: func([]byte) (int, error) { return 200, nil },
		})
		if err != nil {
			t.Fatal(err)
		}

		if headers := <-got; !slices.Equal(headers, want) {
			t.Errorf("the program has got %q, want %q", headers, want)
		}
		log.wantIDs(t, trace.ID(), "m1")
	}
}

func TestARunHasItsTraceStateInHTTP(t *testing.T) {
	got := make(chan []string, 1)
	f, _ := newLoggedFleet(t, func(_ http.ResponseWriter, r *http.Request) { got <- r.Header.Values("Tracestate") })
	f.giveTo("n")

	for state, want := range map[durablekeys.TraceState][]string{"a=1,b=2": {"a=1,b=2"}, "": nil} {
		must(t, f.p.SendTurn(t.Context(), &durablekeys.Run{
			Group: "web", Key: "a", JSON: []byte("{}"), Trace: traceparent, TraceState: state, Accept: func([]byte) (int, error) { return 200, nil },
		}))
		if headers := <-got; !slices.Equal(headers, want) {
			t.Errorf("the program has got %q, want %q", headers, want)
		}
	}
}
