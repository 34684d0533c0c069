package store

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file is the side of a reshard's sources; cohort.go is that of its targets.

const (
	callPull = "shard-pull"
	// A response ends with the page by which it has pullBytes, or has looked at pullExamined entries.
	pullBytes    = copyBatchBytes
	pullExamined = 1 << 15
	// keepHistoryFor is how long a source keeps the order of its entries after the last pull that was behind.
	keepHistoryFor = 5 * time.Second
)

// isReshardSource reports whether a reshard copies the shard. The caller has its lock, as for isReshardTarget.
func (s *shard) isReshardSource() bool {
	return s.keyspace != nil && s.keyspace.IsReshardSource(s.number)
}

func (s *shard) isReshardTarget() bool { return s.keyspace != nil && s.keyspace.IsReshardTarget() }

// history is the commit number that a source had at some time.
type history struct {
	committed replica.Number
	at        time.Time
}

// keepHistory has the leader of a source keep its recent entries in order, so that catching up costs no walk through all keys.
func (s *shard) keepHistory(now time.Time) {
	if !s.Leads() || !s.isReshardSource() {
		s.history = history{}
		s.ReleaseHistory()
		return
	}

	committed, _ := s.Position()
	if s.history.at.IsZero() {
		s.history.committed = committed
	}
	if now.Sub(s.history.at) >= keepHistoryFor {
		s.KeepHistory(s.history.committed)
		s.history = history{committed, now}
	}
}

// pullRequest asks the leader of some sources for the changes that belong to some targets.
type pullRequest struct {
	keyspace, generation uint64
	wanted               []byte // 1 for each target that is asked for
	sources              []int
	pulls                []replica.Pull
}

func (q *pullRequest) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, q.keyspace), q.generation)
	b = replica.AppendText(b, q.wanted)
	for i, p := range q.pulls {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(q.sources[i])), uint64(p.Since))
		b = replica.AppendText(b, p.Behind)
	}
	return b
}

func readPullRequest(raw []byte) (q pullRequest, err error) {
	in := replica.Reader{B: raw}
	q.keyspace, q.generation = in.Uint(), in.Uint()
	q.wanted = in.Bytes()
	for len(in.B) > 0 {
		q.sources = append(q.sources, int(in.Uint()%fsm.MaxShards))
		q.pulls = append(q.pulls, replica.Pull{Since: replica.Number(in.Uint()), Behind: string(in.Bytes())})
	}

	if in.Bad {
		return q, errors.New("cannot decode request")
	}
	return q, nil
}

// reshardIn returns a keyspace and the target of its reshard, if that is under way in a state.
func reshardIn(st *fsm.State, keyspace, generation uint64) (k, target *fsm.Keyspace, err error) {
	k = keyspaceWithID(st, keyspace)
	if k != nil {
		target, _ = st.ReshardTarget(k)
	}

	if target == nil || target.Generation != generation {
		return nil, nil, fsm.Errorf(fsm.Unavailable, "", "", "the store does not know of the reshard")
	}
	return k, target, nil
}

// servePull responds with pairs of a source's number and a page. It leaves out the sources that this store does not lead,
// those with a value that it cannot read, and those for which the response has no capacity.
func (s *Store) servePull(ctx context.Context, raw []byte) ([]byte, error) {
	q, err := readPullRequest(raw)
	if err != nil {
		return nil, err
	}
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	k, target, err := reshardIn(e.seen.Load(), q.keyspace, q.generation)
	if err != nil {
		return nil, err
	}

	isWanted := func(key string) bool {
		n, err := sharding.ShardOf(target, key)
		return err == nil && n < len(q.wanted) && q.wanted[n] != 0
	}

	var b []byte
	examined := 0
	now := e.cluster.Now()
	for i, n := range q.sources {
		source := e.shard(replica.IDOf(k, n))
		if source == nil {
			continue
		}

		var page replica.Page
		count, isServed := 0, false
		err := e.read(ctx, source, func(reads *logged.Reads) { page, count, isServed = source.pull(q.pulls[i], isWanted, now, reads) })
		if isServed && err == nil {
			b = replica.AppendPage(binary.AppendUvarint(b, uint64(n)), page)
		}

		examined += count
		if len(b) >= pullBytes || examined >= pullExamined {
			break
		}
	}
	return b, nil
}

// pull reads a page. The caller has the shard's lock.
func (s *shard) pull(p replica.Pull, isWanted func(string) bool, now time.Time, reads *logged.Reads) (page replica.Page, examined int, isServed bool) {
	if !s.Leads() || !s.Settled() {
		return page, 0, false
	}

	s.keepHistory(now)
	page, examined = s.Pull(p, isWanted, reads)
	if page.Behind != "" || (page.UpTo != 0 && page.UpTo < page.Committed) {
		s.history.at = now // whoever is behind will need the history since it began
	}
	return page, examined, true
}
