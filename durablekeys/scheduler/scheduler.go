package scheduler

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// searchLimit is how much work one search returns.
	searchLimit = 16
	// maxSleep bounds the delay of work after cluster time has jumped ahead of this node's timers.
	maxSleep = 10 * time.Second
	// ownerCheck bounds the delay of work whose key moves from an owner without capacity to another one.
	ownerCheck = 500 * time.Millisecond
	// retryPause is the least time between two jobs for unfinished work.
	retryPause = 100 * time.Millisecond
)

// Config is what a scheduler needs.
type Config struct {
	Store Store
	// Queue is the one that the kinds' work enters.
	Queue *Queue
	Kinds []Kind
	Log   *slog.Logger
}

// Scheduler runs the due work of the shards that its store leads.
type Scheduler struct {
	cfg     Config
	cluster Cluster
	agenda  *Agenda
	wg      sync.WaitGroup

	mu     sync.Mutex
	groups map[string]*group
}

// group is what a scheduler knows of one group's work.
type group struct {
	// shares are those by which the lanes were chosen.
	shares *shares
	jobs   map[jobID]*runningJob
	// jobsByLane counts them. postponed has the bookmarks of the work that has found a lane full.
	jobsByLane map[lane]int
	postponed  map[lane]bookmarks
	// servedAt has, for the keys with postponed tasks, when their last jobs have ended.
	servedAt map[lane]time.Time
	held     heldWork
	// repeats are the searches for the work of jobs that have ended.
	repeats []search
	tallies map[*Kind]*tally
}

func (g *group) isIdle() bool {
	return len(g.jobs)+len(g.postponed)+len(g.held.bookmarks)+len(g.repeats) == 0
}

// jobID names a piece of work, which has one job at a time.
type jobID struct {
	kind        *Kind
	key, suffix string
	// keyspace is set for a task, so that a restored one does not wait for a run of the old data.
	keyspace uint64
}

func (j Job) id() jobID {
	id := jobID{kind: j.Kind, key: j.Key, suffix: j.Suffix}
	if j.Kind.IsTask {
		id.keyspace = j.Shard.Keyspace
	}
	return id
}

type runningJob struct {
	Job
	lanes []lane
	// foundAgain has where searches have found its work meanwhile: the last position in each shard, because a reshard has two.
	foundAgain map[replica.ID]bookmark
}

// search is a bookmark that has been taken from the agenda, from a lane, or from a job that has ended.
type search struct {
	bookmark
	lane     *lane
	isRepeat bool
}

// New returns a scheduler.
func New(cfg Config) *Scheduler {
	return &Scheduler{cfg: cfg, cluster: cfg.Queue.cluster, agenda: cfg.Store.Agenda(), groups: map[string]*group{}}
}

// Run works until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	defer s.wg.Wait()

	timer := time.NewTimer(maxSleep)
	defer timer.Stop()

	for ctx.Err() == nil {
		timer.Stop()
		switch pause, hasWork := s.round(ctx); {
		case hasWork && pause <= 0:
			continue
		case hasWork:
			timer.Reset(pause)
		}

		select {
		case <-timer.C:
		case <-s.agenda.wake:
		case <-ctx.Done():
		}
	}
}

// round makes the next searches of each group, and returns when to go on. A change of a group's keyspaces wakes the loop.
func (s *Scheduler) round(ctx context.Context) (pause time.Duration, hasWork bool) {
	pause = maxSleep
	s.mu.Lock()
	names := s.groupNames()
	s.mu.Unlock()

	for _, name := range names {
		isDeliverable := IsDeliverable(s.cluster.State(), name)
		mayRun := func(b bookmark) bool { return isDeliverable || b.position == Everything || s.kindAt(b).IsInternal }

		searches, awaitsOwners := s.resume(name)
		if awaitsOwners && isDeliverable {
			pause, hasWork = min(pause, ownerCheck), true
		}

		now := s.cluster.Now()
		if b, exists := s.agenda.take(name, now, mayRun); exists && b.position.Time().After(now) {
			pause, hasWork = min(pause, b.position.Time().Sub(now)), true
		} else if exists {
			searches = append(searches, search{bookmark: b})
		}

		for _, next := range searches {
			pause, hasWork = 0, true
			if mayRun(next.bookmark) {
				s.search(ctx, name, next)
			} else {
				s.agenda.add(name, next.bookmark)
			}
		}
	}
	return pause, hasWork
}

