package proxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// newAlarmFleet has durable keys at the newest level.
func newAlarmFleet(t *testing.T, s fsm.Service, key string, a fsm.Alarms, owner http.HandlerFunc) *keysFleet {
	f := newKeysFleet(t, s, owner)
	s.RouteByShard = &fsm.ShardRoute{Key: key, Durable: true, Alarms: a}
	f.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 10, Service: &s}})
	if s.InstanceProtocol == fsm.InstanceH2C {
		f.h2cHandler("i2", owner)
		f.giveTo("i2")
	}
	f.sync()
	return f
}

func (f *keysFleet) giveTo(id string) {
	f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "web", Plans: []fsm.ShardPlan{{Epoch: f.epoch(), To: id, Revoke: true}}})
	f.sync()
}

// deploy begins a rollout whose instance n owns all keys.
func (f *keysFleet) deploy(owner http.HandlerFunc) {
	old, _ := f.State().Groups.Get("web")
	g := *old
	g.Version++
	f.Must(fsm.PutTemplate{Template: fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Args: []string{"next"}}}, fsm.PutGroup{Group: g})
	f.RunIn(fsm.PoolCanary, "web", "n", "n1", f.server(owner))
	f.giveTo("n")
}

func (f *keysFleet) wantAlarm(d durablekeys.Delivery, want int) {
	f.t.Helper()
	d.Group, d.Alarm = "web", 3
	status, err := f.p.SendAlarm(f.t.Context(), d)
	switch fsm.KindOf(err) {
	case durablekeys.TimedOut:
		status, err = durablekeys.StatusTimedOut, nil
	case durablekeys.NotLeader, durablekeys.NoTurns:
		status, err = http.StatusMisdirectedRequest, nil
	}
	if status != want || err != nil {
		f.t.Fatalf("the alarm of %q has got status %d, want %d: %v", d.Key, status, want, err)
	}
}

func (f *keysFleet) ringKeys(d durablekeys.Delivery, want int) {
	f.t.Helper()
	for key := range 8 {
		d.Key = fmt.Sprint(key)
		f.wantAlarm(d, want)
	}
}

// alarmFinding assesses the proxy's reading as the leader gets it.
func (f *keysFleet) alarmFinding() shardtrial.Finding {
	sent, err := json.Marshal(f.p.Readings()["web"])
	must(f.t, err)
	var got canary.Reading
	must(f.t, json.Unmarshal(sent, &got))
	return got.Alarms.Assess(time.Now(), 1)
}

func respondsByKind(toAlarms, toClients int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(durablekeys.AlarmHeader) != "" {
			w.WriteHeader(toAlarms)
		} else {
			w.WriteHeader(toClients)
		}
	}
}

func TestAlarmsAndClientsAreJudgedSeparately(t *testing.T) {
	for _, c := range []struct{ alarms, clients int }{{500, 200}, {403, 200}, {301, 200}, {200, 500}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, describesRequest)
			f.deploy(respondsByKind(c.alarms, c.clients))
			for range 2 {
				f.askRooms(8, c.clients)
				f.ringKeys(durablekeys.Delivery{}, c.alarms)
			}

			if got := f.trialFinding(); (got.Failing == "n") != (c.clients != 200) || got.HasServed != (c.clients == 200) {
				t.Errorf("of the clients: %+v", got)
			}
			if got := f.alarmFinding(); (got.Failing == "n") != (c.alarms != 200) || got.HasServed != (c.alarms == 200) {
				t.Errorf("of the alarms: %+v", got)
			}
			f.p.Counts(func(_, instance string, count proxy.Count) {
				if instance != "i1" && (count.Requests != 16 || (count.Errors == 0) != (c.clients == 200)) {
					t.Errorf("%q has %d requests and %d errors", instance, count.Requests, count.Errors)
				}

				var timed uint64 // the next rollout compares its clients' latencies with these
				for _, n := range count.Latency {
					timed += n
				}
				if timed != count.Requests {
					t.Errorf("%q has %d latencies for %d requests", instance, timed, count.Requests)
				}
			})
		})
	}
}

// The kind that succeeds leaves idle connections behind, so each failure looks as if one of those had been closed.
func TestAVersionFailsTheKindOfRequestForWhichItClosesConnections(t *testing.T) {
	for _, abortsAlarms := range []bool{true, false} {
		f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, describesRequest)
		f.deploy(func(_ http.ResponseWriter, r *http.Request) {
			if isAlarm := r.Header.Get(durablekeys.AlarmHeader) != ""; isAlarm == abortsAlarms {
				panic(http.ErrAbortHandler)
			}
		})

		for key := range 8 {
			f.ask(getOf(fmt.Sprint("/lots/", key)))
			f.quiet()
			if _, err := deliverAlarm(t.Context(), f.p, fmt.Sprint(key), 3); (err != nil) != abortsAlarms {
				t.Fatalf("the alarm's error is %v", err)
			}
		}

		failed := f.trialFinding()
		if abortsAlarms {
			failed = f.alarmFinding()
		}
		if failed.Failing != "n" {
			t.Errorf("the version aborts alarms: %t; the finding is %+v", abortsAlarms, failed)
		}
	}
}

