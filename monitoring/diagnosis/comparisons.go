package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/slowness"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// slowRun is the sum of the steps in which a row was far slower than its past or its peers, whose sum is normal. It is zero
// unless that has lasted.
type slowRun struct {
	elapsed.Times
	normal elapsed.Times
	steps  int
	since  time.Time
}

func (r slowRun) String() string {
	return fmt.Sprintf("take %s instead of %s", rounded(r.Typical()), rounded(r.normal.Typical()))
}

// rounded keeps two digits.
func rounded(d time.Duration) time.Duration {
	return d.Round(time.Duration(math.Pow10(int(math.Log10(float64(max(d, 10)))) - 1)))
}

// slowInstance is an instance that is far slower than its peers.
type slowInstance struct {
	*fsm.Instance
	run slowRun
}

func (i slowInstance) hasMoreLoad() bool { return i.run.Count > 2*i.run.normal.Count }

// isSlower compares the times of a step with normal ones. A heavy client adds slow responses, but a slowdown replaces the quick ones.
func isSlower(t, normal elapsed.Times, limit slowness.Threshold) bool {
	staysQuick := 4*t.Quick > t.Count || (2*normal.Quick >= normal.Count && 3*t.Quick >= 2*normal.Quick)
	return !staysQuick && limit.IsExceeded(t.Typical(), []time.Duration{normal.Typical()})
}

// comparison returns the normal times of a step, and whether the given ones are far slower.
type comparison func(end int64, t elapsed.Times, limit slowness.Threshold) (normal elapsed.Times, isSlow bool)

// slowRunOf judges the last steps with successes of a row, after a time.
func (d *diagnosis) slowRunOf(name string, s series, after time.Time, compare comparison) (run slowRun) {
	run.since = d.wasSlow[name]
	limit := slowness.ThresholdFor(!run.since.IsZero())

	ends := slices.DeleteFunc(s.newestFirst(), func(end int64) bool { return end <= after.Unix() || s[end].Times.Count == 0 })
	for _, end := range ends[:min(len(ends), slowness.KeptRounds)] {
		if normal, isSlow := compare(end, s[end].Times, limit); isSlow {
			run = slowRun{run.Plus(s[end].Times, 1), run.normal.Plus(normal, 1), run.steps + 1, earliest(run.since, time.Unix(end, 0).Add(-Step))}
		}
	}

	if run.steps < limit.Rounds || run.Count < minTimed {
		return slowRun{}
	}
	return run
}

// slowerThanUsual compares a group or a stage with its past.
func (d *diagnosis) slowerThanUsual(name string, s series, after time.Time) slowRun {
	u := d.usualOf(name)
	run := d.slowRunOf(name, s, after, func(_ int64, t elapsed.Times, limit slowness.Threshold) (elapsed.Times, bool) {
		// At night, the long polls that a group always has may be all that is left.
		always := u.Times.Slow()
		isLeftOver := always.Count <= u.Times.Quick && t.Slow().Count <= 2*always.Count && !slowness.Exceeds(t.Typical(), []time.Duration{always.Typical()})
		return u.Times, !isLeftOver && isSlower(t, u.Times, limit)
	})
	if run.steps > 0 {
		run.since = time.Unix(firstSet(run.since.Unix(), u.FrozenAt), 0)
		d.result.SlowSince[name] = run.since
	}
	return run
}

func (d *diagnosis) slowStage(group, kind, stage string) slowRun {
	name := StageRow(group, kind, stage)
	return d.slowerThanUsual(name, d.table.parts[name], time.Time{})
}

// compareTimes compares each group with its past, and each of its instances with the others.
func (d *diagnosis) compareTimes() {
	d.wasSlow = map[string]time.Time{}
	for _, r := range RecentReports(d.Reports, d.Now) {
		for name, since := range r.SlowSince {
			d.wasSlow[name] = earliest(d.wasSlow[name], since)
		}
	}

	for _, g := range d.groups {
		traffic := d.table.groups[g.Name]
		if all := traffic.sumSince(time.Time{}).Times; all.Count == all.Quick || g.Deleting {
			continue
		}

		g.slow = d.slowerThanUsual(g.Name, traffic, g.servingSince().Add(canary.WarmUp))
		g.slowOnes = d.slowerThanPeers(g)
		slices.SortStableFunc(g.slowOnes, func(a, b slowInstance) int { return cmp.Compare(b.run.Typical(), a.run.Typical()) })

		for _, i := range g.slowOnes {
			if !i.hasMoreLoad() {
				d.result.SlowInstances[g.Name] = append(d.result.SlowInstances[g.Name], i.ID)
			}
		}
	}
}

