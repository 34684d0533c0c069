package diagnosis_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// reportWork replaces what a node reports of one kind of work in the group lots.
func (c *cluster) reportWork(node, kind string, w diagnosis.Work) {
	r := c.in.Reports[node]
	was := r.ScheduledWork
	r.ScheduledWork = diagnosis.ScheduledWork{}
	for _, other := range []string{durablekeys.KindAlarm, durablekeys.KindMessage, durablekeys.KindTask, durablekeys.KindClose} {
		if other != kind {
			r.AddWork("lots", other, was.WorkOf("lots", other))
		}
	}
	r.AddWork("lots", kind, w)
	c.in.Reports[node] = r
}

func TestEveryKindOfWorkHasItsFindings(t *testing.T) {
	for _, k := range []struct {
		kind       string
		work       diagnosis.Work
		code, want string
	}{
		{durablekeys.KindAlarm, diagnosis.Work{Failing: 2}, "alarms_failing", "group lots has 2 failing alarms"},
		{durablekeys.KindMessage, diagnosis.Work{Failing: 2}, "alarms_failing", "group lots has 2 failing messages"},
		{durablekeys.KindTask, diagnosis.Work{Failing: 2}, "tasks_failing", "group lots has 2 failing tasks"},
		{durablekeys.KindResult, diagnosis.Work{Failing: 2}, "tasks_failing", "group lots has 2 failing tasks"},
		{durablekeys.KindClose, diagnosis.Work{Failing: 2}, "closing_turns_failing", "group lots has 2 failing closing turns"},
		{durablekeys.KindTask, diagnosis.Work{Failing: 2, Unhandled: 1}, "tasks_failing", "1 task waiting, because its version does not handle tasks"},
		{durablekeys.KindClose, diagnosis.Work{Unhandled: 1}, "closing_turns_failing", "1 closing turn waiting, because its version does not handle listeners"},
		{durablekeys.KindTask, diagnosis.Work{Late: time.Minute}, "tasks_late", "the tasks of group lots are up to 1m late"},
	} {
		c := newDurableCluster(t)
		c.reportWork("n2", k.kind, k.work)
		found := c.findingsOfLots()
		contains(t, found[k.code].Message, k.want)
		if len(found) != 1 {
			t.Errorf("%s %+v has the findings %v", k.kind, k.work, found)
		}

		delete(c.in.Reports, "n2")
		if !c.diagnose().Unknown(k.code, "lots") {
			t.Errorf("%s counts as resolved although its node is silent", k.code)
		}
	}
}

// releasedReport is the scheduled work in a report of release 0.9.0, without the fields that it sends only for 0.8.0.
const releasedReport = `{
	"failingAlarms": {"lots": {"failing": 3, "late": 20000000000, "timedOut": 1, "moved": 2, "since": "2027-01-01T00:00:00Z", "keys": ["YQ=="]}},
	"lateAlarms": {"lots": 20000000000},
	"messages": {"lots": {"failing": 4, "delay": 30000000000, "late": 1, "examples": [
		{"from": "YQ==", "to": "Yg==", "due": "2027-01-01T00:00:00Z", "failures": 5, "error": "status 500", "nextTry": "2027-01-01T00:00:00Z"}]}},
	"tasks": {"lots": {"failing": 5, "unhandled": 6, "keys": ["YQ=="], "late": 40000000000}},
	"closings": {"lots": {"failing": 7, "unhandled": 8, "keys": ["YQ=="]}}
}`

func TestReportsOfWorkAreExchangedWithTheLastRelease(t *testing.T) {
	at, keys := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), [][]byte{[]byte("a")}
	message := diagnosis.FailingMessage{From: []byte("a"), To: []byte("b"), Due: at, Failures: 5, Error: "status 500", NextTry: at}

	var theirs, ours diagnosis.Report
	decodeJSON(t, []byte(releasedReport), &theirs)
	for kind, want := range map[string]diagnosis.Work{
		durablekeys.KindAlarm:   {Failing: 3, TimedOut: 1, Moved: 2, Since: at, Keys: keys, Late: 20 * time.Second},
		durablekeys.KindMessage: {Failing: 4, Delay: 30 * time.Second, Late: time.Nanosecond, Examples: []diagnosis.FailingMessage{message}},
		durablekeys.KindTask:    {Failing: 5, Unhandled: 6, Keys: keys, Late: 40 * time.Second},
		durablekeys.KindClose:   {Failing: 7, Unhandled: 8, Keys: keys},
	} {
		if got := theirs.WorkOf("lots", kind); !reflect.DeepEqual(got, want) {
			t.Errorf("the %s work is %+v, not %+v", kind, got, want)
		}
		ours.AddWork("lots", kind, want)
	}

	sent, err := json.Marshal(ours)
	if err != nil {
		t.Fatal(err)
	}
	var got, want any
	decodeJSON(t, sent, &got)
	decodeJSON(t, []byte(releasedReport), &want)
	if !includes(got, want) {
		t.Errorf("the report %s lacks fields of %s", sent, releasedReport)
	}
}

