package policy_test

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// tick is the step in which a site serves its requests.
const tick = 10 * time.Millisecond

// site is a group that serves single requests, and is observed with the flaws of real proxies. An instance takes the
// response time at its start as normal, so one that starts during a slowdown reports no queue. The other instances'
// queues go unreported now and then.
type site struct {
	fsm.Basis
	// rate is the arrivals per second. If clients is set, no more than so many requests are open at a time.
	rate    float64
	clients int
	// Each instance has workers. took returns the time for a request while so many workers of the group are busy.
	workers int
	took    func(busy int) time.Duration
	fails   bool
	// A client leaves after timeout. If wastes is set, the instance still does its work.
	timeout time.Duration
	wastes  bool
	// If hash is set, each request has one of keys, which decides its instance.
	hash string
	keys int

	random    *rand.Rand
	now       time.Duration
	instances []*server
	launched  int
	counts    siteCounts
	records   []fsm.Record
}

type siteCounts struct {
	arrived, completed, timedOut, responses float64
	took                                    time.Duration
}

type server struct {
	id              int
	readyAt, normal time.Duration
	queue           []call
	arrived         int
}

type call struct {
	at       time.Duration
	progress float64
	isGone   bool
}

func takes(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

// newSite returns a group of 2 in [2, 24] with a target of 20 requests/s. It gets 14, and has ample capacity.
func newSite(rules int, seed uint64) *site {
	return &site{
		MinSize: 2, MaxSize: 24, Desired: 2, Policies: defaults("requests", 20), MaxRules: rules,
		rate: 14, workers: 6, took: takes(20 * time.Millisecond), timeout: 30 * time.Second, random: rand.New(rand.NewPCG(seed, 1)),
	}
}

func (s *site) run(d time.Duration) *site {
	for range d / tick {
		s.resize()
		s.now += tick
		s.arrive()
		s.serve()
		if s.now%interval == 0 {
			o := s.observe()
			s.records = append(s.records, fsm.Record{Basis: s.Basis, Evaluation: policy.Decide(&s.Basis, &o)})
			s.Advance(s.last())
		}
	}
	return s
}

// runUntil runs for at most ten minutes, and returns for how long.
func (s *site) runUntil(isDone func(*fsm.Evaluation) bool) time.Duration {
	began := s.now
	for s.now-began < 10*time.Minute && !isDone(s.run(interval).last()) {
	}
	return s.now - began
}

func (s *site) last() *fsm.Evaluation { return &s.records[len(s.records)-1].Evaluation }

// sizes returns the sizes that the group has had, in order.
func (s *site) sizes() (list []int) {
	for _, r := range s.records {
		list = append(list, r.Evaluation.To)
	}
	return slices.Compact(list)
}

// resize removes the oldest instances, which leaves those that report no queue.
func (s *site) resize() {
	for len(s.instances) < s.Desired {
		s.launched++
		s.instances = append(s.instances, &server{id: s.launched, readyAt: s.now + min(s.now, 3*time.Second)})
	}
	for len(s.instances) > s.Desired {
		s.instances[1].queue = append(s.instances[1].queue, s.instances[0].queue...)
		s.instances = s.instances[1:]
	}
}

func (s *site) serving() []*server {
	n := len(s.instances)
	for n > 0 && s.instances[n-1].readyAt > s.now {
		n--
	}
	return s.instances[:n]
}

func (s *site) open() (n int) {
	for _, i := range s.instances {
		for _, c := range i.queue {
			if !c.isGone {
				n++
			}
		}
	}
	return n
}

func (s *site) arrive() {
	if s.random.Float64() >= s.rate*tick.Seconds() || (s.clients > 0 && s.open() >= s.clients) {
		return
	}

	rank := func(i *server) int { return len(i.queue)<<8 + s.random.IntN(1<<8) }
	if s.hash != "" {
		key := s.random.IntN(s.keys)
		rank = func(i *server) int {
			seed := crc32.ChecksumIEEE([]byte(strconv.Itoa(key) + "/" + strconv.Itoa(i.id)))
			return int(rand.NewPCG(uint64(seed), 1).Uint64() >> 40)
		}
	}

	to := slices.MinFunc(s.serving(), func(a, b *server) int { return rank(a) - rank(b) })
	to.queue = append(to.queue, call{at: s.now})
	to.arrived++
	s.counts.arrived++
}

func (s *site) serve() {
	busy := 0
	for _, i := range s.instances {
		busy += min(len(i.queue), s.workers)
	}

	took := s.took(busy)
	for _, i := range s.serving() {
		if i.normal == 0 {
			i.normal = max(took, s.longestWait())
		}
		for k := range i.queue {
			s.advance(&i.queue[k], k < s.workers, took)
		}
		i.queue = slices.DeleteFunc(i.queue, func(c call) bool { return c.progress >= 1 || (c.isGone && !s.wastes) })
	}
}

// longestWait returns the delay that a new instance shares. With a hash, it starts without any.
func (s *site) longestWait() (longest time.Duration) {
	for _, i := range s.instances {
		if len(i.queue) > 0 && s.hash == "" {
			longest = max(longest, s.now-i.queue[0].at)
		}
	}
	return longest
}

func (s *site) advance(c *call, hasWorker bool, took time.Duration) {
	if hasWorker {
		c.progress += 1.001 * float64(tick) / float64(took)
	}

	switch {
	case c.isGone:
	case c.progress >= 1:
		s.counts.responses++
		s.counts.took += s.now - c.at + tick
		if !s.fails {
			s.counts.completed++
		}
	case s.now-c.at >= s.timeout:
		c.isGone = true
		s.counts.timedOut++
	}
}

func (s *site) observe() fsm.Observation {
	c, seconds, serving := s.counts, interval.Seconds(), s.serving()
	s.counts = siteCounts{}
	o := fsm.Observation{
		At: noon.Add(s.now), Interval: fsm.Duration(interval), Startup: fsm.Duration(3 * time.Second), Serving: len(serving),
		Completed: c.completed / seconds, TimedOut: c.timedOut / seconds,
	}
	add := func(metric string, total float64) {
		o.Readings = append(o.Readings, fsm.Reading{Metric: metric, Total: total, Value: policy.Round(total / float64(o.Serving))})
	}
	add("requests", c.arrived/seconds)
	add("inflight", float64(s.open()))
	add("waiting", s.reportedQueue())
	if c.responses > 0 {
		add("responseTime", policy.Round(float64(c.took.Milliseconds())/c.responses*float64(o.Serving)))
	}

	if s.MaxRules >= 5 {
		o.Hash, o.NoneCompleted = s.hash, c.completed == 0
	}
	busiest := slices.MaxFunc(serving, func(a, b *server) int { return a.arrived - b.arrived }).arrived
	for _, i := range serving {
		if o.Hash != "" && 10*i.arrived <= busiest && len(i.queue) == 0 {
			o.Idle++
		}
		i.arrived = 0
	}
	return o
}

func (s *site) reportedQueue() (waiting float64) {
	if s.Desired > s.MinSize && s.random.IntN(4) == 0 {
		return 0
	}
	for _, i := range s.serving() {
		if len(i.queue) > 0 && s.now-i.queue[0].at > 2*i.normal {
			waiting += float64(len(i.queue) - 1)
		}
	}
	return min(waiting, float64(s.open()))
}

// slowDatabase serves 10 queries a second to few connections, and fewer to many.
func slowDatabase(s *site) {
	s.clients = 56
	s.took = func(busy int) time.Duration {
		return time.Duration(max(busy, 1)*max(busy, 12)) * 100 * time.Millisecond / 12
	}
}

// silentResolver fails every request after 5 s.
func silentResolver(s *site) { s.took, s.fails = takes(5*time.Second), true }

// hangingProvider lets every request time out.
func hangingProvider(s *site) { s.took, s.timeout = takes(time.Hour), 10*time.Second }

func endOutage(s *site) { s.took, s.fails = takes(20*time.Millisecond), false }

var outages = map[string]func(*site){"database": slowDatabase, "resolver": silentResolver, "provider": hangingProvider}
