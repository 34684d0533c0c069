package proxy_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

func TestAnOwnersSilenceIsRecorded(t *testing.T) {
	s := fsm.Service{}
	s.Timeouts.Request = fsm.Duration(50 * time.Millisecond)
	f := newKeysFleet(t, s, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })

	for _, key := range []string{"a", "a", "b"} {
		f.ask(getOf("/lots/"+key)).want(t, 504, "*")
	}
	seen := f.p.Owners()["i1"]
	if len(seen.Keys) != 2 || seen.Silent <= seen.Keys[1].Age || seen.Responded != 0 || seen.LostAlarm != 0 {
		t.Errorf("after three requests: %+v", seen)
	}

	if _, err := deliverAlarm(t.Context(), f.p, "a", 3); err == nil {
		t.Fatal("the alarm has succeeded")
	}
	if seen := f.p.Owners()["i1"]; seen.LostAlarm == 0 || seen.HasAlarm {
		t.Errorf("after an alarm: %+v", seen)
	}
}

func TestAnyResponseToAnAlarmIsASignOfLife(t *testing.T) {
	mayRespond := make(chan struct{})
	f := newKeysFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(durablekeys.AlarmHeader) != "" {
			<-mayRespond
			w.WriteHeader(http.StatusInternalServerError)
		}
	})

	go func() {
		defer close(mayRespond)
		eventually(t, "the alarm waits", func() bool { return f.p.Owners()["i1"].HasAlarm })
	}()
	if status, err := deliverAlarm(t.Context(), f.p, "a", 3); status != 500 || err != nil {
		t.Fatalf("got status %d: %v", status, err)
	}
	if seen := f.p.Owners()["i1"]; seen.HasAlarm || seen.Responded == 0 || seen.Served != 0 {
		t.Errorf("after the alarm: %+v", seen)
	}

	f.ask(getOf("/lots/a")).want(t, 200, "")
	if seen := f.p.Owners()["i1"]; seen.Served == 0 {
		t.Errorf("after a success: %+v", seen)
	}
}