func TestAnAlarmProvesNoVersionThatRefusesItsClients(t *testing.T) {
	for _, status := range []int{http.StatusMisdirectedRequest, http.StatusOK} {
		f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, describesRequest)
		f.deploy(respondsByKind(status, http.StatusMisdirectedRequest))
		client := f.begin(getOf("/lots/1"))
		eventually(t, "the version is unproven", func() bool { return f.p.Held("web") == 1 && f.trialFinding().IsUnproven })

		f.wantAlarm(durablekeys.Delivery{Key: "other"}, status)
		if !f.trialFinding().IsUnproven {
			t.Errorf("an alarm with status %d has proven the version", status)
		}
		client.Close()
	}
}

func TestSomeFailedAlarmsSayNothingOfAVersion(t *testing.T) {
	for name, c := range map[string]struct {
		status           int
		neutral, counted durablekeys.Delivery
	}{
		"an early refusal":              {http.StatusMisdirectedRequest, durablekeys.Delivery{}, durablekeys.Delivery{IsLast: true}},
		"one that predates the rollout": {500, durablekeys.Delivery{FailingSince: time.Unix(1, 0)}, durablekeys.Delivery{FailingSince: time.Now().Add(time.Hour)}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, describesRequest)
			f.deploy(respondsByKind(c.status, 200))

			f.ringKeys(c.neutral, c.status)
			if got := f.alarmFinding(); got.Failing != "" || got.IsUnproven {
				t.Errorf("the finding is %+v", got)
			}
			f.ringKeys(c.counted, c.status)
			if got := f.alarmFinding(); got.Failing != "n" {
				t.Errorf("the finding is %+v", got)
			}
		})
	}
}

func TestAlarmsThatTimeOutNameTheirSettingAndEjectNobody(t *testing.T) {
	f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{Timeout: fsm.Duration(10 * time.Millisecond)}, func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	})
	f.ringKeys(durablekeys.Delivery{}, durablekeys.StatusTimedOut)

	if _, err := deliverAlarm(t.Context(), f.p, "a", 3); err == nil || !strings.Contains(err.Error(), "--alarm-timeout") {
		t.Errorf("the error is %v", err)
	}
	f.p.Failures(func(instance string, failed, _ uint64, isEjected bool) {
		t.Errorf("%s has %d failures; it is ejected: %t", instance, failed, isEjected)
	})
}

func TestAnAlarmOutlastsTheTimeoutOfClients(t *testing.T) {
	hasBegun, mayEnd := make(chan struct{}), make(chan struct{})
	s := fsm.Service{Timeouts: fsm.Timeouts{Request: fsm.Duration(50 * time.Millisecond)}}
	f := newAlarmFleet(t, s, "path:2", fsm.Alarms{Timeout: fsm.Duration(time.Hour)}, func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get(durablekeys.AlarmHeader) != "" {
			close(hasBegun)
		}
		<-mayEnd
	})

	statuses := make(chan int)
	go func() {
		status, _ := deliverAlarm(t.Context(), f.p, "a", 3)
		statuses <- status
	}()
	<-hasBegun
	for range 2 {
		f.ask(getOf("/lots/b")).wantProblem(t, http.StatusGatewayTimeout, "in time")
	}

	close(mayEnd)
	if status := <-statuses; status != http.StatusOK {
		t.Errorf("the alarm has got status %d", status)
	}
}

func TestABoundAlarmReachesNoOtherOwner(t *testing.T) {
	f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, describesRequest)
	f.wantAlarm(durablekeys.Delivery{Key: "a", IsBound: true, Owner: "i1"}, http.StatusOK)
	for _, owner := range []string{"", "i2"} {
		f.wantAlarm(durablekeys.Delivery{Key: "a", IsBound: true, Owner: owner}, http.StatusMisdirectedRequest)
	}
}

