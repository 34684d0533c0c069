//go:build linux

package volumecopy

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

// Sender serves a tree to one [Receiver]. It never changes the tree.
type Sender struct {
	dir   string
	now   func() time.Time
	stamp func(*unix.Stat_t) uint64

	mu     sync.Mutex
	walk   *walk
	closed bool
}

// NewSender returns the sender of a directory. Its stamps differ from those of any other sender,
// so after a restart, which may have lost writes, all files are compared again.
func NewSender(dir string) *Sender {
	seed := rand.Uint64()
	return &Sender{dir: dir, now: time.Now, stamp: func(stat *unix.Stat_t) uint64 { return stampOf(stat, seed) }}
}

// Serve responds to a request of the receiver. It is safe for concurrent use.
func (s *Sender) Serve(ctx context.Context, message []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	var r request
	if _, err := decode(message, &r); err != nil {
		return nil, err
	}
	if r.List != nil {
		return s.list(*r.List)
	}
	return s.read(r.Read)
}

// Close releases the directories of an unfinished listing, and refuses further ones.
func (s *Sender) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	s.endWalk()
}

func (s *Sender) endWalk() {
	if s.walk != nil {
		s.walk.close()
		s.walk = nil
	}
}

func (s *Sender) list(r listRequest) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if r.Page == 0 && !s.closed {
		s.endWalk()
		s.walk = &walk{id: r.Walk, detail: r.Detail, stamp: s.stamp}
	}
	if s.walk == nil || s.walk.id != r.Walk || s.walk.page != r.Page {
		return nil, fsm.Errorf(fsm.Conflict, "", "", "the listing of the source was interrupted")
	}

	page, err := s.nextPage()
	if err != nil || page.Done {
		s.endWalk()
	}
	if err != nil {
		return nil, err
	}
	return encode(page, nil)
}

func (s *Sender) nextPage() (page listResponse, err error) {
	w := s.walk
	if w.page == 0 {
		root, err := w.begin(s.dir)
		if err != nil {
			return page, err
		}
		page.Entries = append(page.Entries, *root)
	}
	w.page++

	began := time.Now()
	for weight := 0; !w.isDone() && len(page.Entries) < pageEntries && weight < pageBytes && time.Since(began) < pageTime; {
		e, err := w.step()
		if err != nil {
			return page, err
		}
		if e != nil {
			page.Entries = append(page.Entries, *e)
			weight += e.weight()
		}
	}

	page.Done = w.isDone()
	return page, nil
}
