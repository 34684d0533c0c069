package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	nodeLimitNear = "node_limit_near"

	nearShare   = 0.8 // of a limit
	soonPeriods = 16  // a limit is reached soon within so many periods of its trend
)

// trendPeriods are in steps: 15 s finds a leak that takes minutes, and 30 minutes one that takes days.
var trendPeriods = [...]int{3, 36, 360}

// Trend follows the use of one resource. It keeps the lowest use of each period, so that garbage does not look like a leak.
type Trend struct {
	steps int
	mean  float64
	lows  [len(trendPeriods)][]int64 // of the last four periods, and of the current one
	// The last estimate holds until a step, because a leak may pause.
	fullIn int64
	until  int
}

// Observe adds the use of one [Step], and returns it with the time until a steady rise reaches the limit, if that is soon.
func (t *Trend) Observe(u client.ResourceUse) client.ResourceUse {
	if u.Resource == client.ResourceCPU { // it has no trend, but swings from second to second
		t.mean += (float64(u.Used) - t.mean) / float64(min(t.steps+1, 4))
		u.Used, t.steps = int64(t.mean), t.steps+1
		return u
	}

	for k, period := range slices.Backward(trendPeriods[:]) {
		lows := t.lows[k]
		if t.steps%period == 0 {
			lows = append(lows[max(0, len(lows)-4):], u.Used)
		}
		lows[len(lows)-1] = min(lows[len(lows)-1], u.Used)
		t.lows[k] = lows

		if len(lows) == 5 {
			rises := []int64{lows[1] - lows[0], lows[2] - lows[1], lows[3] - lows[2]}
			rise, left := (lows[3]-lows[0])/3, max(u.Limit-u.Used, 0)
			if rise > 0 && 2*slices.Min(rises) >= rise && lows[4] >= lows[3] && left <= soonPeriods*rise {
				t.fullIn, t.until = 1+int64(float64(left)/float64(rise)*float64(period)*Step.Seconds()), t.steps+4*period
			}
		}
	}

	if t.steps < t.until {
		u.FullInSeconds = t.fullIn
	}
	t.steps++
	return u
}

func shareOf(u client.ResourceUse) float64 { return float64(u.Used) / float64(max(u.Limit, 1)) }

// useOf returns what an instance uses of a resource; zero if that is unknown.
func (d *diagnosis) useOf(i *fsm.Instance, resource string) client.ResourceUse {
	for _, u := range d.Reports[i.Node].Resources {
		if u.Instance == i.ID && u.Resource == resource {
			return u
		}
	}
	return client.ResourceUse{}
}

// exhausted returns the resource that an instance has nearly used up, or "". Memory comes last, because healthy heaps fill it too.
func (d *diagnosis) exhausted(i *fsm.Instance) string {
	for _, resource := range []string{client.ResourceDescriptors, client.ResourceCPU, client.ResourceMemory} {
		// Without a limit, CPU counts against one core. A program that uses more is not held to that.
		if share := shareOf(d.useOf(i, resource)); share > nearShare && share < 2-busyShare {
			return resource
		}
	}
	return ""
}

// exhaustedByAll returns the resource other than memory that all of a group's healthy instances have nearly used up, or "".
func (d *diagnosis) exhaustedByAll(g *group) (resource string) {
	for _, i := range g.instances {
		if !i.Serves() {
			continue
		}

		own := d.exhausted(i)
		resource = cmp.Or(resource, own)
		if own == "" || own != resource || own == client.ResourceMemory {
			return ""
		}
	}
	return resource
}

// describe names an instance as the subject of a sentence.
func (d *diagnosis) describe(i *fsm.Instance) string {
	if resource := d.exhausted(i); resource != "" {
		return fmt.Sprintf("instance %s on node %s, which uses nearly all its %s,", i.ID, i.Node, resource)
	}
	return "instance " + i.ID + " on node " + i.Node
}

func describeUse(u client.ResourceUse) string {
	text := fmt.Sprintf("it uses %.0f%% of its %s", 100*shareOf(u), u.Resource)
	if u.FullInSeconds > 0 && shareOf(u) < 0.99 {
		text += ", and a steady rise will reach the limit in about " + format.Age(time.Duration(u.FullInSeconds)*time.Second)
	}
	return text
}

func nodesNearLimits(d *diagnosis) {
	for n, r := range d.reportingNodes {
		for _, u := range r.Resources {
			if u.Instance == "" && u.FullInSeconds > 0 && shareOf(u) > nearShare {
				d.report(n.name, time.Time{}, "find what grows on that machine, among its other programs and with: paceline instance list --node "+n.name+" -o wide",
					"node %s is running out of %s: %s", n.name, u.Resource, describeUse(u))
			}
		}
	}
}

// instancesNearLimits reports an instance whose memory or descriptors will soon run out.
func instancesNearLimits(d *diagnosis) {
	for _, g := range d.groups {
		for _, i := range g.instances {
			if i.State != fsm.Running {
				continue
			}
			if r, isRecent := d.recentReport(i.Node); !isRecent || r.Resources == nil {
				d.markUnknown(g.Name)
				continue
			}

			for _, u := range []client.ResourceUse{d.useOf(i, client.ResourceDescriptors), d.useOf(i, client.ResourceMemory)} {
				if !d.isNearLimit(g, u) {
					continue
				}

				hint := "look for a leak, or raise the limit; check its log: paceline logs " + i.ID
				if d.hasEmptierPeer(g, u) { // otherwise a stop would move its load to instances that are as full
					hint = "look for a leak; " + replaceByHand(i)
				}
				d.report(g.Name, time.Time{}, hint, "instance %s on node %s is running out of %s: %s", i.ID, i.Node, u.Resource, describeUse(u))
			}
		}
	}
}

// isNearLimit needs more of memory than of descriptors, because healthy heaps rise too, but alike.
func (d *diagnosis) isNearLimit(g *group, u client.ResourceUse) bool {
	share, isRising := shareOf(u), u.FullInSeconds > 0
	if u.Resource == client.ResourceDescriptors {
		return share > nearShare || (isRising && share > 0.5)
	}
	return isRising && (share > nearShare || (share > 0.5 && d.hasEmptierPeer(g, u)))
}

// hasEmptierPeer reports whether a warm instance of a group uses far less of a resource.
func (d *diagnosis) hasEmptierPeer(g *group, u client.ResourceUse) bool {
	return slices.ContainsFunc(g.instances, func(peer *fsm.Instance) bool {
		other := shareOf(d.useOf(peer, u.Resource))
		return peer.Serves() && other > 0 && 1.5*other < shareOf(u) && d.Now.After(d.warmSince(peer))
	})
}
