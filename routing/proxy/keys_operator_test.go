package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

func (f *keysFleet) sendAsOperator(key string) (durablekeys.OperatorResponse, error) {
	r := durablekeys.OperatorRequest{Group: "web", Key: key, Method: "POST", Target: "/migrate", Body: []byte("{}")}
	return f.p.SendOperatorRequest(f.t.Context(), r)
}

func (f *keysFleet) wantAsOperator(key, want string) {
	f.t.Helper()
	if got, err := f.sendAsOperator(key); err != nil || got.Status != http.StatusOK || string(got.Excerpt) != want {
		f.t.Fatalf("the operator has got %d %q, want %q: %v", got.Status, got.Excerpt, want, err)
	}
}

func TestOnlyAnOperatorsRequestIsMarked(t *testing.T) {
	marked := getOf("/lots/a", durablekeys.OperatorHeader+": 1")
	f := newPlainFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(w, "%s|%s|%s", r.Header.Get("Paceline-Shard-Key"), r.Header.Get(durablekeys.OperatorHeader), body)
	})
	f.wantAsOperator("\xff", "%FF|1|{}")
	f.ask(marked).want(t, 200, "a||")

	f.addTurns(echoesTurn)
	f.giveTo("n")
	f.wantAsOperator("\xff", "POST /|POST /migrate {}")

	f.takeWith(func(head, _ []byte) ([]byte, error) {
		return turnResponse("200", "text/plain", fmt.Sprint(strings.Contains(string(head), durablekeys.OperatorHeader))), nil
	})
	f.wantAsOperator("a", "true")
	f.ask(marked).want(t, 200, "false")
}

func TestAnOperatorsRequestPassesMaintenance(t *testing.T) {
	f := newPlainFleet(t, fsm.Service{}, replies(http.StatusOK, strings.Repeat("x", 100_000)))
	f.Must(fsm.StartMaintenance{Group: "web"})
	f.sync()

	f.ask(getOf("/lots/a")).wantProblem(t, 503, "maintenance")
	f.wantAsOperator("a", strings.Repeat("x", durablekeys.MaxExcerpt))
}

func TestAnOperatorsRequestIsRepeatedOnlyAfterARefusal(t *testing.T) {
	var attempts atomic.Int64
	f := newPlainFleet(t, fsm.Service{}, func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) > 1 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusMisdirectedRequest)
	})

	if _, err := f.sendAsOperator("a"); fsm.KindOf(err) != fsm.UnknownOutcome || attempts.Load() != 2 {
		t.Errorf("after %d attempts: %v", attempts.Load(), err)
	}
}
