// Package spool keeps request bodies in memory or in unnamed files. It shares the disk among services and clients, and
// holds uploads to a minimum rate.
package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// Config sets where request bodies are kept, and how many bytes of them. The zero value is valid.
type Config struct {
	// Dir holds the files, which have no names; the system's temporary directory by default.
	Dir string
	// MaxMiB bounds the files of all services together, and half of it those of one; 2048 by default.
	MaxMiB int
	// FreeBytes returns the free space in Dir. If given, the proxy leaves 512 MiB of it to others.
	FreeBytes func() (int64, error)
}

const (
	defaultBufferMiB = 2048
	// minFreeBytes is left on the disk, which may also hold the Raft log.
	minFreeBytes = 512 << 20
)

// An [Error] has one of these, or else an error of the file system.
var (
	ErrFull    = errors.New("too many uploads are being buffered")
	ErrNoFile  = errors.New("the node is at its capacity for traffic")
	ErrDiskLow = fmt.Errorf("the disk is almost full: less than %d MiB is free", minFreeBytes>>20)
)

// Error is a failure of this node to keep a body. Neither the client nor an instance is at fault.
type Error struct{ Err error }

// Error implements error.
func (e *Error) Error() string { return "cannot buffer the request body: " + e.Err.Error() }

// Space accounts for the files of buffered bodies. A file is charged as it grows, not by the length that its
// client announces, and in whole MiB.
type Space struct {
	cfg Config
	clk timed.Clock

	mu       sync.Mutex
	total    int
	byGroup  map[string]int
	byClient map[uploader]int
}

// uploader is a client of a service.
type uploader struct {
	group  string
	client netip.Addr
}

// NewSpace returns the space of one node.
func NewSpace(cfg Config, clk timed.Clock) *Space {
	cfg.Dir = cmp.Or(cfg.Dir, os.TempDir())
	cfg.MaxMiB = cmp.Or(cfg.MaxMiB, defaultBufferMiB)
	return &Space{cfg: cfg, clk: clk, byGroup: map[string]int{}, byClient: map[uploader]int{}}
}

// ShareMiB returns how much one service may hold.
func (s *Space) ShareMiB() int { return max(s.cfg.MaxMiB/2, 1) }

// UsedMiB returns how much all bodies are charged with.
func (s *Space) UsedMiB() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total
}

