package diagnosis

import (
	"maps"
	"slices"
	"time"
)

// The codes of the warnings about faults that come and go.
const (
	nodeRestarting = "node_restarting"
	nodeFlapping   = "node_flapping"
	diskSlow       = "disk_slow"
	udpBlocked     = "udp_blocked"
)

// Instability is what one node has counted of faults that may be over whenever somebody looks. Its zero value is empty.
type Instability struct {
	// Crashes are the node's starts that followed no graceful shutdown.
	Crashes Recurrence `json:"crashes,omitzero"`
	// SlowWrites are the slow probes of its disk.
	SlowWrites Recurrence `json:"slowWrites,omitzero"`
	// WriteTimes are the durations of its last probes of the disk.
	WriteTimes []time.Duration `json:"writeTimes,omitempty"`
	// WithoutUDP are the steps in a row in which it heard other nodes by TCP only.
	WithoutUDP Recurrence `json:"withoutUDP,omitzero"`
	// Dropouts are the silences of its followers while it was the leader, by follower.
	Dropouts map[string]Dropouts `json:"dropouts,omitempty"`
}

// Dropouts are the silences of one process of a node. A restart is a silence too, so those of two processes never add up.
type Dropouts struct {
	Recurrence
	Incarnation uint64 `json:"incarnation"`
}

// merge returns what two leaders have seen of the newest process that either knows.
func (s Dropouts) merge(other Dropouts) Dropouts {
	switch {
	case other.Incarnation > s.Incarnation:
		return other
	case other.Incarnation == s.Incarnation:
		s.Recurrence = s.Recurrence.merge(other.Recurrence)
	}
	return s
}

// NoteCrash records a start that followed no graceful shutdown.
func (s *Instability) NoteCrash(now time.Time) { s.Crashes = s.Crashes.with(now, frequentCrashes) }

// NoteWrite records how long a probe of the disk took.
func (s *Instability) NoteWrite(took time.Duration, now time.Time) {
	s.WriteTimes = append(s.WriteTimes[max(0, len(s.WriteTimes)+1-comparedWrites):], took)
	if took >= slowWrite {
		s.SlowWrites = s.SlowWrites.with(now, frequentSlowWrites)
	}
}

// NoteStep records by which protocols other nodes were heard in the last [Step]. A node that hears nobody is alone or
// cut off, which says nothing about UDP.
func (s *Instability) NoteStep(byTCP, byUDP bool, now time.Time) {
	if byUDP || !byTCP {
		s.WithoutUDP = Recurrence{}
		return
	}
	s.WithoutUDP = s.WithoutUDP.with(now, lastingWithoutUDP)
}

// NoteDropout records the end of a follower's silence.
func (s *Instability) NoteDropout(follower string, incarnation uint64, now time.Time) {
	if s.Dropouts == nil {
		s.Dropouts = map[string]Dropouts{}
	}

	maps.DeleteFunc(s.Dropouts, func(name string, seen Dropouts) bool {
		isReplaced := name == follower && seen.Incarnation != incarnation
		return isReplaced || now.Sub(seen.last()) > frequentDropouts.window
	})
	s.Dropouts[follower] = Dropouts{Recurrence: s.Dropouts[follower].with(now, frequentDropouts), Incarnation: incarnation}
}

// In returns a copy for a [Report]: without the series that have ended, and with its times converted from the clock of
// now to another one.
func (s *Instability) In(convert func(time.Time) time.Time, now time.Time) Instability {
	converted := Instability{
		Crashes:    s.Crashes.in(convert, now, frequentCrashes),
		SlowWrites: s.SlowWrites.in(convert, now, frequentSlowWrites),
		WriteTimes: slices.Clone(s.WriteTimes),
		WithoutUDP: s.WithoutUDP.in(convert, now, lastingWithoutUDP),
	}

	dropouts := map[string]Dropouts{}
	for name, seen := range s.Dropouts {
		seen.Recurrence = seen.in(convert, now, frequentDropouts)
		if len(seen.Times) > 0 {
			dropouts[name] = seen
		}
	}
	if len(dropouts) > 0 {
		converted.Dropouts = dropouts
	}
	return converted
}

// collectDropouts adds up what all leaders have seen of each node.
func (d *diagnosis) collectDropouts() {
	for _, r := range d.Reports {
		for name, seen := range r.Instability.Dropouts {
			if n := d.nodeNamed[name]; n != nil {
				n.dropouts = n.dropouts.merge(seen)
			}
		}
	}
}

// instabilityOf returns what a node has last reported. If that is not recent, the current rule cannot clear the node.
func (d *diagnosis) instabilityOf(n *node) Instability {
	r, isRecent := d.recentReport(n.name)
	if !isRecent {
		d.markUnknown(n.name)
	}
	return r.Instability
}

// wasRecentlyAway reports whether a node has crashed or dropped out lately, even if only once.
func (d *diagnosis) wasRecentlyAway(n *node) bool {
	return n.dropouts.isRecent(d.Now, frequentDropouts) || d.Reports[n.name].Instability.Crashes.isRecent(d.Now, frequentCrashes)
}

func nodeKeepsRestarting(d *diagnosis) {
	for _, n := range d.nodes {
		crashes := d.instabilityOf(n).Crashes
		if count, is := crashes.frequent(d.Now, frequentCrashes); is {
			d.report(n.name, crashes.Since, "look for crashes, out-of-memory kills and reboots in the logs of the node and its machine; to move its work away: paceline node drain "+n.name,
				"node %s keeps restarting: at least %d times in 10 minutes, without shutting down gracefully", n.name, count)
		}
	}
}

func nodeKeepsDroppingOut(d *diagnosis) {
	for _, n := range d.nodes {
		if count, is := n.dropouts.frequent(d.Now, frequentDropouts); is {
			d.report(n.name, n.dropouts.Since, "check its network connection, and whether its machine freezes or is overloaded; to move its work away: paceline node drain "+n.name,
				"node %s is unstable: it has lost contact with the leader at least %d times in 5 minutes, for 3 s or more", n.name, count)
		}
	}
}

func diskIsSlow(d *diagnosis) {
	for _, n := range d.nodes {
		if d.firstFound(n.name, "disk_stalled") != (identity{}) {
			d.markUnknown(n.name)
			continue
		}

		slow := d.instabilityOf(n).SlowWrites
		if _, is := slow.frequent(d.Now, frequentSlowWrites); is {
			d.report(n.name, slow.Since, "check the disk and the kernel log of node "+n.name+", and what else uses that disk; to move its work away: paceline node drain "+n.name,
				"node %s has a slow disk: writes to its data directory take %s or more", n.name, slowWrite)
		}
	}
}

func udpIsBlocked(d *diagnosis) {
	for _, n := range d.nodes {
		steps := d.instabilityOf(n).WithoutUDP
		if _, is := steps.frequent(d.Now, lastingWithoutUDP); is {
			d.report(n.name, steps.Since.Add(-Step), "allow UDP between all nodes on the gossip port (7702 by default), in all firewalls on the way",
				"node %s receives no UDP from the other nodes: TCP works, but failures of nodes are detected later and less reliably", n.name)
		}
	}
}
