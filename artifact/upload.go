package artifact

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/fsm"
)

// Upload stores an artifact, and returns its row once enough nodes have it. size is what the sender
// has announced, below 0 for nothing.
func (s *Store) Upload(ctx context.Context, digest, name string, size int64, body io.Reader) (*fsm.Artifact, error) {
	if size > fsm.MaxArtifact {
		return nil, errTooLarge()
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	select {
	case s.uploads <- struct{}{}: // held until the row counts against the limits
		defer func() { <-s.uploads }()
	case <-ctx.Done():
		return nil, s.blameNode(ctx, ctx.Err())
	}
	a := fsm.Artifact{Digest: digest, Name: name, Size: size, Nodes: []string{s.cfg.Node}}
	if err := s.receive(ctx, &a, body); err != nil {
		return nil, s.blameNode(ctx, err)
	}
	// A sender that hangs up now must not leave files which no limit counts.
	deadline, _ := ctx.Deadline()
	ctx, stop := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer stop()
	return s.publish(ctx, fsm.PutArtifact{Artifact: a, Sent: true})
}

// admit refuses an upload whose row the log would refuse.
func (s *Store) admit(ctx context.Context, a *fsm.Artifact) error {
	state, err := s.strongState(ctx)
	if err != nil {
		return err
	}
	return state.AdmitArtifact(fsm.ActorFrom(ctx), a.Digest, max(a.Size, 1))
}

// Keep is [Store.Upload] without the bytes, for an artifact that has a row. The error is
// NotFound if no node has an intact copy.
func (s *Store) Keep(ctx context.Context, a *fsm.Artifact) (*fsm.Artifact, error) {
	return s.publish(ctx, fsm.PutArtifact{Artifact: fsm.Artifact{Digest: a.Digest, Size: a.Size, Nodes: a.Nodes}})
}

// receive writes an upload to the disk if it has its digest and can be unpacked, and completes its row.
func (s *Store) receive(ctx context.Context, a *fsm.Artifact, body io.Reader) error {
	if err := s.admit(ctx, a); err != nil {
		return err
	}
	if err := s.room(a.Size); err != nil {
		return err
	}
	dir, err := s.tempDir()
	if err != nil {
		return err
	}
	defer removeQuietly(dir)
	f, err := os.OpenFile(filepath.Join(dir, "file"), os.O_WRONLY|os.O_CREATE, 0o600) //archtest:ok an upload that resumes; commit syncs it
	if err != nil {
		return err
	}
	defer closeQuietly(f)
	sum := sha256.New()
	a.Size, err = io.Copy(io.MultiWriter(sparing{f, s.room}, sum), &meter{ctx: ctx, r: io.LimitReader(body, fsm.MaxArtifact+1), limit: maxUnpacked})
	switch {
	case err != nil:
		return blameInput(err)
	case a.Size > fsm.MaxArtifact:
		return errTooLarge()
	case digestOf(sum) != a.Digest:
		return invalid("has digest %s, expected %s", digestOf(sum), a.Digest).WithHint("the file changed or was truncated; upload it again")
	}
	tree := filepath.Join(dir, "tree")
	if err := errors.Join(os.Mkdir(tree, 0o755), os.Chmod(tree, 0o755)); err != nil {
		return err
	}
	if err := unpack(ctx, f.Name(), tree, bareName, s.room); err != nil {
		return err
	}
	if err := inspect(ctx, tree, a); err != nil {
		return err
	}
	if err := s.admit(ctx, a); err != nil { // the size is known now, and other uploads may have ended
		return err
	}
	return s.locked(ctx, a.Digest, func(*entry) error { return s.commit(f.Name(), a.Digest) })
}

// publish has the copies made, and then writes the row.
func (s *Store) publish(ctx context.Context, cmd fsm.PutArtifact) (_ *fsm.Artifact, err error) {
	if cmd.Artifact.Nodes, err = s.replicate(ctx, &cmd.Artifact); err != nil {
		return nil, err
	}
	// A repeated upload does no harm, and may name other nodes: it needs no request id.
	if err := s.propose(fsm.WithRequestID(ctx, ""), cmd); err != nil {
		return nil, err
	}
	return s.cfg.Cluster.State().Artifacts.Lookup(cmd.Artifact.Digest)
}

func (s *Store) propose(ctx context.Context, cmd fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := s.cfg.Cluster.Propose(ctx, cmd)
	return err
}

func (s *Store) strongState(ctx context.Context) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.cfg.Cluster.StrongState(ctx)
}