// take charges one more MiB to a body that is charged with has. A client whose other bodies hold a quarter of the
// service's share gets nothing from its second half.
func (s *Space) take(u uploader, has int) error {
	if s.cfg.FreeBytes != nil {
		free, err := s.cfg.FreeBytes()
		if err == nil && free < minFreeBytes { // after an error, the write itself shows whether there is space
			return ErrDiskLow
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	share := s.ShareMiB()
	hasEnough := 2*s.byGroup[u.group] >= share && 4*(s.byClient[u]-has) >= share
	if s.total >= s.cfg.MaxMiB || s.byGroup[u.group] >= share || hasEnough {
		return ErrFull
	}
	s.total++
	s.byGroup[u.group]++
	s.byClient[u]++
	return nil
}

// give frees the space of a body.
func (s *Space) give(u uploader, mib int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total -= mib
	subtract(s.byGroup, u.group, mib)
	subtract(s.byClient, u, mib)
}

func subtract[K comparable](counts map[K]int, key K, n int) {
	counts[key] -= n
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// Body holds one request body: in memory up to [retry.KeptBodyLimit], and beyond that in a file.
type Body struct {
	space *Space
	from  uploader
	claim *budget.Claim
	pace

	memory     []byte
	file       *os.File
	size       int64
	chargedMiB int
	isOptional bool // see MakeOptional
}

// Open returns an empty body of a service's client. Its file is charged to the claim, and it may pause for stall.
func (s *Space) Open(group string, client netip.Addr, claim *budget.Claim, stall time.Duration) *Body {
	return &Body{space: s, from: uploader{group, client}, claim: claim, pace: newPace(s.clk, stall)}
}

// MakeOptional declares that the request can do without the body, so no other traffic is shed for its file.
func (s *Body) MakeOptional() { s.isOptional = true }

// Size returns how many bytes were written.
func (s *Body) Size() int64 { return s.size }

// Memory returns the body if it is in memory, and nil if it is in a file.
func (s *Body) Memory() []byte { return s.memory }

// Write implements [io.Writer]. Its errors are of type *Error.
func (s *Body) Write(p []byte) (int, error) {
	defer s.earn(len(p), s.TimeLeft())
	s.size += int64(len(p))
	if s.size <= retry.KeptBodyLimit {
		s.memory = append(s.memory, p...)
		return len(p), nil
	}

	err := s.spill(p)
	if err != nil {
		return 0, &Error{err}
	}
	return len(p), nil
}

// spill appends to the file, which it first creates from what is in memory.
func (s *Body) spill(p []byte) error {
	for s.size > int64(s.chargedMiB)<<20 {
		err := s.space.take(s.from, s.chargedMiB)
		if err != nil {
			return err
		}
		s.chargedMiB++
	}

	if s.file == nil {
		take := s.claim.Take
		if s.isOptional {
			take = s.claim.TakeSpare
		}
		if !take(budget.Cost{Files: 1}) {
			return ErrNoFile
		}
		file, err := createUnlinked(s.space.cfg.Dir)
		if err != nil {
			return err
		}
		s.file = file
		p = append(s.memory, p...)
		s.memory = nil
	}

	_, err := s.file.Write(p)
	return err
}

// createUnlinked creates a file without a name, which disappears when it is closed or the process dies.
func createUnlinked(dir string) (*os.File, error) {
	err := os.MkdirAll(dir, 0o700)
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, "body-") //archtest:ok a scratch file
	if err != nil {
		return nil, err
	}

	err = os.Remove(file.Name())
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// Close frees the file and its share of the space. It may be called again.
func (s *Body) Close() {
	if s.file != nil {
		_ = s.file.Close()
	}
	if s.chargedMiB > 0 {
		s.space.give(s.from, s.chargedMiB)
	}
	s.chargedMiB = 0
}

// WriteTo implements [io.WriterTo]. Each call writes the body from its beginning. A failure to read the file is a *Error.
func (s *Body) WriteTo(w io.Writer) (n int64, err error) {
	if s.file == nil {
		if len(s.memory) > 0 {
			_, err = w.Write(s.memory)
		}
		return s.size, err
	}

	buf := make([]byte, 32<<10)
	for n < s.size {
		piece := buf[:min(int64(len(buf)), s.size-n)]
		_, err = s.file.ReadAt(piece, n)
		if err != nil {
			return n, &Error{fmt.Errorf("reading it back: %w", err)}
		}

		_, err = w.Write(piece)
		if err != nil {
			return n, err
		}
		n += int64(len(piece))
	}
	return n, nil
}

const (
	// minUploadRate is the least that a buffered body must bring in a second, in bytes.
	minUploadRate = 1 << 10
)

// pace holds a buffered body to minUploadRate. The body has the stall timeout, and each byte gives a part of that time back.
// So it may be slower for a while, but a fast beginning pays for no more than one timeout.
type pace struct {
	clk   timed.Clock
	stall time.Duration
	due   time.Duration
}

func newPace(clk timed.Clock, stall time.Duration) pace { return pace{clk, stall, clk.Now() + stall} }

// Stall returns the longest pause of the body.
func (p *pace) Stall() time.Duration { return p.stall }

// TimeLeft returns how long the next read may wait.
func (p *pace) TimeLeft() time.Duration { return p.due - p.clk.Now() }

// earn extends the time for n bytes, which arrived with some time left. Storing them does not count against the client.
func (p *pace) earn(n int, left time.Duration) {
	p.due = p.clk.Now() + min(p.stall, left+time.Duration(n)*time.Second/minUploadRate)
}
