package canary_test

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// The model's times. It has the defaults of a group, but compares more often and longer than a watch does.
const (
	usualStartUp   = 2 * time.Second
	bake           = 10 * time.Second
	maxHold        = 20 * time.Second
	overlapAfter   = 1500 * time.Millisecond
	watchTime      = 5 * time.Minute
	comparisonTime = 3 * time.Minute
	comparisonGap  = 10 * time.Second
	requestTimeout = 30 * time.Second
	firstEjection  = 5 * time.Second
	// stopDelay is the time from a verdict until the new instances get no more requests.
	stopDelay = 200 * time.Millisecond
)

var modelNodes = []string{"n1", "n2", "n3"}

// deployScenario describes generated deploys. The zero value is two equal versions on three instances, behind three
// proxies with 30 requests a second. Each deploy draws its latency, its usual error rate, its cold start and its outages.
type deployScenario struct {
	name string
	// What the new version does worse from an age of its instances on: shares of its requests, and a factor on latency.
	fails, hangs, slower float64
	from                 time.Duration
	// onOneNode confines its failures to a node.
	onOneNode bool
	// sickBefore is the share of requests that both versions fail on one node, from before the rollout on.
	sickBefore float64
	// position is the place of that node in the rollout, from 1 to 3. If it is 0, each deploy draws one.
	position int

	size     int
	startUp  time.Duration
	rate     float64
	sessions int // with a hash balancer; one of them always fails
	// isCalm has no outages. sickNode fails a third of the requests on one node, from the end of the rollout on.
	isCalm, sickNode bool
	// isErrorFree has no usual errors. neverEjects is for failures that a proxy passes on, such as 500.
	isErrorFree, neverEjects bool
}

// outage is a fault of a dependency. It hits the requests that begin within it, at either version.
type outage struct {
	from, until          time.Duration
	fails, hangs, slower float64
}

type modelInstance struct {
	isNew     bool
	node      int
	healthyAt time.Duration
	serves    bool
	key       uint64
	byProxy   [3]struct {
		inFlight, failures int
		backAt, span       time.Duration // backAt is 0 unless it is ejected
	}
}

type flight struct {
	canary.Attempt
	at    *modelInstance
	proxy int
}

// deployModel is one rolling deploy with its watch.
type deployModel struct {
	deployScenario
	r                                       *rand.Rand
	latency, sigma, errorRate, cold, coldIn float64
	outages                                 []outage
	sessionFactors                          []float64
	badNode                                 int

	now       time.Duration
	instances []*modelInstance
	launches  int
	replaced  int
	meters    [3]*canary.Meter
	flights   []flight // the one that ends first is last
	hanging   []flight // those that will time out, the oldest first
	usable    []*modelInstance

	succeededAt, comparingSince, pausedUntil time.Duration
	control                                  *modelInstance
	// failedBySecond has the number of failed requests so far at the end of each second.
	failedBySecond []int
	deployResult
}

type deployResult struct {
	verdictAt           time.Duration // 0 if the version stays
	reason              string
	failed, comparisons int
}

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func newDeployModel(s deployScenario, r *rand.Rand) *deployModel {
	s.size, s.rate, s.startUp = cmp.Or(s.size, 3), cmp.Or(s.rate, 30), cmp.Or(s.startUp, usualStartUp)
	m := &deployModel{
		deployScenario: s, r: r,
		latency: oneOf(r, 5e6, 20e6, 100e6), sigma: oneOf(r, 0.1, 0.6, 1), errorRate: oneOf(r, 0, 0, 0.001, 0.01, 0.1),
		cold: oneOf(r, 1, 3, 10.0), coldIn: oneOf(r, 5, 15, 30.0),
	}
	for range s.sessions {
		m.sessionFactors = append(m.sessionFactors, math.Exp(r.NormFloat64()))
	}

	for n := r.IntN(4); n > 0 && !s.isCalm; n-- {
		o := oneOf(r, outage{fails: 1}, outage{fails: 0.3}, outage{hangs: 1}, outage{hangs: 0.3}, outage{slower: 10})
		o.from = time.Duration(r.Float64() * float64(oneOf(r, time.Minute, watchTime)))
		o.until = o.from + time.Duration(math.Pow(180, r.Float64())*float64(time.Second))
		m.outages = append(m.outages, o)
	}

	for k := range m.meters {
		m.meters[k] = canary.NewMeter(fsm.Comparison{})
		m.meters[k].NameNodes(0, modelNodes)
	}
	if s.onOneNode || s.sickBefore > 0 {
		position := cmp.Or(s.position, 1+r.IntN(len(modelNodes)))
		m.badNode = (s.size + position - 1) % len(modelNodes) // launches take the nodes in turn
	}
	if s.isErrorFree {
		m.errorRate = 0
	}
	for range s.size {
		m.launch(false).healthyAt = -time.Hour
	}
	return m
}

