package backtest

import "time"

// turnWithin is the number of seconds within which a change of direction is a turn.
const turnWithin = 600

// Result says how a scaler did after the warm-up. Shares run from 0 to 1.
type Result struct {
	InstanceHours float64 // starting, serving and draining
	Violations    float64 // the share of requests that were late or dropped
	AboveCapacity float64 // the share of seconds in which more arrived than the serving instances are stated to carry
	Changes       int     // of the size
	Turns         int     // changes that reversed a change of the last 10 minutes
	Timeline      []Point
}

// Point sums up the time from At to the next point.
type Point struct {
	At         time.Time
	Load       float64 // the mean
	Need       float64 // the mean of [Model.Need]
	Supply     float64 // the mean number of serving instances
	Violations float64 // the share of requests
}

// score adds up a result while a group is played.
type score struct {
	g           *group
	from, width int // the last second of the warm-up, and the seconds in a point

	sums       Result // in seconds and requests
	arrived    float64
	point      Point // sums, too
	inPoint    int
	lastChange int
	lastGrew   bool
}

func newScore(g *group) *score {
	s := &score{g: g, from: seconds(g.Warmup), lastChange: -turnWithin}
	if g.Points > 0 {
		s.width = (len(g.load.PerSecond)-s.from-1)/g.Points + 1
	}
	return s
}

func (s *score) addSecond(arrived, violated float64) {
	g := s.g
	if g.now <= s.from {
		return
	}
	s.arrived += arrived
	s.sums.Violations += violated
	s.sums.InstanceHours += float64(g.paid)
	if arrived > float64(g.serving)*g.Capacity {
		s.sums.AboveCapacity++
	}
	if s.width == 0 {
		return
	}
	p := &s.point
	p.Load += arrived
	p.Need += float64(g.Need(arrived))
	p.Supply += float64(g.serving)
	p.Violations += violated
	if s.inPoint++; s.inPoint == s.width || g.now == len(g.load.PerSecond) {
		n := float64(s.inPoint)
		s.sums.Timeline = append(s.sums.Timeline,
			Point{g.load.timeOf(g.now - s.inPoint), p.Load / n, p.Need / n, p.Supply / n, share(p.Violations, p.Load)})
		s.point, s.inPoint = Point{}, 0
	}
}

func (s *score) addChange(grew bool) {
	if s.g.now > s.from {
		s.sums.Changes++
		if grew != s.lastGrew && s.g.now-s.lastChange <= turnWithin {
			s.sums.Turns++
		}
	}
	s.lastChange, s.lastGrew = s.g.now, grew
}

func (s *score) result() Result {
	r := s.sums
	r.InstanceHours /= 3600
	r.Violations = share(r.Violations, s.arrived)
	r.AboveCapacity /= float64(s.g.now - s.from)
	return r
}

func share(part, whole float64) float64 {
	if whole == 0 {
		return 0
	}
	return min(part/whole, 1)
}