func TestAnAlarmLooksLikeARequestOfItsService(t *testing.T) {
	hosts := []string{"*.shop.test", "shop.test"}
	for want, c := range map[string]struct {
		service       fsm.Service
		source, key   string
		alarmSettings fsm.Alarms
	}{
		"POST http://localhost/":              {fsm.Service{}, "path:2", "a", fsm.Alarms{}},
		"POST http://shop.test/alarm/?a=%20":  {fsm.Service{Hosts: hosts}, "path:2", "a", fsm.Alarms{Path: "/alarm/?a=%20"}},
		"POST https://shop.test/":             {fsm.Service{Hosts: hosts[1:], HTTPS: &fsm.HTTPS{}}, "path:2", "a", fsm.Alarms{}},
		"POST http://acme.shop.test/":         {fsm.Service{Hosts: hosts}, "header:Host", "acme.shop.test", fsm.Alarms{}},
		"POST http://shop.test/not-for-hosts": {fsm.Service{Hosts: hosts}, "header:Host", "a\r\nX: y", fsm.Alarms{Path: "/not-for-hosts"}},
	} {
		t.Run(want, func(t *testing.T) {
			got := make(chan string, 1)
			f := newAlarmFleet(t, c.service, c.source, c.alarmSettings, func(_ http.ResponseWriter, r *http.Request) {
				got <- fmt.Sprintf("%s %s://%s%s", r.Method, r.Header.Get("X-Forwarded-Proto"), r.Host, r.RequestURI)
			})
			f.wantAlarm(durablekeys.Delivery{Key: c.key}, http.StatusOK)
			if request := <-got; request != want {
				t.Errorf("the owner has got %s", request)
			}
		})
	}
}

func TestOnlyGRPCStatus0HandlesAnAlarm(t *testing.T) {
	refuses := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Paceline-Shard-Refused", "true")
		endsWith("14", false)(w, r)
	}
	const method = "shop.Cart/Alarm"
	for name, c := range map[string]struct {
		method  string
		respond http.HandlerFunc
		want    int
	}{
		"OK":                      {method, endsWith("0", true), http.StatusOK},
		"an error in the trailer": {method, endsWith("5", true), durablekeys.GRPCFailure("5")},
		"an error in the head":    {method, endsWith("13", false), durablekeys.GRPCFailure("13")},
		"no status":               {method, func(http.ResponseWriter, *http.Request) {}, durablekeys.GRPCFailure("")},
		"another 2xx status":      {method, respondsByKind(http.StatusNoContent, 0), durablekeys.GRPCFailure("")},
		"a refusal":               {method, refuses, http.StatusMisdirectedRequest},
		"no method is set":        {"", endsWith("12", false), durablekeys.GRPCFailure("12")},
		"h2c without gRPC":        {"", func(http.ResponseWriter, *http.Request) {}, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			s := fsm.Service{InstanceProtocol: fsm.InstanceH2C}
			f := newAlarmFleet(t, s, "header:cart", fsm.Alarms{GRPCMethod: c.method}, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				isCall := r.Header.Get("Content-Type") == "application/grpc" && string(body) == "\x00\x00\x00\x00\x00"
				if r.URL.Path != "/"+c.method || isCall != (c.method != "") {
					t.Errorf("the owner has got %s with the body %q", r.URL.Path, body)
				}
				c.respond(w, r)
			})
			f.wantAlarm(durablekeys.Delivery{Key: "a"}, c.want)
		})
	}
}

func TestAHandledAlarmExcusesNoTimeoutOfAClient(t *testing.T) {
	s := fsm.Service{Timeouts: fsm.Timeouts{Request: fsm.Duration(500 * time.Millisecond)}}
	arrived := make(chan struct{}, 1)
	f := newAlarmFleet(t, s, "path:2", fsm.Alarms{}, func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get(durablekeys.AlarmHeader) == "" {
			arrived <- struct{}{}
			<-r.Context().Done()
		}
	})

	stuck := f.begin(getOf("/lots/a"))
	<-arrived
	f.wantAlarm(durablekeys.Delivery{Key: "b"}, http.StatusOK)
	stuck.read("GET").want(t, http.StatusGatewayTimeout, "*")
	if seen := f.p.Clients()["i1"]; len(seen.Failed) != 1 {
		t.Errorf("the owner's clients are %+v", seen)
	}

	isActive := false
	f.p.Activity("n1", func(id string, idle time.Duration, _ bool) { isActive = isActive || (id == "i1" && idle >= 0) })
	if !isActive {
		t.Error("the alarm is no sign of life")
	}
}

// deliverAlarm sends the alarm of a key in the group "web", and returns the status of the response. alarm is the revision
// that set it. A timeout and a gRPC error are errors.
func deliverAlarm(ctx context.Context, p *proxy.Proxy, key string, alarm uint64) (status int, err error) {
	status, err = p.SendAlarm(ctx, durablekeys.Delivery{Group: "web", Key: key, Alarm: alarm})
	switch {
	case fsm.KindOf(err) == durablekeys.NoTurns:
		return http.StatusMisdirectedRequest, nil
	case err == nil && !durablekeys.IsHTTPStatus(status):
		return 0, fmt.Errorf("the alarm has failed: %s", durablekeys.DescribeFailure(status))
	}
	return status, err
}