// slowerThanPeers compares each instance with the median of the others of its version in the same step. If the instance is also
// slower than its group's past, the fastest of them is enough.
func (d *diagnosis) slowerThanPeers(g *group) (slow []slowInstance) {
	byStep, floor := d.timesOfPeers(g)
	usual := []time.Duration{d.usualOf(g.Name).Times.Typical()}

	for _, i := range g.instances {
		run := d.slowRunOf(i.ID, d.table.parts[i.ID], d.warmSince(i), func(end int64, t elapsed.Times, limit slowness.Threshold) (elapsed.Times, bool) {
			all := byStep[versionStep{i.Release(), end}]
			normal := all[(len(all)-1)/2] // the median of the others, if t is above it
			if usual[0] > 0 && limit.IsExceeded(t.Typical(), usual) && !isSlower(t, normal, limit) {
				normal = all[0]
			}
			return normal, t.Typical() >= floor && isSlower(t, normal, limit)
		})

		arePeersSlow := g.slow.steps > 0 && slowness.Exceeds(run.normal.Typical(), usual)
		if run.steps > 0 && i.Serves() && !arePeersSlow && !d.hasOneClient(i) {
			slow = append(slow, slowInstance{i, run})
			d.result.SlowSince[i.ID] = run.since
		}
	}
	return slow
}

// arePeersAsUsual reports whether a group has its usual load, and the instances that are not to be avoided serve it as fast as
// usual. A queue is then the slow instances' own, and no overload. It is false without a past.
func (d *diagnosis) arePeersAsUsual(g *group) bool {
	var peers Flow
	for _, i := range g.instances {
		if !slices.Contains(d.result.SlowInstances[g.Name], i.ID) {
			peers.add(d.table.parts[i.ID].sumSince(d.Now.Add(-recentWindow)))
		}
	}

	usual := d.wholePastOf(g)
	asked, _ := d.growthOfLoad(g, time.Time{}, usual)
	isAsFast := peers.Times.Count >= minTimed && peers.Times.Typical() < 2*usual.Times.Typical()
	return isAsFast && asked < moreLoad && !usual.isExceededBy(peers)
}

type versionStep struct {
	release fsm.Release
	end     int64
}

// timesOfPeers returns the times of a group's warm instances, the fastest first, and the shortest time that can be slow among them.
func (d *diagnosis) timesOfPeers(g *group) (byStep map[versionStep][]elapsed.Times, floor time.Duration) {
	byStep = map[versionStep][]elapsed.Times{}
	zones := map[string]bool{}
	for _, i := range g.instances {
		if n, exists := d.State.Nodes.Get(i.Node); exists && i.Serves() {
			zones[n.Zone] = true
		}
		for end, f := range d.table.parts[i.ID] {
			key := versionStep{i.Release(), end}
			if f.Times.Count > 0 && end > d.warmSince(i).Unix() {
				byStep[key] = append(byStep[key], f.Times)
			}
		}
	}

	for _, all := range byStep {
		slices.SortFunc(all, func(a, b elapsed.Times) int { return cmp.Compare(a.Log/a.Count, b.Log/b.Count) })
	}
	if len(zones) > 1 {
		floor = acrossZones
	}
	return byStep, floor
}

func (d *diagnosis) warmSince(i *fsm.Instance) time.Time { return i.HealthSince.Add(canary.WarmUp) }

// hasOneClient reports whether a single session or key has had all of an instance's responses. They may be slow anywhere.
func (d *diagnosis) hasOneClient(i *fsm.Instance) bool {
	served := d.clientsOf(d.Now, i).Served
	return len(served) > 0 && !slices.ContainsFunc(served, func(s witness.Sighting) bool { return s.Client != served[0].Client && s.Age <= Window })
}
