package artifact

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// Run keeps this node's disk and the rows in step until ctx ends. Each duty has its own
// loop, so that a long download delays no report.
func (s *Store) Run(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "node "+s.cfg.Node)
	var wg sync.WaitGroup
	wg.Go(func() { s.repeat(ctx, passEvery, s.report) })
	wg.Go(func() { s.repeat(ctx, passEvery, s.prefetch) })
	wg.Go(func() { s.repeat(ctx, passEvery, s.redate) })
	wg.Go(func() { s.repeat(ctx, 5*passEvery, s.scrub) })
	s.repeat(ctx, sweepEvery, s.collect)
	wg.Wait()
}

// repeat runs a pass at intervals, and less often while it fails.
func (s *Store) repeat(ctx context.Context, every time.Duration, pass func(context.Context, *fsm.State) error) {
	backoff := async.Backoff{First: every, Max: max(every, retryEvery)}
	for pause := every; async.Sleep(ctx, pause); {
		if err := pass(ctx, s.cfg.Cluster.State()); err == nil {
			pause = every
		} else if ctx.Err() == nil {
			pause = backoff.Next(pause)
			s.cfg.Log.Warn("artifact maintenance failed; will retry", "err", err)
		}
	}
}

// report tells the cluster where the rows are wrong about this node's disk.
func (s *Store) report(ctx context.Context, state *fsm.State) error {
	if state.Artifacts.Len() == 0 || !state.Nodes.Has(s.cfg.Node) {
		return nil
	}

	files, err := readNames(s.cfg.Dir)
	if shortage.Is(err) { // what cannot be read for another reason is as good as lost
		return err
	}

	cmd := fsm.ReportArtifacts{Node: s.cfg.Node}
	for digest, a := range state.Artifacts.All() {
		switch _, has := slices.BinarySearch(files, strings.TrimPrefix(digest, fsm.DigestPrefix)); {
		case has == slices.Contains(a.Nodes, s.cfg.Node) || len(cmd.Has)+len(cmd.Lost) == maxReport:
		case has:
			cmd.Has = append(cmd.Has, digest)
		default:
			cmd.Lost = append(cmd.Lost, digest)
		}
	}
	if len(cmd.Has)+len(cmd.Lost) == 0 {
		return nil
	}
	return s.propose(ctx, cmd)
}

// expected returns the artifacts that this node may have to start: those of the version that a group
// has, and of its template's newest.
func (s *Store) expected(state *fsm.State) map[string]bool {
	digests := map[string]bool{}
	n, has := state.Nodes.Get(s.cfg.Node)
	if !has || !s.cfg.Allow || n.State != fsm.NodeStateReady || state.Artifacts.Len() == 0 {
		return digests
	}
	for _, g := range state.Groups.All() {
		present, _ := state.TemplateAt(g.Template, g.Version)
		newest, _ := state.Templates.Get(g.Template)
		for _, t := range []*fsm.Template{present, newest} {
			if t != nil && g.Allows(n) && slices.Contains(n.Drivers, t.Driver) && state.ArtifactObstacle(n, t) == "" {
				addNeeds(digests, t)
			}
		}
	}
	return digests
}

