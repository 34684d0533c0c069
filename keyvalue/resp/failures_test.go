package resp_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// faultyStore answers the commands that a test chooses with a failure, and carries out the others.
type faultyStore struct {
	*store.Store
	fault func(store.Command) *store.Answer
	// before, if set, is called before each list of commands is sent.
	before func()
	// latency is how long each list of commands travels.
	latency time.Duration
	// buffers counts the reservations for large requests.
	buffers atomic.Int64
}

// ReserveBuffer never waits.
func (s *faultyStore) ReserveBuffer(context.Context) (release func()) {
	s.buffers.Add(1)
	return func() { s.buffers.Add(-1) }
}

// Do implements [resp.Store].
func (s *faultyStore) Do(ctx context.Context, keyspace string, list ...store.Command) []store.Answer {
	if s.before != nil {
		s.before()
	}
	if s.latency > 0 && !async.Sleep(ctx, s.latency) {
		return slices.Repeat([]store.Answer{{Err: ctx.Err()}}, len(list))
	}
	if s.fault == nil {
		return s.Store.Do(ctx, keyspace, list...)
	}

	var answers []store.Answer
	for _, c := range list {
		if failure := s.fault(c); failure != nil {
			answers = append(answers, *failure)
		} else {
			answers = append(answers, s.Store.Do(ctx, keyspace, c)...)
		}
	}
	return answers
}

var (
	refused   = &store.Answer{Err: fsm.Errorf(fsm.NoLeader, "", "", "no leader")}
	uncertain = &store.Answer{Err: fsm.Errorf(fsm.UnknownOutcome, "", "", "unknown outcome")}
	rejected  = &store.Answer{Text: []byte("-ERR rejected\r\n")}
)

const partly = "-ERR partly applied: the command succeeded in some shards, but failed in another: "

// exchange sends lines at once, and compares the responses.
func exchange(t *testing.T, p *ports, lines, want string) {
	t.Helper()
	got, err := ask(p.dial("a", p.plain), encode(t, lines), strings.Count(lines, "\n")+1)
	if got = strings.Join(strings.Fields(got), " "); err != nil || got != want {
		t.Errorf("%s\n got %s (%v)\nwant %s", lines, got, err, want)
	}
}

// The keys a, b and c are in three shards. Only a and b exist at first.
func TestFailuresInSomeShards(t *testing.T) {
	type faults = map[string]*store.Answer
	for _, c := range []struct {
		command string
		faults  faults
		want    string
		values  string
	}{
		{"MSET a 2 b 2", faults{"a": refused}, partly + "no leader", `"1" "2"`},
		{"MSET a 2 b 2", faults{"b": refused}, partly + "no leader", `"2" "1"`},
		{"MSET a 2 b 2", faults{"a": rejected}, partly + "ERR rejected", `"1" "2"`},
		{"MSET a 2 b 2", faults{"a": refused, "b": refused}, "-CLUSTERDOWN no leader", `"1" "1"`},
		{"MSET a 2 b 2", faults{"a": refused, "b": uncertain}, "-ERR unknown outcome", `"1" "1"`},
		{"MSET a 2 b 2", faults{"a": rejected, "b": uncertain}, "-ERR unknown outcome", `"1" "1"`},
		{"MSET a 2 b 2", faults{"a": refused, "b": rejected}, "-ERR rejected", `"1" "1"`},
		{"DEL a b", faults{"a": refused}, partly + "no leader", `"1" nothing`},
		{"UNLINK a b", faults{"b": uncertain}, partly + "unknown outcome", `nothing "1"`},
		{"DEL a c", faults{"a": refused}, partly + "no leader", `"1" "1"`},
		{"MGET a b", faults{"b": refused}, "-CLUSTERDOWN no leader", `"1" "1"`},
		{"EXISTS a b", faults{"b": refused}, "-CLUSTERDOWN no leader", `"1" "1"`},
	} {
		inManyShards(t, func(t *testing.T, p *ports) {
			exchange(t, p, "MSET a 1 b 1", "+OK")
			p.faults.fault = func(command store.Command) *store.Answer { return c.faults[command.Key] }
			exchange(t, p, c.command+"\nPING", c.want+" +PONG")
			p.faults.fault = nil
			exchange(t, p, "MGET a b", "2: "+c.values)
		})
	}
}

func TestFlushThatFails(t *testing.T) {
	// The first shard is asked first in each round, and has no key.
	for name, c := range map[string]struct {
		fails func(round, shard int) bool
		want  string
	}{
		"in all shards":     {func(_, _ int) bool { return true }, "-CLUSTERDOWN no leader :2"},
		"in one shard":      {func(_, shard int) bool { return shard == 0 }, partly + "no leader :0"},
		"in a later round":  {func(round, _ int) bool { return round > 1 }, partly + "no leader :0"},
		"in no shard, ever": {func(_, _ int) bool { return false }, "+OK :0"},
	} {
		t.Run(name, func(t *testing.T) {
			inManyShards(t, func(t *testing.T, p *ports) {
				exchange(t, p, "MSET a 1 b 1", "+OK")
				round := 0
				p.faults.fault = func(command store.Command) *store.Answer {
					if command.Shard == 0 {
						round++
					}
					if !command.Reads && c.fails(round, command.Shard) {
						return refused
					}
					if command.Shard == 0 && round == 1 { // a page of tombstones, so that there is a second round
						return &store.Answer{Text: []byte(":0\r\n$1\r\nk\r\n")}
					}
					return nil
				}
				exchange(t, p, "FLUSHDB\nDBSIZE", c.want)
			})
		})
	}
}

// MULTI may arrive while the token cannot be checked, and its commands once it can.
func TestATransactionBeginsWithoutALeader(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		p.dial("a", p.cluster)
		exchange(t, p, "AUTH "+token, "+OK")
		time.Sleep(time.Minute) //archtest:ok virtual time: the token is looked at again

		leaderless.Store(true)
		exchange(t, p, "MULTI", "+OK")
		leaderless.Store(false)
		exchange(t, p, "SET a 1\nDISCARD\nGET a", "+QUEUED +OK nothing")
	})
}
