package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// The time between two rounds of a salvage.
	salvagePause    = time.Second
	maxSalvagePause = 5 * time.Second
	// rereadEvery is how often a salvage checks whether the log can be read after all, as after a passing fault of the disk.
	rereadEvery = time.Minute

	salvagingAdvice = "it is salvaging its data, and opens by itself; keep its store directory"
)

// salvager writes a new log for a damaged store from the remains of its own, and from the logs of the other nodes. See ADR 145.
//
//	scan ─► plan ─┬─ a source is still opening ─► wait
//	         ▲    ├─ a shard is not whole ──────► wait for the operator to accept the loss
//	         │    └─ else ─► stage ─► install
//	         └─ a source has changed ─┘
//
// Each round first tries to retire the store, because a copy of a good replica needs no judgment.
type salvager struct {
	*repairer
	damage   error
	remains  *remains
	shortage shortage
	rereadAt time.Time
}

// outcome is how a step of a repair has ended.
type outcome int

const (
	// notYet leaves the store as it is, for a later step or round.
	notYet outcome = iota
	// reopen asks for another attempt to open the log, which is still counted as damaged.
	reopen
	// renewed means that the store has new files.
	renewed
)

// salvage runs a salvager until the log must be opened again.
func (r *repairer) salvage(ctx context.Context, damage error, refusal retirement) outcome {
	files, err := r.cfg.Directory.OpenRemains()
	if err != nil {
		return r.giveUp(damage, refusal, err)
	}
	defer func() { _ = files.Close() }() // they were only read

	if r.Store.remains.Load() == nil {
		r.advise(damage, salvagingAdvice)
	}
	r.replayed.Store(0)
	found, err := readRemains(ctx, files, refusal.state, r.cfg.Node, &r.replayed)
	if ctx.Err() != nil {
		return reopen
	}
	if err != nil {
		return r.giveUp(damage, refusal, err)
	}
	defer found.values.Close()

	r.Store.remains.Store(found)
	defer r.Store.remains.Store(nil)
	defer r.status.setLoss(nil)
	return (&salvager{repairer: r, damage: damage, remains: found}).run(ctx)
}

// giveUp reports files that cannot be scanned, and keeps other stores from waiting for them.
func (r *repairer) giveUp(damage error, refusal retirement, cause error) outcome {
	r.Store.remains.Store(&remains{})
	r.advise(damage, fmt.Sprintf("its files cannot be salvaged (%v); %s", cause, refusal.advice))
	return reopen
}

func (s *salvager) run(ctx context.Context) outcome {
	backoff := async.Backoff{First: salvagePause, Max: maxSalvagePause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		if result := s.round(ctx); result != notYet {
			return result
		}
		if !async.Sleep(ctx, pause) {
			return reopen
		}
	}
}

func (s *salvager) round(ctx context.Context) outcome {
	if s.remains.isOutdated() || s.isReadableAgain(ctx) {
		return reopen
	}

	refusal, result := s.retireOrCorrect(ctx, s.damage)
	switch {
	case result != notYet:
		return result
	case s.damaged.isStaged: // it remains a source for the others
		s.waitFor(s.moveAdvice())
		return notYet
	case refusal.last.None():
		s.waitFor(refusal.advice)
		return notYet
	case s.remains.store == nil:
		s.waitFor("its files cannot be salvaged (they are not those of a store that the cluster knows); " + refusal.advice)
		return notYet
	}

	p, err := s.plan(ctx, refusal)
	switch {
	case err != nil:
		s.adviseOnFailure(ctx, err)
	case len(p.opening) > 0:
		s.waitFor("it waits for the store of node " + strings.Join(p.opening, ", ") + ", which is still reading its files")
	case len(p.withholding) > 0:
		s.waitFor("it waits for the data of node " + strings.Join(p.withholding, ", "))
	case !s.status.isAccepted(&p.loss):
		s.advise(s.damage, p.loss.advice())
	default:
		return s.merge(ctx, p)
	}
	return notYet
}

// waitFor reports a wait in which there is no loss to accept.
func (s *salvager) waitFor(advice string) {
	s.status.setLoss(nil)
	s.advise(s.damage, advice)
}