func (s *Store) prefetch(ctx context.Context, state *fsm.State) (failed error) {
	for digest := range s.expected(state) {
		if _, err := os.Stat(s.tree(digest)); err != nil {
			_, err = s.Dir(ctx, digest)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// redate raises the dates of trees in which instances may keep running, as when a canary is aborted.
// It lowers none, so an old state changes nothing.
func (s *Store) redate(ctx context.Context, state *fsm.State) (failed error) {
	if !s.cfg.Allow || state.Artifacts.Len() == 0 {
		return nil
	}

	for _, name := range names(s.cfg.Unpacked) {
		digest := fsm.DigestPrefix + name
		if a, exists := state.Artifacts.Get(digest); exists && a.DatedAt.After(filetree.ModTime(s.tree(digest))) {
			_, err := s.Dir(ctx, digest)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// scrub hashes one copy that is due, and replaces it if it is damaged.
func (s *Store) scrub(ctx context.Context, state *fsm.State) error {
	for digest, a := range state.Artifacts.All() {
		due := false
		if slices.Contains(a.Nodes, s.cfg.Node) {
			s.with(digest, func(e *entry) { due = time.Since(e.hashed) >= scrubEvery })
		}
		if due {
			return s.locked(ctx, digest, func(e *entry) error {
				e.stamp = "" // the next launch reads the tree, too
				return s.fetch(ctx, request{Digest: digest, Size: a.Size, From: a.Nodes})
			})
		}
	}
	return nil
}

// collect removes the files without a row, and the trees and partial files that this node does not need.
func (s *Store) collect(ctx context.Context, _ *fsm.State) error {
	files := slices.Concat(names(s.cfg.Dir), names(s.cfg.Unpacked))
	if len(files) == 0 {
		return nil
	}
	state, err := s.strongState(ctx)
	if err != nil {
		return err
	}
	needed, users := s.expected(state), state.ArtifactUsers()
	addRollbacks(needed, state)
	for _, i := range state.Instances.All() {
		if i.Node == s.cfg.Node && !i.State.Terminal() {
			if t, err := state.TemplateAt(i.Template, i.Version); err == nil {
				addNeeds(needed, t)
			}
		}
	}
	for _, r := range state.Runs.All() {
		if r.Node == s.cfg.Node && !r.State.Terminal() {
			if t, err := state.TemplateAt(r.Release.Template, r.Release.Version); err == nil {
				addNeeds(needed, t)
			}
		}
	}
	for _, name := range files {
		switch digest := fsm.DigestPrefix + strings.TrimSuffix(name, partSuffix); {
		case !fsm.ValidDigest(digest):
		case len(users[digest]) > 0 && !state.Artifacts.Has(digest):
			err = errors.Join(err, s.adopt(ctx, digest, users[digest][0]))
		case needed[digest]:
			s.with(digest, (*entry).touch)
		default:
			err = errors.Join(err, s.discard(digest, state.Artifacts.Has(digest)))
		}
	}
	return err
}

// addNeeds adds the artifacts that the instances of a template read.
func addNeeds(digests map[string]bool, t *fsm.Template) {
	for _, digest := range t.LaunchArtifacts() {
		digests[digest] = true
	}
}

// addRollbacks adds the artifacts that groups would go back to, so that a rollback needs no room.
func addRollbacks(digests map[string]bool, state *fsm.State) {
	for group := range state.Groups.All() {
		for _, r := range state.Rollouts.Backward(group + "/") {
			for _, to := range []fsm.Release{r.From, r.Previous} {
				if t, err := state.TemplateAt(to.Template, to.Version); err == nil {
					addNeeds(digests, t)
				}
			}
			if r.State == fsm.RolloutSucceeded {
				break
			}
		}
	}
}

// adopt makes the row again for a file that a restored template names.
func (s *Store) adopt(ctx context.Context, digest, name string) error {
	if s.cfg.Cluster.State().Artifacts.Has(digest) {
		return nil
	}
	f, err := os.Open(s.file(digest))
	if err != nil {
		return err
	}
	defer closeQuietly(f)
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	a := fsm.Artifact{Digest: digest, Name: name, Nodes: []string{s.cfg.Node}}
	if err := s.receive(ctx, &a, f); err != nil {
		return err
	}
	_, err = s.publish(ctx, fsm.PutArtifact{Artifact: a, Sent: true})
	return err
}

// discard removes the files of a digest if nobody has touched them for long. They are moved away under
// the store's mutex, so that whoever touches them finds all or nothing.
func (s *Store) discard(digest string, keepCopy bool) error {
	trash := filepath.Join(s.cfg.Dir, tempPrefix+"trash")
	s.with(digest, func(e *entry) {
		if len(e.busy) > 0 || time.Since(e.touched) < keepUntouched {
			return
		}
		_ = os.Rename(s.tree(digest), trash) //archtest:ok the tree is about to be deleted, if there is one
		removeQuietly(s.file(digest) + partSuffix)
		if !keepCopy {
			removeQuietly(s.file(digest))
			delete(s.entries, digest)
		}
	})
	return removeTree(trash)
}
