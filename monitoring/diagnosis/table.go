package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/elapsed"
)

// Sample is the work of one node within one [Step].
type Sample struct {
	// End is the end of the step, in seconds of Unix time.
	End int64 `json:"end"`
	// Groups has the groups that had requests.
	Groups map[string]Flow `json:"g,omitempty"`
	// Instances has the instances that failed attempts, by ID. A retry may have hidden these from clients.
	Instances map[string]Flow `json:"i,omitempty"`
	// Parts has the times of instances, by ID, and of the stages of turns, by [StageRow]. A node with many omits some groups.
	Parts map[string]Flow `json:"p,omitempty"`
}

// StageRow names a stage of one kind of a group's turns: queue, program, commit, or one that begins with "asking:".
func StageRow(group, kind, stage string) string { return group + " " + kind + " " + stage }

// Flow counts the requests to a group or an instance, or the turns in a stage.
type Flow struct {
	Requests uint64 `json:"r,omitempty"`
	// Errors counts 5xx responses, server errors of gRPC, and requests without a response.
	Errors uint64 `json:"e,omitempty"`
	// Times are those of the successes.
	Times elapsed.Times `json:"t,omitzero"`
	// Causes splits the errors by the proxy's names for their causes.
	Causes map[string]uint64 `json:"c,omitempty"`
	// Unserved counts the requests that are no errors, but that no instance has served: the proxy itself has responded, as with 401.
	Unserved uint64 `json:"u,omitempty"`
	// Waiting is the number of requests in a queue at the end of the step.
	Waiting uint64 `json:"w,omitempty"`
	// Pending is the number of requests that instances hold without responding. It is set only in a
	// step in which no request has ended.
	Pending uint64 `json:"p,omitempty"`
	// FailingSince and WaitingSince are the End of the sample in which that began, which may have left the [Window].
	FailingSince int64 `json:"fs,omitempty"`
	WaitingSince int64 `json:"ws,omitempty"`
}

// AppendSample returns a proxy's samples of the last [Window], ending with a new one, in which it sets
// since when requests have failed or waited. It does not change the earlier samples.
func AppendSample(samples []Sample, next Sample) []Sample {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool {
		return s.End >= next.End || secondsBetween(s.End, next.End) > Window
	})

	for name, f := range next.Groups {
		var failing, waiting int64
		for _, s := range samples {
			if secondsBetween(s.End, next.End) <= recentWindow {
				failing = max(failing, s.Groups[name].FailingSince)
				waiting = max(waiting, s.Groups[name].WaitingSince)
			}
		}

		if f.fails(groupShare) {
			f.FailingSince = firstSet(failing, next.End)
		}
		if f.hasQueue() {
			f.WaitingSince = firstSet(waiting, next.End)
		}
		next.Groups[name] = f
	}
	return append(samples, next)
}

func (f *Flow) add(o Flow) {
	f.Requests += o.Requests
	f.Errors += o.Errors
	f.Times = f.Times.Plus(o.Times, 1)
	f.Unserved += o.Unserved
	f.Waiting += o.Waiting
	f.Pending += o.Pending
	f.FailingSince = firstSet(f.FailingSince, o.FailingSince)
	f.WaitingSince = firstSet(f.WaitingSince, o.WaitingSince)

	for cause, n := range o.Causes {
		if f.Causes == nil {
			f.Causes = map[string]uint64{}
		}
		f.Causes[cause] += n
	}
}

// series has flows by the end of their step.
type series map[int64]Flow

func (s series) add(end int64, f Flow) {
	sum := s[end]
	sum.add(f)
	s[end] = sum
}

// newestFirst returns the ends of the steps.
func (s series) newestFirst() []int64 {
	return slices.SortedFunc(maps.Keys(s), func(a, b int64) int { return cmp.Compare(b, a) })
}

// sumSince adds up the steps that end after a time.
func (s series) sumSince(from time.Time) (sum Flow) {
	for end, f := range s {
		if end > from.Unix() {
			sum.add(f)
		}
	}
	return sum
}

// table has the sums of all nodes within the window, for each map of a [Sample].
type table struct{ groups, instances, parts rows }

type rows map[string]series

func (r rows) add(end int64, flows map[string]Flow) {
	for name, f := range flows {
		if r[name] == nil {
			r[name] = series{}
		}
		r[name].add(end, f)
	}
}

func (t table) add(s Sample) {
	t.groups.add(s.End, s.Groups)
	t.instances.add(s.End, s.Instances)
	t.parts.add(s.End, s.Parts)
}

// samplesOf returns what a node has counted within the window.
func (d *diagnosis) samplesOf(node string) []Sample {
	oldest := d.Now.Add(-Window).Unix()
	return slices.DeleteFunc(slices.Clone(d.Reports[node].Samples), func(s Sample) bool { return s.End < oldest })
}

// trafficThrough returns the traffic of a group at one node's proxy.
func (d *diagnosis) trafficThrough(n *node, g *group) series {
	part := series{}
	for _, s := range d.samplesOf(n.name) {
		part.add(s.End, s.Groups[g.Name])
	}
	return part
}
