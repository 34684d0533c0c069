package job

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// The calls between nodes.
var (
	callPart = rpc.Call[part, answer]{Name: "job-part", Malformed: func(cause error) error {
		return fsm.Errorf(fsm.Invalid, "", "", "the job is malformed: %v", cause)
	}}
	// callStop gets the ID of a part.
	callStop = rpc.Call[rpc.Text, rpc.None]{Name: "job-stop"}
)

// part is what one node is asked for.
type part struct {
	// ID is that of the call, and the beginning of those of its tasks.
	ID string `json:"id"`
	// Keyspace is divided into so many shards in this generation; the numbers mean nothing once either has changed.
	Keyspace   uint64 `json:"keyspace"`
	Generation uint64 `json:"generation,omitempty"`
	Divided    int    `json:"divided"`
	Shards     []int  `json:"shards"`
	Spec       Spec   `json:"spec"`
	// Within is how long the job may still take.
	Within time.Duration `json:"within"`
	// Patience is how long an instance has for a task until another one gets it, too.
	Patience time.Duration `json:"patience,omitempty"`
	// Blamed counts by instance the tasks that it has failed, or was slow with.
	Blamed map[string]int `json:"blamed,omitempty"`
}

// answer is what a node has of a part.
type answer struct {
	Partial
	// Elsewhere are the shards that this node does not lead; a state with the index Behind may say who does. Left are those that
	// it has left for another call. All others count, each as a whole.
	Elsewhere []int  `json:"elsewhere,omitempty"`
	Behind    uint64 `json:"behind,omitempty"`
	Left      []int  `json:"left,omitempty"`
	// Tasks is how many instances have done, each in the time that it Took. Retried were given to a further one, and Blamed
	// are the instances that failed or were slow.
	Tasks   int             `json:"tasks,omitempty"`
	Took    []time.Duration `json:"took,omitempty"`
	Retried int             `json:"retried,omitempty"`
	Blamed  []string        `json:"blamed,omitempty"`
}

// servePart computes over the shards that this node leads. It may leave some out, so that nobody waits long for an answer.
func (j *Jobs) servePart(ctx context.Context, p part) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, p.Within)
	defer cancel()
	defer j.stoppable(p.ID, cancel)()
	out := answer{}
	if err := j.compute(ctx, &p, &out); ctx.Err() != nil {
		return answer{}, fsm.Errorf(fsm.Unavailable, "", "", "the job was canceled")
	} else if err != nil {
		return answer{}, err
	}
	return out, nil
}

func (j *Jobs) compute(ctx context.Context, p *part, out *answer) error {
	shard := newFolder(&p.Spec, &out.Partial).shard
	if p.Spec.Group != "" {
		shard = (&sender{j: j, part: p, out: out}).shard
	}
	enough, done := time.Now().Add(j.answerWithin), 0
	for list := range slices.Chunk(p.Shards, frozenAtOnce) {
		if done > 0 && time.Now().After(enough) {
			out.Left = append(out.Left, list...)
			continue
		}
		frozen, behind, err := j.cfg.Store.Freeze(ctx, p.Keyspace, p.Generation, p.Divided, list...)
		if err != nil {
			return err
		}
		out.Behind = max(out.Behind, behind)
		for i, s := range frozen {
			if s == nil {
				out.Elsewhere = append(out.Elsewhere, list[i])
			} else if done > 0 && time.Now().After(enough) {
				out.Left = append(out.Left, list[i])
			} else if err := cmp.Or(shard(ctx, s), s.Err()); err != nil {
				closeAll(frozen)
				return err
			} else {
				done++
			}
		}
		closeAll(frozen)
	}
	return nil
}

func closeAll(list []*store.Frozen) {
	for _, s := range list {
		if s != nil {
			s.Close()
		}
	}
}

// stoppable has a call ended when the node that made it says so, and returns what ends that.
func (j *Jobs) stoppable(id string, stop func()) func() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.served[id] = stop
	return func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.served, id)
	}
}

// serveStop ends a call whose answer nobody waits for any more.
func (j *Jobs) serveStop(_ context.Context, id rpc.Text) (rpc.None, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if stop := j.served[string(id)]; stop != nil {
		stop()
	}
	return rpc.None{}, nil
}
