package cluster_test

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

var errNotApplied = errors.New("not applied")

// attempt is a batch on its way. It may reach the log any time later, and more than once.
type attempt struct {
	batch *cluster.Batch
	envs  []fsm.Envelope
}

// proposerModel is a proposer with its callers, a network and a state machine.
type proposerModel struct {
	p       cluster.Proposer
	now     time.Time
	writes  []*cluster.Write
	idle    []*cluster.Batch // sealed, and without a running attempt
	running []attempt
	stray   []attempt // attempts whose answer was lost

	seen    map[fsm.BatchID]bool
	applied map[string]uint64 // the index, by the write's name
	answers map[string]error
}

func pick[T any](t *rapid.T, list *[]T, remove bool) T {
	if len(*list) == 0 {
		t.Skip("there is none")
	}
	at := rapid.IntRange(0, len(*list)-1).Draw(t, "which")
	v := (*list)[at]
	if remove {
		*list = slices.Delete(*list, at, at+1)
	}
	return v
}

func (m *proposerModel) Add(*rapid.T) {
	if w := cluster.NewWrite(fsm.Envelope{Name: strconv.Itoa(len(m.writes))}); cluster.Add(&m.p, w) == nil {
		m.writes = append(m.writes, w)
	}
}

func (m *proposerModel) Seal(*rapid.T) {
	m.now = m.now.Add(time.Hour)
	if b, _ := cluster.Seal(&m.p, m.now); b != nil {
		m.idle = append(m.idle, b)
	}
}

func (m *proposerModel) Send(t *rapid.T) {
	b := pick(t, &m.idle, true)
	if envs := cluster.Send(&m.p, b); envs != nil {
		if !slices.ContainsFunc(envs, func(e fsm.Envelope) bool { _, has := m.answers[e.Name]; return !has }) {
			t.Fatalf("batch %d is sent though nobody waits for it", b.ID().Seq)
		}
		m.running = append(m.running, attempt{b, envs})
	}
}

func (m *proposerModel) Refuse(t *rapid.T) {
	a := pick(t, &m.running, true)
	cluster.Refused(&m.p, a.batch)
	m.idle = append(m.idle, a.batch)
}

func (m *proposerModel) Lose(t *rapid.T) {
	a := pick(t, &m.running, true)
	cluster.Lost(&m.p, a.batch)
	m.idle, m.stray = append(m.idle, a.batch), append(m.stray, a)
}

func (m *proposerModel) Commit(t *rapid.T)     { m.apply(t, pick(t, &m.running, true)) }
func (m *proposerModel) CommitLate(t *rapid.T) { m.apply(t, pick(t, &m.stray, false)) }
func (m *proposerModel) GiveUp(t *rapid.T) {
	cluster.GiveUp(&m.p, pick(t, &m.writes, false), errNotApplied)
}

// apply is the state machine: it drops a batch whose id it has seen.
func (m *proposerModel) apply(t *rapid.T, a attempt) {
	if m.seen[a.batch.ID()] {
		return
	}
	m.seen[a.batch.ID()] = true
	results := make([]fsm.Result, len(a.envs))
	for k, env := range a.envs {
		if m.applied[env.Name] != 0 {
			t.Fatalf("write %s is applied twice", env.Name)
		}
		results[k].Index = uint64(len(m.applied) + 1)
		m.applied[env.Name] = results[k].Index
	}
	cluster.Settle(&m.p, a.batch.ID(), results, make([]error, len(results)), m.now)
}

func (m *proposerModel) Check(t *rapid.T) {
	m.p.Answers(func(env fsm.Envelope, res fsm.Result, err error) {
		if _, twice := m.answers[env.Name]; twice || err == nil && (res.Index == 0 || res.Index != m.applied[env.Name]) {
			t.Fatalf("write %s, applied at %d, gets the answer %+v; a second one: %t", env.Name, m.applied[env.Name], res, twice)
		}
		m.answers[env.Name] = err
	})
	for name := range maps.Keys(m.applied) {
		if err, answered := m.answers[name]; !answered || err != nil && fsm.KindOf(err) != fsm.UnknownOutcome {
			t.Fatalf("write %s is applied; its caller has an answer: %t, %v", name, answered, err)
		}
	}
}

func TestProposerAppliesOnceInAnyOrder(t *testing.T) {
	for range form(10, 1000) {
		rapid.Check(t, func(t *rapid.T) {
			m := &proposerModel{seen: map[fsm.BatchID]bool{}, applied: map[string]uint64{}, answers: map[string]error{}}
			t.Repeat(rapid.StateMachineActions(m))
			cluster.Close(&m.p)
			for _, a := range slices.Concat(m.running, m.stray) {
				m.apply(t, a)
			}
			m.Add(t)
			if m.Check(t); len(m.answers) != len(m.writes) || !cluster.Idle(&m.p) {
				t.Fatalf("after the end, %d of %d writes have an answer", len(m.answers), len(m.writes))
			}
		})
	}
}

// fill adds writes with a body until the queue is full.
func fill(t *testing.T, p *cluster.Proposer, body []byte, want int) {
	t.Helper()
	for queued := range want + 1 {
		if err := cluster.Add(p, cluster.NewWrite(fsm.Envelope{Body: body})); (fsm.KindOf(err) == fsm.Exhausted) != (queued == want) {
			t.Fatalf("after %d writes of %d bytes: %v", queued, len(body), err)
		}
	}
}

func TestProposerIsBounded(t *testing.T) {
	var p, large cluster.Proposer
	half := make([]byte, 512<<10) // of a batch
	fill(t, &large, half, 128)
	cluster.Seal(&large, time.Now())
	fill(t, &large, half, 2)
	fill(t, &p, nil, 65_536)
	// The first batch is slow. Newer ones must not push it out of the state machine's memory of 64.
	now := time.Now()
	slow, _ := cluster.Seal(&p, now)
	newest := slow
	for b, _ := cluster.Seal(&p, now); b != nil; b, _ = cluster.Seal(&p, now) {
		size := len(cluster.Send(&p, b))
		if third, _ := cluster.Seal(&p, now); third != nil || size != 1024 {
			t.Fatalf("a batch has %d commands, and a third one is under way: %t", size, third != nil)
		}
		cluster.Settle(&p, b.ID(), make([]fsm.Result, size), make([]error, size), now)
		newest = b
	}
	if ahead := newest.ID().Seq - slow.ID().Seq; ahead != 48 {
		t.Errorf("the newest batch is %d ahead of the slow one", ahead)
	}
}