func (m *deployModel) launch(isNew bool) *modelInstance {
	i := &modelInstance{isNew: isNew, node: m.launches % 3, healthyAt: m.now + m.startUp, key: m.r.Uint64()}
	m.launches++
	m.instances = append(m.instances, i)
	return i
}

func (m *deployModel) count(is func(*modelInstance) bool) (n int) {
	for _, i := range m.instances {
		if is(i) {
			n++
		}
	}
	return n
}

func (m *deployModel) reroute(proxy int) {
	m.meters[proxy].Reroute(m.now,
		m.count(func(i *modelInstance) bool { return i.serves && i.isNew }),
		m.count(func(i *modelInstance) bool { return i.serves && !i.isNew }))
}

func (m *deployModel) rerouteAll() {
	for proxy := range m.meters {
		m.reroute(proxy)
	}
}

// keepOld stops all but n old instances, each on the node that has the most instances. With sparesWitness, an old
// instance on the node of the first new one stops last.
func (m *deployModel) keepOld(n int, sparesWitness bool) {
	for m.count(func(i *modelInstance) bool { return !i.isNew }) > n {
		var onNode [3]int
		var old []*modelInstance
		for _, i := range m.instances {
			if i.serves {
				onNode[i.node]++
			}
			if !i.isNew {
				old = append(old, i)
			}
		}

		witness := slices.IndexFunc(old, func(i *modelInstance) bool { return i.node == m.size%len(modelNodes) })
		if sparesWitness && witness >= 0 && len(old) > 1 {
			old = slices.Delete(old, witness, witness+1)
		}

		stopped := slices.MaxFunc(old, func(a, b *modelInstance) int { return cmp.Compare(onNode[a.node], onNode[b.node]) })
		m.instances = slices.DeleteFunc(m.instances, func(i *modelInstance) bool { return i == stopped })
		m.rerouteAll()
	}
}

// run plays the deploy until its watch is over or a verdict has stopped the new version.
func (m *deployModel) run() deployResult {
	for m.now < time.Hour {
		m.admit()
		m.serve(time.Second)
		m.failedBySecond = append(m.failedBySecond, m.failed)

		var sum canary.Reading
		for _, meter := range m.meters {
			sum.Add(meter.Read(m.now))
		}
		for _, i := range m.instances {
			for _, seen := range i.byProxy {
				sum.AddInFlight(i.isNew, seen.inFlight)
			}
		}
		f := canary.Assess(&sum, "v7")

		switch {
		case f.Harm == canary.HarmProven:
			m.verdictAt, m.reason = m.now, f.Reason
			m.serve(stopDelay)
			return m.deployResult
		case m.succeededAt == 0:
			m.replace(f)
		case m.comparingSince == 0 && m.now >= m.succeededAt+watchTime:
			return m.deployResult
		default:
			m.watch(f)
		}
	}
	return m.deployResult
}