// isReadableAgain reports whether the log can be read to its end. It tries only from time to time.
func (s *salvager) isReadableAgain(ctx context.Context) bool {
	if errors.Is(s.damage, ErrLostRecords) || time.Since(s.rereadAt) < rereadEvery {
		return false
	}
	defer func() { s.rereadAt = time.Now() }()

	log, err := s.openLog()
	if err != nil {
		return false
	}
	err = log.Replay(func(uint64, []byte) error { return ctx.Err() })
	return errors.Join(err, log.Close()) == nil
}

// merge writes the new log, and installs it.
func (s *salvager) merge(ctx context.Context, p salvagePlan) outcome {
	if s.shortage.at.IsZero() {
		s.advise(s.damage, salvagingAdvice)
	}
	if err := s.stage(ctx, p); err != nil {
		s.adviseOnFailure(ctx, err)
		return notYet
	}

	refusal := s.retire(ctx) // a good node may have returned meanwhile
	if refusal.isDone {
		return s.setAside(s.damage)
	}
	if refusal.state == nil || !p.covers(refusal.state, s.remains) || s.remains.isOutdated() {
		s.discardStaged()
		return notYet
	}

	for _, k := range p.loss.byKeyspace() {
		s.cfg.Logger.Error("salvaging the store with an accepted loss",
			"keyspace", k.Keyspace, "lostShards", k.Lost, "shardsInDoubt", k.InDoubt, "missingChanges", k.Missing)
	}
	path, result := s.install(s.damage)
	if result == renewed {
		s.cfg.Logger.Warn("salvaged the damaged store from the logs of all nodes", "error", s.damage, "shards", len(p.shards), "damagedFiles", path)
	}
	return result
}

func (s *salvager) adviseOnFailure(ctx context.Context, err error) {
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, syscall.ENOSPC):
		s.advise(s.damage, "the salvage needs space for another copy of its data; free disk space on node "+s.cfg.Node+", and keep its store directory")
	default:
		s.advise(s.damage, fmt.Sprintf("its salvage begins again after an error: %v; keep its store directory", err))
	}
}

// beginNewEpochs makes one store the only one in sync in each shard that a salvage has left with a loss, as a recovery does.
// That ends what the owners of durable keys have cached, and a better replica that returns later is saved before it is replaced.
func (r *repairer) beginNewEpochs(ctx context.Context, e *engine) error {
	lost := e.self.Lost
	if len(lost) == 0 {
		return nil
	}

	var err error
	for attempt := 0; len(lost) > 0 && attempt < recoverAttempts; attempt++ {
		lost, err = r.proposeAlone(ctx, e.number, lost)
		if err != nil && !async.Sleep(ctx, reopenPause) {
			return ctx.Err()
		}
	}
	if len(lost) > 0 {
		r.cfg.Logger.Error("cannot begin new epochs in the salvaged shards; restart the instances that own durable keys in them", "shards", len(lost), "error", err)
	}

	e.self.Lost = nil
	return e.noteIdentity()
}

// proposeAlone makes one attempt, and returns the shards of the keyspaces that are not done.
func (r *repairer) proposeAlone(ctx context.Context, own uint64, lost []replica.ID) ([]replica.ID, error) {
	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, "store of "+r.cfg.Node), repairTimeout)
	defer cancel()

	serving := retirement{witnesses: r.witnesses(ctx, r.cfg.Cluster.State())}
	st, err := r.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return lost, err
	}

	for name, k := range st.Keyspaces.All() {
		keyspace := replica.IDOf(k, 0).Keyspace
		var changes []fsm.ReplicaChange
		for _, id := range lost {
			if id.Keyspace != keyspace || k.Multi() {
				continue
			}

			n, exists := id.NumberIn(k)
			row, _ := st.ReplicasAt(name, n)
			if exists && slices.Contains(row.InSync, own) {
				changes = append(changes, fsm.ReplicaChange{Shard: n, Version: row.Version, Lead: serving.witnessIn(row, own), Alone: true})
			}
		}

		if len(changes) > 0 {
			result, err := r.cfg.Cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: name, Term: st.Term(), Changes: changes})
			if err != nil {
				return lost, err
			}
			if changed, _ := result.Value.(int); changed < len(changes) {
				return lost, errors.New("the shards keep changing")
			}
		}
		lost = slices.DeleteFunc(lost, func(id replica.ID) bool { return id.Keyspace == keyspace })
	}
	return nil, nil // the rest is of deleted keyspaces
}
