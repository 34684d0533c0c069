package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Work is the trouble of one kind of a group's scheduled work, at one node or at all. Tasks include their results.
type Work struct {
	// Failing counts the work that keeps failing, and Unhandled the work that waits for a version that handles its kind.
	Failing   int `json:"failing,omitempty"`
	Unhandled int `json:"unhandled,omitempty"`
	// TimedOut counts the failing work whose last delivery has timed out, and Moved the work that another node delivers next.
	TimedOut int `json:"timedOut,omitempty"`
	Moved    int `json:"moved,omitempty"`
	// Parked counts the failing work that is not sent, because it has crashed too many owners.
	Parked int `json:"parked,omitempty"`
	// Keys are the few whose work has failed most often, and Examples describe that work if it is messages. Both are users'
	// data, so no finding has them. Since is when the oldest of that work was due.
	Keys     [][]byte         `json:"keys,omitempty"`
	Examples []FailingMessage `json:"examples,omitempty"`
	Since    time.Time        `json:"since,omitzero"`
	// Late is for how long the oldest work has waited for a slot, and Delay for how long the oldest has been due.
	Late  time.Duration `json:"late,omitempty"`
	Delay time.Duration `json:"delay,omitempty"`

	// Retrying counts the failing tasks that harm no owner. FailingKeys counts the keys whose tasks have lately begun to fail,
	// and HealthyKeys the keys whose tasks have lately succeeded.
	Retrying    int `json:"retrying,omitempty"`
	FailingKeys int `json:"failingKeys,omitempty"`
	HealthyKeys int `json:"healthyKeys,omitempty"`
	// GaveUp counts the tasks whose last attempt has failed within [durablekeys.GaveUpWindow].
	GaveUp int `json:"gaveUp,omitempty"`
	// IsStalled says that tasks are late while the running ones fail or may hang.
	IsStalled bool `json:"isStalled,omitempty"`
}

// FailingMessage is a message that keeps failing.
type FailingMessage struct {
	From     []byte    `json:"from"`
	To       []byte    `json:"to"`
	ToGroup  string    `json:"toGroup,omitempty"`
	Due      time.Time `json:"due"`
	Failures int       `json:"failures"`
	Error    string    `json:"error"`
	NextTry  time.Time `json:"nextTry"`
}

// Add adds further work.
func (w *Work) Add(more Work) {
	w.Failing += more.Failing
	w.Unhandled += more.Unhandled
	w.TimedOut += more.TimedOut
	w.Moved += more.Moved
	w.Parked += more.Parked
	w.Retrying += more.Retrying
	w.FailingKeys += more.FailingKeys
	w.HealthyKeys += more.HealthyKeys
	w.GaveUp += more.GaveUp
	w.IsStalled = w.IsStalled || more.IsStalled
	w.Keys, w.Examples = slices.Concat(w.Keys, more.Keys), slices.Concat(w.Examples, more.Examples)
	w.Late, w.Delay = max(w.Late, more.Late), max(w.Delay, more.Delay)
	w.Since = earliest(w.Since, more.Since)
}

// ScheduledWork has a node's troubled [Work] by kind and group, under the JSON names that every release reads.
type ScheduledWork struct {
	Alarms   map[string]Work `json:"failingAlarms,omitempty"`
	Messages map[string]Work `json:"messages,omitempty"`
	Tasks    map[string]Work `json:"tasks,omitempty"`
	Closings map[string]Work `json:"closings,omitempty"`
	// LateAlarms repeats the Late of Alarms, because release 0.9.0 reads it only here.
	LateAlarms map[string]time.Duration `json:"lateAlarms,omitempty"`
}

func (s *ScheduledWork) byKind() map[string]map[string]Work {
	return map[string]map[string]Work{
		durablekeys.KindAlarm: s.Alarms, durablekeys.KindMessage: s.Messages, durablekeys.KindClose: s.Closings,
		durablekeys.KindTask: s.Tasks, durablekeys.KindResult: s.Tasks,
	}
}

// AddWork adds work of a group. It ignores the kinds that reach no owner.
func (s *ScheduledWork) AddWork(group, kind string, w Work) {
	if s.Alarms == nil {
		*s = ScheduledWork{map[string]Work{}, map[string]Work{}, map[string]Work{}, map[string]Work{}, map[string]time.Duration{}}
	}
	if byGroup := s.byKind()[kind]; byGroup != nil {
		w.Add(byGroup[group])
		byGroup[group] = w
	}
	if kind == durablekeys.KindAlarm {
		s.LateAlarms[group] = w.Late
	}
}

// WorkOf returns a group's work of a kind.
func (s *ScheduledWork) WorkOf(group, kind string) Work { return s.byKind()[kind][group] }

// SumWork adds up the nodes' reports. Two nodes may report work whose shard has moved between them, so Failing is the least
// that the reports prove.
func SumWork(reports []Report, group, kind string) (total Work) {
	most := 0
	for _, r := range reports {
		w := r.WorkOf(group, kind)
		total.Add(w)
		most = max(most, w.Failing)
	}
	total.Failing = max(most, total.Failing-total.Moved)
	return total
}

// RecentReports returns the reports that still describe their nodes.
func RecentReports(byNode map[string]Report, now time.Time) []Report {
	return slices.DeleteFunc(slices.Collect(maps.Values(byNode)), func(r Report) bool { return !r.IsRecent(now) })
}