// admit gives requests to instances that have started, and to those whose ejection is over.
func (m *deployModel) admit() {
	for _, i := range m.instances {
		if !i.serves && m.now >= i.healthyAt {
			i.serves = true
			m.rerouteAll()
		}
		for proxy := range i.byProxy {
			if seen := &i.byProxy[proxy]; seen.backAt != 0 && m.now >= seen.backAt {
				seen.backAt, seen.failures = 0, 0
				m.reroute(proxy)
			}
		}
	}
}

// replace takes the steps of a rollout whose bakes overlap. It pauses after a bake while harm is likely.
func (m *deployModel) replace(f canary.Finding) {
	servedFor := func(d time.Duration) int {
		return m.count(func(i *modelInstance) bool { return i.isNew && m.now >= i.healthyAt+d })
	}
	baked, surge := servedFor(bake), max(1, m.size/4)
	if f.Harm == canary.HarmLikely && baked > servedFor(bake+maxHold) && m.replaced < m.size {
		return
	}
	overlaps := baked > 0 && !f.Doubtful

	m.replaced = max(m.replaced, baked)
	if overlaps {
		m.replaced = servedFor(overlapAfter)
	}
	mayBeSick := f.Suspicion != "" || (f.Doubtful && f.FailedBefore)
	m.keepOld(m.size-m.replaced, baked == 1 && mayBeSick)

	wanted := min(m.size, m.replaced+surge)
	for range wanted - m.count(func(i *modelInstance) bool { return i.isNew }) {
		m.launch(true)
	}
	if baked == m.size || (overlaps && m.replaced == m.size && baked > surge) {
		m.succeededAt = m.now
	}
}

func (m *deployModel) watch(f canary.Finding) {
	isSettled := f.Harm == canary.HarmNone || f.Harm == canary.HarmShared || f.Harm == canary.HarmOld
	hasSign := f.Suspicion != "" || (m.hasFailingRequests() && !f.FailedBefore)
	suspect := slices.Index(modelNodes, f.Node)

	switch {
	case m.comparingSince == 0 && hasSign && m.now >= m.pausedUntil:
		m.comparingSince = m.now
		m.comparisons++
		m.control = m.launch(false)
		if suspect >= 0 {
			m.control.node = suspect
		}
	case m.comparingSince == 0:
	case isSettled, suspect >= 0 && suspect != m.control.node, m.now >= m.comparingSince+comparisonTime:
		m.comparingSince, m.pausedUntil = 0, m.now+comparisonGap
		m.keepOld(0, false)
	}
}

// hasFailingRequests is about what a status reports: 1 % of the requests in the last 15 s have failed.
func (m *deployModel) hasFailingRequests() bool {
	const seconds = 15
	before := m.failedBySecond[max(0, len(m.failedBySecond)-1-seconds)]
	return float64(m.failed-before) >= 0.01*seconds*m.rate
}

// serve lets time pass, in which requests begin and end.
func (m *deployModel) serve(d time.Duration) {
	until := m.now + d
	for m.now < until {
		next := min(until, m.now+time.Duration(m.r.ExpFloat64()/m.rate*float64(time.Second)))
		for len(m.hanging) > 0 && m.hanging[0].Ended <= next {
			m.endUntil(m.hanging[0].Ended)
			m.end(m.hanging[0])
			m.hanging = m.hanging[1:]
		}
		m.endUntil(next)

		m.now = next
		if next < until {
			m.begin()
		}
	}
}

// endUntil ends the attempts that get a response by a time.
func (m *deployModel) endUntil(t time.Duration) {
	for n := len(m.flights); n > 0 && m.flights[n-1].Ended <= t; n-- {
		m.end(m.flights[n-1])
		m.flights = m.flights[:n-1]
	}
}