func decodeJSON(t *testing.T, text []byte, into any) {
	t.Helper()
	if err := json.Unmarshal(text, into); err != nil {
		t.Fatal(err)
	}
}

// includes reports whether a JSON value equals another, apart from further fields.
func includes(got, want any) bool {
	fields, isObject := want.(map[string]any)
	if !isObject {
		return reflect.DeepEqual(got, want)
	}

	object, _ := got.(map[string]any)
	for name, value := range fields {
		if !includes(object[name], value) {
			return false
		}
	}
	return true
}

func TestOnlyACommonFailureOfTasksIsAProblem(t *testing.T) {
	for name, k := range map[string]struct {
		n2, n3     diagnosis.Work
		code, want string
	}{
		"one dead webhook":                  {n2: diagnosis.Work{Failing: 1, Retrying: 1, FailingKeys: 1}, code: "tasks_retrying", want: "is retrying 1 task"},
		"its many tasks":                    {n2: diagnosis.Work{Failing: 900, Retrying: 900, TimedOut: 900, FailingKeys: 1}, code: "tasks_retrying"},
		"many that have been dead for long": {n2: diagnosis.Work{Failing: 50, Retrying: 50}, code: "tasks_retrying"},
		"a few among many customers":        {diagnosis.Work{Failing: 9, Retrying: 9, FailingKeys: 9}, diagnosis.Work{HealthyKeys: 10}, "tasks_retrying", ""},
		"an outage":                         {diagnosis.Work{Failing: 2, Retrying: 2, FailingKeys: 2}, diagnosis.Work{Failing: 1, Retrying: 1, FailingKeys: 1, HealthyKeys: 3}, "tasks_failing", "3 failing tasks"},
		"a result beside a webhook":         {n2: diagnosis.Work{Failing: 2, Retrying: 1, HealthyKeys: 99}, code: "tasks_failing"},
		"a parked task":                     {n2: diagnosis.Work{Failing: 1, Parked: 1, HealthyKeys: 99}, code: "tasks_failing", want: "1 crashed 4 owners in a row"},
		"after an outage":                   {diagnosis.Work{GaveUp: 100}, diagnosis.Work{GaveUp: 60}, "tasks_gave_up", "has given up 160 tasks within 1h"},
	} {
		c := newDurableCluster(t)
		c.reportWork("n2", durablekeys.KindTask, k.n2)
		c.reportWork("n3", durablekeys.KindTask, k.n3)
		found := c.findingsOfLots()
		p, exists := found[k.code]
		if !exists || len(found) != 1 || !strings.Contains(p.Message, k.want) {
			t.Errorf("%s has the findings %v", name, found)
		}
		if k.code != "tasks_gave_up" {
			contains(t, p.Hint, "their keys and errors with `paceline durable tasks lots`")
		}
	}
}

func TestCapacityIsAdvisedOnlyWhileTasksSucceed(t *testing.T) {
	for _, k := range []struct {
		other   diagnosis.Work
		advises bool
		cause   string
	}{
		{other: diagnosis.Work{HealthyKeys: 5}, advises: true},
		{other: diagnosis.Work{IsStalled: true}},
		{other: diagnosis.Work{Failing: 1, Retrying: 1}},
		{other: diagnosis.Work{Failing: 9, Retrying: 9, FailingKeys: 9}, cause: "tasks_failing"},
	} {
		c := newDurableCluster(t)
		c.reportWork("n2", durablekeys.KindTask, diagnosis.Work{Late: time.Minute})
		c.reportWork("n3", durablekeys.KindTask, k.other)
		p := c.findingsOfLots()["tasks_late"]
		contains(t, p.Hint, "paceline durable tasks lots --by-key")
		if strings.Contains(p.Hint, "--task-concurrency") != k.advises || strings.Contains(p.Hint, "add instances") != k.advises || p.Cause.Code != k.cause {
			t.Errorf("beside %+v, the finding is %+v", k.other, p)
		}
	}
}
