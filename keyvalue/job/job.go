package job

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Config is what [Jobs] need.
type Config struct {
	Node    string
	Cluster store.Cluster
	Store   *store.Store
	// Transport reaches instances; nil for plain HTTP.
	Transport http.RoundTripper
}

// Jobs runs those that come to this node, and does this node's part of all others.
type Jobs struct {
	cfg          Config
	places       chan struct{} // of those that this node runs
	answerWithin time.Duration
	mu           sync.Mutex
	served       map[string]func() // ends calls of other nodes, by their ids
}

// New returns what runs jobs. It answers other nodes from now on.
func New(cfg Config) *Jobs {
	if cfg.Transport == nil {
		// A connection for each task: nothing is left over, and a task takes much longer than that.
		cfg.Transport = &http.Transport{DialContext: (&net.Dialer{Timeout: dialWithin}).DialContext, DisableKeepAlives: true}
	}
	j := &Jobs{cfg: cfg, places: make(chan struct{}, maxJobs), answerWithin: answerWithin, served: map[string]func(){}}
	callPart.Serve(cfg.Cluster, j.servePart)
	callStop.Serve(cfg.Cluster, j.serveStop)
	return j
}

// Progress is how far a job is.
type Progress struct {
	// Done of all Shards were read, with so many Keys.
	Done, Shards, Keys int
}

// Result is what a job has computed.
type Result struct {
	// Value is a number for one group, and else an object of numbers; a list for [Top] and [Collect].
	Value any
	// Keys is how many values were read. Those that have no place in the result were Skipped; Example is the key of one,
	// and Why the reason.
	Keys, Skipped int
	Example, Why  string
	// Tasks is the number of shards, or of tasks for instances. Retried had to be done again, or elsewhere.
	Tasks, Retried int
}

// Run computes over a keyspace. Each shard counts once, as it was at one moment after the call. Now and then progress is told.
// Nothing goes on anywhere once ctx has ended.
func (j *Jobs) Run(ctx context.Context, keyspace string, s Spec, progress func(Progress)) (*Result, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	select {
	case j.places <- struct{}{}:
		defer func() { <-j.places }()
	default:
		return nil, fsm.Errorf(fsm.Exhausted, "node", j.cfg.Node, "has reached its limit of %d concurrent jobs", maxJobs).WithHint("use another node, or try again later")
	}
	s.Timeout = cmp.Or(s.Timeout, usualTimeout)
	limited, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.Group != "" { // this node may not have heard of it yet
		st, err := j.cfg.Cluster.StrongState(limited)
		if err == nil {
			err = checkGroup(st, s.Group)
		}
		if err != nil {
			return nil, err
		}
	}
	out, err := j.run(limited, keyspace, &s, progress)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return nil, fsm.Errorf(fsm.TooLarge, "", "", "the job did not finish within %s", s.Timeout).
			WithHint("select fewer keys with a prefix, or raise the timeout, up to %s", MaxTimeout)
	}
	return out, err
}

func (j *Jobs) run(ctx context.Context, keyspace string, s *Spec, progress func(Progress)) (*Result, error) {
	again := 0
	for {
		k, err := j.cfg.Store.Keyspace(ctx, keyspace)
		if err != nil {
			return nil, err
		}
		if k.Multi() {
			return nil, fsm.Errorf(fsm.NotOffered, "keyspace", keyspace, "accepts writes on every replica, so no node has a consistent view of a shard").
				WithHint("use a keyspace with --replication primary")
		}
		r := &run{
			j: j, spec: s, keyspace: k, progress: progress, answers: make(chan *call),
			unserved: map[int]time.Time{}, retried: map[int]bool{}, blamed: map[string]int{},
		}
		for n := range k.Shards {
			r.idle = append(r.idle, n)
		}
		if err := r.read(ctx); err == errDivided {
			again += r.done
			continue
		} else if err != nil {
			return nil, err
		}
		out := &Result{
			Value: r.total.result(s), Keys: r.total.Keys, Skipped: r.total.Skipped, Example: r.total.Example, Why: r.total.Why,
			Tasks: k.Shards, Retried: again + len(r.retried) + r.total.Retried,
		}
		if s.Group != "" {
			out.Tasks = r.total.Tasks
		}
		return out, nil
	}
}

// checkGroup refuses a group whose instances cannot run a job's tasks.
func checkGroup(st *fsm.State, name string) error {
	g, err := st.Groups.Lookup(name)
	if err != nil {
		return err
	}

	t, err := st.TemplateAt(g.Template, g.Version)
	if err == nil && t.Turns {
		return fsm.Errorf(fsm.Invalid, "group", name, "has turns, so its instances accept no jobs").WithHint("run the job in a group without turns")
	}
	return nil
}