// pick is a balancer: the less busy of two instances, or that of a session by rendezvous hashing.
func (m *deployModel) pick(proxy int, session uint64) *modelInstance {
	m.usable = m.usable[:0]
	for _, i := range m.instances {
		if i.serves && i.byProxy[proxy].backAt == 0 {
			m.usable = append(m.usable, i)
		}
	}
	if len(m.usable) == 0 {
		m.usable = append(m.usable, m.instances[0])
	}

	if m.sessions > 0 {
		score := func(i *modelInstance) uint64 { return rand.NewPCG(i.key, session).Uint64() }
		return slices.MaxFunc(m.usable, func(a, b *modelInstance) int { return cmp.Compare(score(a), score(b)) })
	}
	first, second := oneOf(m.r, m.usable...), oneOf(m.r, m.usable...)
	if second.byProxy[proxy].inFlight < first.byProxy[proxy].inFlight {
		return second
	}
	return first
}

// faults returns all that is wrong with an instance now.
func (m *deployModel) faults(i *modelInstance) outage {
	age := m.now - i.healthyAt
	o := outage{fails: m.errorRate, slower: 1}
	if age.Seconds() < m.coldIn {
		o.slower, o.fails = m.cold, o.fails+0.01
	}
	if i.isNew && age >= m.from && (!m.onOneNode || i.node == m.badNode) {
		o.fails, o.hangs, o.slower = o.fails+m.fails, m.hangs, o.slower*cmp.Or(m.slower, 1)
	}
	if m.sickNode && m.succeededAt != 0 && i.node == 1 {
		o.fails += 0.33
	}
	if i.node == m.badNode {
		o.fails += m.sickBefore
	}

	for _, shared := range m.outages {
		if m.now >= shared.from && m.now < shared.until {
			o.fails, o.hangs, o.slower = o.fails+shared.fails, o.hangs+shared.hangs, o.slower*cmp.Or(shared.slower, 1)
		}
	}
	return o
}

func (m *deployModel) begin() {
	f := flight{proxy: m.r.IntN(len(m.meters))}
	session := m.r.IntN(max(m.sessions, 1))
	f.at = m.pick(f.proxy, uint64(session))
	f.at.byProxy[f.proxy].inFlight++
	f.Attempt = canary.Attempt{IsNew: f.at.isNew, IsCold: m.now < f.at.healthyAt+canary.WarmUp, Began: m.now, Node: f.at.node, Status: 200}

	o := m.faults(f.at)
	if m.sessions > 0 {
		f.Affinity, f.Session = canary.Pinned, math.Float64bits(m.sessionFactors[session])>>8
		o.slower *= m.sessionFactors[session]
		if session == 0 {
			o.fails = 1
		}
	}

	took := time.Duration(m.latency * o.slower * math.Exp(m.sigma*m.r.NormFloat64()))
	switch {
	case m.r.Float64() < o.hangs || took > requestTimeout:
		f.Status, f.Ended = 0, m.now+requestTimeout
		m.hanging = append(m.hanging, f)
		return
	case m.r.Float64() < o.fails:
		f.Status, took = 500, time.Millisecond
	}

	f.Ended = m.now + took
	place, _ := slices.BinarySearchFunc(m.flights, f.Ended, func(o flight, ended time.Duration) int { return cmp.Compare(ended, o.Ended) })
	m.flights = slices.Insert(m.flights, place, f)
}

// end counts an attempt, and ejects its instance after five failures in a row unless half of all would be out.
func (m *deployModel) end(f flight) {
	m.now = f.Ended
	m.meters[f.proxy].Record(f.Attempt)
	seen := &f.at.byProxy[f.proxy]
	seen.inFlight--
	if f.Status == 200 {
		seen.failures = 0
		return
	}

	m.failed++
	seen.failures++
	out := m.count(func(i *modelInstance) bool { return i.byProxy[f.proxy].backAt != 0 })
	if !m.neverEjects && seen.failures >= 5 && seen.backAt == 0 && 2*(out+1) <= m.count(func(i *modelInstance) bool { return i.serves }) {
		seen.span = max(2*seen.span, firstEjection)
		seen.backAt = m.now + seen.span
		m.reroute(f.proxy)
	}
}
