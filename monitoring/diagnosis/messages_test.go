package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestFailingMessages(t *testing.T) {
	c := newDurableCluster(t)
	example := diagnosis.FailingMessage{From: []byte("alice"), To: []byte("alice2"), Due: c.in.Now.Add(-time.Hour), Error: "value alice3 is too large"}
	c.reportWork("n2", durablekeys.KindMessage, diagnosis.Work{Failing: 2, Since: example.Due, Examples: []diagnosis.FailingMessage{example}})
	c.reportWork("n3", durablekeys.KindMessage, diagnosis.Work{Failing: 1})

	p := c.findingsOfLots()["alarms_failing"]
	contains(t, p.Message, "group lots has 3 failing messages; its version has no turns")
	contains(t, p.Hint, "paceline deploy lots PATH --turns")

	g, _ := c.State().Groups.Get("lots")
	withTurns := *g
	withTurns.Template, withTurns.Version = "bank", 0
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "bank", Driver: "process", Command: "/bank", Turns: true}}, fsm.PutGroup{Group: withTurns})
	c.reportWork("n2", durablekeys.KindAlarm, diagnosis.Work{Failing: 1, Since: c.in.Now.Add(-time.Minute)})

	p = c.findingsOfLots()["alarms_failing"]
	contains(t, p.Message, "group lots has 1 failing alarm and 3 failing messages; each is retried")
	contains(t, p.Hint, "paceline durable list lots --failing")
	if strings.Contains(p.Message+p.Hint, "alice") || strings.Contains(p.Hint, "--turns") || !p.Since.Equal(example.Due) {
		t.Errorf("the finding is %+v", p)
	}
}

func TestLateMessages(t *testing.T) {
	c := newDurableCluster(t)
	c.reportWork("n2", durablekeys.KindMessage, diagnosis.Work{Delay: 9 * time.Second})
	if found := c.findingsOfLots(); len(found) > 0 {
		t.Errorf("with a short delay, the findings are %v", found)
	}

	c.reportWork("n2", durablekeys.KindMessage, diagnosis.Work{Delay: 40 * time.Second})
	p := c.findingsOfLots()["alarms_late"]
	contains(t, p.Message, "the messages of group lots are up to 40s late, because their receivers are busy")
	contains(t, p.Hint, "send to more keys")

	c.reportWork("n3", durablekeys.KindMessage, diagnosis.Work{Late: time.Second})
	p = c.findingsOfLots()["alarms_late"]
	contains(t, p.Message, "up to 40s late, because each instance gets 4 at a time")
	contains(t, p.Hint, "paceline group update lots --alarm-concurrency")

	c.reportWork("n3", durablekeys.KindAlarm, diagnosis.Work{Late: 50 * time.Second})
	contains(t, c.findingsOfLots()["alarms_late"].Message, "the alarms and messages of group lots are up to 50s late")

	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "lots-data", AlarmsPaused: true}})
	if found := c.findingsOfLots(); len(found) != 1 || !strings.Contains(found["alarms_paused"].Message, "messages") {
		t.Errorf("during a pause, the findings are %v", found)
	}
}

// A refused sender may be a staging copy, whose waiting messages would reach production as soon as it is admitted.
func TestNoHintAdmitsARefusedSender(t *testing.T) {
	c := newDurableCluster(t)
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "bank", Driver: "process", Command: "/bank", Turns: true}})
	g, _ := c.State().Groups.Get("lots")
	sender := *g
	sender.Template, sender.Version = "bank", 0
	c.Must(fsm.PutGroup{Group: sender}, fsm.PutGroup{Group: fsm.Group{Name: "billing", Template: g.Template}})
	c.reportWork("n2", durablekeys.KindMessage, diagnosis.Work{Failing: 1, Examples: []diagnosis.FailingMessage{{ToGroup: "billing", Due: c.in.Now.Add(-time.Hour)}}})

	p := c.findingsOfLots()["alarms_failing"]
	contains(t, p.Message, "group billing does not accept its messages")
	contains(t, p.Hint, "a staging or test copy needs a receiver of its own")
	if strings.Contains(p.Message+p.Hint, "--senders") {
		t.Errorf("the finding is %+v", p)
	}
}
