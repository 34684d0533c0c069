package backup

import (
	"context"
	"io"
	"log/slog"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
)

// rehearsal takes the place of the cluster and its artifacts in a dry run. It applies the commands of the restore to
// a state machine of its own, so that the outcome and the refusals are those of the real one.
type rehearsal struct {
	Cluster
	machine *fsm.Machine
	backup  *archive.Contents
	// recoveryKey opens the secrets for which a real restore adds keys to the vault.
	recoveryKey string
}

// rehearse returns a service whose writes go to a copy of the live state. It can run no command, and send no files.
func (s *Service) rehearse(live *fsm.State, b *archive.Contents, recoveryKey string) *Service {
	r := &rehearsal{Cluster: s.cfg.Cluster, machine: fsm.NewMachine(), backup: b, recoveryKey: recoveryKey}
	r.machine.Replace(live)
	return New(Config{Node: s.cfg.Node, Cluster: r, Artifacts: r, Store: s.cfg.Store, Volumes: s.cfg.Volumes, Log: slog.New(slog.DiscardHandler)})
}

// State implements [Cluster].
func (r *rehearsal) State() *fsm.State { return r.machine.State() }

// StrongState implements [Cluster].
func (r *rehearsal) StrongState(context.Context) (*fsm.State, error) { return r.State(), nil }

// Propose implements [Cluster].
func (r *rehearsal) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	st := r.State()
	if err := st.CheckLevel(cmd); err != nil {
		return fsm.Result{}, err
	}
	sealed, err := fsm.Seal(cmd, fsm.ActorFrom(ctx), "")
	if err != nil {
		return fsm.Result{}, err
	}

	entry := fsm.Entry{Time: r.Now(), Commands: []fsm.Envelope{sealed}}
	outcomes, err := r.machine.Apply([]fsm.LogEntry{{Index: st.Index() + 1, Term: st.Term(), Data: entry.Encode()}})
	if err != nil {
		return fsm.Result{}, err
	}
	return outcomes[0].Results[0], outcomes[0].Errs[0]
}

// RestoreState implements [Cluster].
func (r *rehearsal) RestoreState(ctx context.Context, s *fsm.State, _ string, commit func(fsm.CommitRestore) fsm.Command) (res fsm.Result, err error) {
	for cmd := range s.RestoreCommands() {
		if last, isLast := cmd.(fsm.CommitRestore); isLast {
			cmd = commit(last)
		}
		if res, err = r.Propose(ctx, cmd); err != nil {
			break
		}
	}
	return res, err
}

// OpenSecret implements [Cluster].
func (r *rehearsal) OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error) {
	if value, err := r.Cluster.OpenSecret(ctx, s); err == nil {
		return value, nil
	}
	return r.OpenSavedSecret(r.backup.State, r.recoveryKey, s)
}

// Read implements [Artifacts].
func (*rehearsal) Read(_ context.Context, a *fsm.Artifact) (io.ReadCloser, error) {
	return nil, fsm.ErrNoArtifact(a.Digest)
}

// Upload implements [Artifacts]. The backup's row stands for what the bytes would tell.
func (r *rehearsal) Upload(ctx context.Context, digest, _ string, _ int64, _ io.Reader) (*fsm.Artifact, error) {
	saved, err := r.backup.State.Artifacts.Lookup(digest)
	if err != nil {
		return nil, err
	}

	_, err = r.Propose(ctx, fsm.PutArtifact{Artifact: *saved, Sent: true})
	return saved, err
}

// rehearseLoads does for a dry run what a restore does to the state before it loads each dump.
func (r *restorer) rehearseLoads(ctx context.Context) error {
	for _, group := range r.plan.named(archive.Volume) {
		if _, err := r.emptyVolumes(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

// verb returns the words for a report: done after a restore, and conditional in a dry run.
func (r *restorer) verb(done, conditional string) string {
	if r.options.DryRun {
		return conditional
	}
	return done
}