// groupNames returns the groups that may have work. The caller has the lock.
func (s *Scheduler) groupNames() []string {
	names := s.agenda.groups()
	for name, g := range s.groups {
		if !g.isIdle() && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// group returns the record of a group, which it makes if necessary. The caller has the lock.
func (s *Scheduler) group(name string) *group {
	if s.groups[name] == nil {
		s.groups[name] = &group{
			shares: s.cfg.Queue.sharesOf(name), jobs: map[jobID]*runningJob{}, tallies: map[*Kind]*tally{},
			jobsByLane: map[lane]int{}, postponed: map[lane]bookmarks{}, servedAt: map[lane]time.Time{},
		}
	}
	return s.groups[name]
}

func (s *Scheduler) kindAt(b bookmark) *Kind {
	n := slices.IndexFunc(s.cfg.Kinds, func(k Kind) bool { return k.First.Index() == b.position.Index() })
	if n < 0 {
		return &Kind{} // a node without a proxy has none of the kinds for owners
	}
	return &s.cfg.Kinds[n]
}

// resume returns the searches for work that was found before. If keys have moved, all that work looks for new lanes.
func (s *Scheduler) resume(name string) (searches []search, awaitsOwners bool) {
	shares := s.cfg.Queue.sharesOf(name)

	s.mu.Lock()
	defer s.mu.Unlock()

	g := s.group(name)
	s.releaseHeld(name, g, shares)
	if !g.shares.hasSameOwners(shares) {
		for _, all := range g.postponed {
			for _, b := range all {
				s.agenda.add(name, b)
			}
		}
		clear(g.postponed)
		clear(g.servedAt)
	}

	searches = append(g.repeats, g.resumeLanes()...)
	g.shares, g.repeats = shares, nil
	return searches, len(g.postponed)+len(g.held.bookmarks) > 0
}

// search begins jobs for the work after a bookmark, and notes where to go on.
func (s *Scheduler) search(ctx context.Context, name string, from search) {
	kind := s.kindAt(from.bookmark)
	if from.position == Everything {
		for _, k := range s.cfg.Kinds {
			s.agenda.add(name, bookmark{from.shard, k.First})
		}
	}
	if kind.Deliver == nil {
		return
	}

	found := s.find(from)
	now := s.cluster.Now()

	s.mu.Lock()
	defer s.mu.Unlock()

	g := s.group(name)
	for _, due := range found.Due {
		s.begin(ctx, g, Job{Due: due, Kind: kind, Group: name, Shard: from.shard, Epoch: found.Epoch}, from.lane)
	}

	next := bookmark{from.shard, found.Next}
	switch {
	case found.Next == "":
	case from.isRepeat && next != from.bookmark: // a search makes no progress if the clock has gone back
	case from.lane != nil && !found.Next.Time().After(now):
		g.postpone(*from.lane, next)
	default:
		s.agenda.add(name, next)
	}
}

// find makes a search in the store.
func (s *Scheduler) find(from search) Found {
	switch {
	case from.isRepeat:
		return s.cfg.Store.FindDue(from.shard, from.position, 1)
	case from.lane != nil && from.lane.isOfKeysTasks():
		return s.cfg.Store.FindTasks(from.shard, from.lane.sender, from.position, searchLimit)
	}
	return s.cfg.Store.FindDue(from.shard, from.position, searchLimit)
}

// begin runs a job, unless its work has one, or must wait in one of its lanes. from is the lane whose search has found it; nil
// for none. The caller has the lock.
func (s *Scheduler) begin(ctx context.Context, g *group, job Job, from *lane) {
	at := bookmark{job.Shard, job.Position}
	if running := g.jobs[job.id()]; running != nil {
		running.foundAgain[job.Shard] = at
		return
	}

	if s.holds(g, job) {
		return
	}

	lanes := lanesOf(job, g.shares)
	mustWait := func(l lane) bool { return g.isFull(l) || g.wouldPass(l, from) }
	if n := slices.IndexFunc(lanes, mustWait); n >= 0 {
		g.postpone(lanes[n], at)
		return
	}

	running := &runningJob{Job: job, lanes: lanes, foundAgain: map[replica.ID]bookmark{}}
	g.jobs[job.id()] = running
	g.countJob(lanes, 1)
	g.noteBacklog(running, from)
	s.wg.Go(func() { s.run(ctx, g, running) })
}

// run delivers a job's work, counts the result, and frees the job's lanes.
func (s *Scheduler) run(ctx context.Context, g *group, job *runningJob) {
	began := time.Now()
	r := job.Kind.Deliver(ctx, job.Job)
	if r.Err != nil {
		s.cfg.Log.Debug("cannot deliver the work of a durable key", "group", job.Group, "kind", job.Kind.Name, "error", r.Err)
		r.IsUnfinished = true
	}
	if r.IsUnfinished {
		async.Sleep(ctx, retryPause-time.Since(began))
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.record(g, job.Job, r, time.Since(began))
	if r.IsUnfinished {
		g.repeats = append(g.repeats, search{bookmark: bookmark{job.Shard, job.Position}, isRepeat: true})
	}
	for _, b := range job.foundAgain {
		g.repeats = append(g.repeats, search{bookmark: b, isRepeat: true})
	}

	delete(g.jobs, job.id())
	g.countJob(job.lanes, -1)
	g.noteServed(job, s.cluster.Now())
	if len(g.repeats)+len(g.postponed) > 0 || r.IsHeld {
		s.agenda.Wake()
	}
}

// record counts how a job has ended, and notes work that is held. The caller has the lock.
func (s *Scheduler) record(g *group, job Job, r Result, took time.Duration) {
	if r.IsHeld {
		g.held.hold(job, r.Failure, s.cluster.Now())
	}
	if isNews := g.tallyOf(job.Kind).record(job, r, took, s.cluster.Now()); isNews { // keys are users' data, so the log has none
		s.cfg.Log.Warn("a delivery has failed, and will be retried", "group", job.Group, "kind", job.Kind.Name, "error", r.Failure.Error)
	}
}
