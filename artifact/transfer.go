package artifact

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
)

// The calls between stores.
var (
	callRead    = declare("artifact-read")    // one chunk
	callCopy    = declare("artifact-copy")    // answers when the node has an intact copy
	callSuspect = declare("artifact-suspect") // the node's bytes were wrong
)

// request has all that the other node needs, because its state may be old.
type request struct {
	Digest string   `json:"digest"`
	Size   int64    `json:"size,omitempty"`
	Offset int64    `json:"offset,omitempty"`
	From   []string `json:"from,omitempty"`
}

// declare returns the call of a method. Its response is a chunk, or empty.
func declare(method string) rpc.Call[request, []byte] {
	return rpc.Call[request, []byte]{Name: method, Malformed: func(error) error { return errMalformed(method) }}
}

func errMalformed(method string) error {
	return fsm.Errorf(fsm.Invalid, "request", method, "is malformed")
}

// handle serves a call's valid requests.
func handle(c Cluster, call rpc.Call[request, []byte], serve func(context.Context, request) ([]byte, error)) {
	call.Serve(c, func(ctx context.Context, r request) ([]byte, error) {
		if !fsm.ValidDigest(r.Digest) || r.Size > fsm.MaxArtifact {
			return nil, errMalformed(call.Name)
		}
		return serve(ctx, r)
	})
}

func (s *Store) call(ctx context.Context, timeout time.Duration, node string, call rpc.Call[request, []byte], r request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return call.Ask(ctx, s.cfg.Cluster.CallFiles, node, r)
}

func (s *Store) serveRead(_ context.Context, r request) ([]byte, error) {
	f, err := os.Open(s.file(r.Digest))
	if shortage.Is(err) {
		return nil, fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "cannot read the artifact now: %v", shortage.Cause(err))
	}
	if err != nil {
		return nil, fsm.Errorf(fsm.NotFound, "node", s.cfg.Node, "has no copy of the artifact")
	}
	defer closeQuietly(f)
	b := make([]byte, chunk)
	n, err := f.ReadAt(b, r.Offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}

func (s *Store) serveCopy(ctx context.Context, r request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout(r.Size))
	defer cancel()
	return nil, s.locked(ctx, r.Digest, func(*entry) error { return s.fetch(ctx, r) })
}

// serveSuspect has the next pass hash a copy. Two nodes that waited for each other's lock would hang.
func (s *Store) serveSuspect(_ context.Context, r request) ([]byte, error) {
	s.with(r.Digest, func(e *entry) { e.hashed = time.Time{} })
	return nil, nil
}

// fetch gets an intact copy unless there is one. The caller holds the lock.
func (s *Store) fetch(ctx context.Context, r request) error {
	if intact, err := s.verify(ctx, r.Digest); intact || err != nil {
		return err
	}
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return err
	}
	from := slices.DeleteFunc(slices.Clone(r.From), func(n string) bool { return n == s.cfg.Node || isDown(s.cfg.Cluster.State(), n) })
	rand.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
	why := errors.New("upload it again")
	// Twice, because a good node may have continued the bytes of a bad one, or a connection broke.
	for _, node := range slices.Concat(from, from) {
		if why = s.download(ctx, node, r); fsm.KindOf(why) != fsm.Unavailable {
			return why
		}
	}
	return fsm.Errorf(fsm.Unavailable, "artifact", fsm.ShortDigest(r.Digest), "cannot be fetched from any node: %v", why)
}

// download continues the partial file from one node. The error is Unavailable if another node may do better.
func (s *Store) download(ctx context.Context, node string, r request) error {
	f, err := os.OpenFile(s.file(r.Digest)+partSuffix, os.O_WRONLY|os.O_CREATE, 0o600) //archtest:ok a download that resumes; commit syncs it
	if err != nil {
		return err
	}
	defer closeQuietly(f)
	at, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	for at < r.Size {
		if err := s.room(r.Size - at); err != nil {
			removeQuietly(f.Name())
			return err
		}
		b, err := s.call(ctx, callTimeout, node, callRead, request{Digest: r.Digest, Offset: at})
		if err != nil {
			return fsm.Errorf(fsm.Unavailable, "", "", "%v", err)
		}
		if len(b) == 0 {
			break
		}
		if _, err := f.Write(b); err != nil {
			return err
		}
		at += int64(len(b))
	}
	got, err := hashFile(ctx, f.Name())
	if err != nil {
		return err
	}
	if got != r.Digest {
		removeQuietly(f.Name())
		_, _ = s.call(ctx, callTimeout, node, callSuspect, request{Digest: r.Digest}) // otherwise it finds out within a day
		return fsm.Errorf(fsm.Unavailable, "node", node, "sent corrupt data")
	}
	return s.commit(f.Name(), r.Digest)
}
