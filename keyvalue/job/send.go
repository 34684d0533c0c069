package job

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// HeaderTask has the id of a task. A task keeps it when it is sent again to another instance, but not after a node's death or a reshard.
const HeaderTask = "Paceline-Task"

// line is a value as instances get it.
type line struct {
	Key       string  `json:"key"`                 // has U+FFFD for each byte that is not text
	KeyBase64 []byte  `json:"keyBase64,omitempty"` // if the key is not text
	Value     *string `json:"value,omitempty"`     // if the value is text, even an empty one
	Base64    []byte  `json:"base64,omitempty"`    // if it is not
}

func lineOf(e *store.Entry) line {
	l := line{Key: e.Key}
	if !utf8.ValidString(e.Key) {
		l.KeyBase64 = []byte(e.Key)
	}

	if utf8.ValidString(e.Value) {
		l.Value = &e.Value
	} else {
		l.Base64 = []byte(e.Value)
	}
	return l
}

// sender has the instances of a group compute over the values of shards.
type sender struct {
	j    *Jobs
	part *part
	out  *answer
	turn int // of the instances
}

// shard sends all values of a shard, one task after the other.
func (s *sender) shard(ctx context.Context, from *store.Frozen) (err error) {
	var body bytes.Buffer
	lines := json.NewEncoder(&body)
	lines.SetEscapeHTML(false)
	tasks := 0
	send := func(size int) {
		if size == 0 || err != nil {
			return
		}
		t := task{
			sender: s, shard: from.Shard, id: fmt.Sprintf("%s-%d-%d", s.part.ID, from.Shard, tasks),
			body: bytes.Clone(body.Next(size)), tried: map[string]int{}, results: make(chan result),
		}
		tasks++
		var p *Partial
		if p, err = t.run(ctx); err == nil {
			err = s.out.merge(&s.part.Spec, p)
		}
		if err == nil {
			err = s.out.fits(maxAnswer, " from one shard")
		}
	}
	from.ScanPrefix(s.part.Spec.Prefix, func(e *store.Entry) bool {
		before := body.Len()
		if err = lines.Encode(lineOf(e)); body.Len() > maxTask {
			send(before)
		}
		s.out.Keys++
		return err == nil
	})
	if err := from.Err(); err != nil { // a repeat would send this task with another body
		return err
	}
	send(body.Len())
	s.out.Tasks += tasks
	return err
}

// task is a part of a shard's values.
type task struct {
	*sender
	shard   int
	id      string
	body    []byte
	tried   map[string]int // how often, by instance
	running int
	results chan result
}

// result is what became of a task at one instance.
type result struct {
	*Partial
	instance string
	took     time.Duration
	err      error
	silent   bool // there was no answer
}

// run returns the first answer that is of use. Nobody waits for an instance that fails or is slow: another one gets the task,
// too.
func (t *task) run(ctx context.Context) (*Partial, error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	slow := time.NewTicker(t.part.Patience)
	defer slow.Stop()
	var silence time.Time // since when there are instances that do not answer
	for failures := 0; ; {
		if t.running == 0 {
			to, err := t.next(ctx)
			if err != nil {
				return nil, err
			}
			t.give(ctx, &wg, to)
		}
		select {
		case r := <-t.results:
			if t.running--; r.err == nil {
				t.out.Took = append(t.out.Took, r.took)
				return r.Partial, nil
			}
			t.out.Blamed = append(t.out.Blamed, r.instance)
			if !r.silent {
				failures++
			} else if silence.IsZero() {
				silence = time.Now()
			}
			if failures == maxFailures || r.silent && time.Since(silence) > stalledAfter {
				return nil, fsm.Errorf(fsm.Conflict, "group", t.part.Spec.Group, "cannot run a task of the job: instance %s %v", r.instance, r.err).
					WithHint("check its logs: paceline instance logs %s", r.instance)
			}
		case <-slow.C:
			if list := t.instances(); len(list) > 0 && t.tried[list[0].ID] == 0 {
				t.out.Blamed = slices.AppendSeq(t.out.Blamed, maps.Keys(t.tried))
				t.give(ctx, &wg, list[0])
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// next returns the instance that is to have the task, as soon as there is one.
func (t *task) next(ctx context.Context) (*fsm.Instance, error) {
	for until := time.Now().Add(stalledAfter); ; {
		list := t.instances()
		if len(list) > 0 && t.tried[list[0].ID] == 0 {
			return list[0], nil
		}
		if !async.Sleep(ctx, failurePause) {
			return nil, ctx.Err()
		}
		if len(list) > 0 {
			return list[0], nil
		}
		if time.Now().After(until) {
			group := t.part.Spec.Group
			return nil, fsm.Errorf(fsm.Conflict, "group", group, "has no healthy instance to run a task").WithHint("see `paceline group status %s`", group)
		}
	}
}

// instances returns those that can take the task: first who has had it least often, then who has the least blame. Equal ones
// take turns.
func (t *task) instances() []*fsm.Instance {
	st := t.j.cfg.Cluster.State()
	list := slices.DeleteFunc(st.SessionTakers(t.part.Spec.Group), st.IsReachedThroughNode) // a task could pass for a turn
	if len(list) == 0 {
		return nil
	}
	t.turn++
	turn := (t.shard + t.turn) % len(list)
	list = slices.Concat(list[turn:], list[:turn])
	slices.SortStableFunc(list, func(a, b *fsm.Instance) int {
		return cmp.Or(t.tried[a.ID]-t.tried[b.ID], t.part.Blamed[a.ID]-t.part.Blamed[b.ID])
	})
	return list
}

// give sends the task to an instance, and the result to t.results.
func (t *task) give(ctx context.Context, wg *sync.WaitGroup, to *fsm.Instance) {
	if len(t.tried) > 0 {
		t.out.Retried++
	}
	t.tried[to.ID]++
	t.running++
	wg.Go(func() {
		r := t.post(ctx, to)
		select {
		case t.results <- r:
		case <-ctx.Done():
		}
	})
}

// post sends the task to an instance.
func (t *task) post(ctx context.Context, to *fsm.Instance) (r result) {
	r.instance = to.ID
	begun := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+to.Address+t.part.Spec.Path, bytes.NewReader(t.body))
	if err != nil {
		r.err = err
		return r
	}
	req.Header.Set("Content-Type", "application/x-ndjson")
	req.Header.Set(HeaderTask, t.id)
	resp, err := t.j.cfg.Transport.RoundTrip(req)
	if err != nil {
		r.err, r.silent = fmt.Errorf("is not responding: %w", err), true
		return r
	}
	defer func() { _ = resp.Body.Close() }()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		r.err, r.silent = fmt.Errorf("returned an incomplete response: %w", err), true
	case resp.StatusCode/100 != 2:
		r.err = fmt.Errorf("returned %s: %q", resp.Status, raw[:min(len(raw), maxBlame)])
	case len(raw) > maxAnswer:
		r.err = fmt.Errorf("returned more than %d MiB", maxAnswer>>20)
	default:
		if r.Partial, err = answered(&t.part.Spec, t.shard, raw); err != nil {
			r.err = fmt.Errorf("returned %q: %w", raw[:min(len(raw), maxBlame)], err)
		}
	}
	r.took = time.Since(begun)
	return r
}
