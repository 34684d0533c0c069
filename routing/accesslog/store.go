package accesslog

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const (
	flushEvery = time.Second
	pruneEvery = 10 * time.Minute

	// Between two flushes a group buffers up to groupBuffer bytes, of which successes may fill successBuffer. Once all
	// groups together have nodeBuffer, each gets only quietBuffer.
	groupBuffer   = 1 << 20
	successBuffer = groupBuffer * 3 / 4
	nodeBuffer    = 4 << 20
	quietBuffer   = 16 << 10
)

// Key identifies the log of a group.
type Key struct {
	Group string `json:"group"`
	// Created is when the group was created, in Unix milliseconds.
	Created int64 `json:"created"`
}

// KeyOf returns the key of a group that was created at a time.
func KeyOf(group string, created time.Time) Key { return Key{group, created.UnixMilli()} }

// Config is what a [Store] is made of.
type Config struct {
	Dir, Node string
	Now       func() time.Time
	// FreeBytes returns the free space of the disk.
	FreeBytes func() (int64, error)
	// IsDeleted reports whether a group is known to exist no more.
	IsDeleted func(Key) bool
	// GroupBytes and NodeBytes bound the files of one group and of all; 64 and 256 MiB by default.
	GroupBytes, NodeBytes int64
	Log                   *slog.Logger
}

// Store is the access logs of one node. It writes files only while [Store.Run] or [Store.Flush] runs.
type Store struct {
	cfg     Config
	written chan struct{} // signals that a buffer has content

	mu       sync.Mutex
	buffers  map[Key]*buffer
	buffered int   // bytes in all
	last     int64 // the time of the newest record

	// disk is held while records move from the buffers to the files, and guards the fields below.
	disk      sync.Mutex
	files     map[Key][]*file // oldest first; nil until the directory was read
	isFailing bool
}

// buffer has the records of a group that are not on disk yet.
type buffer struct {
	lines   []byte
	first   int64 // the time of the first line
	count   int64 // of the requests that the lines stand for, with those that they report as skipped
	skipped int64 // requests since the last line
}

// New returns a store. It touches no file.
func New(cfg Config) *Store {
	cfg.GroupBytes = cmp.Or(cfg.GroupBytes, 64<<20)
	cfg.NodeBytes = cmp.Or(cfg.NodeBytes, 256<<20)
	return &Store{cfg: cfg, written: make(chan struct{}, 1), buffers: map[Key]*buffer{}}
}

// RecordAccess implements [proxy.AccessRecorder].
func (s *Store) RecordAccess(r proxy.AccessRecord) {
	limit := groupBuffer
	if r.Status < http.StatusBadRequest && r.Reason == "" {
		limit = successBuffer
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.buffered >= nodeBuffer {
		limit = quietBuffer
	}
	b := s.bufferOf(KeyOf(r.Group, r.GroupCreated))
	before := len(b.lines)
	if before >= limit {
		b.skipped++
		return
	}

	s.last = max(s.cfg.Now().UnixNano(), s.last+1)
	b.lines = appendLine(b.lines, s.last, b.skipped, &r)
	b.count += b.skipped + 1
	b.skipped = 0
	s.buffered += len(b.lines) - before

	if before == 0 {
		b.first = s.last
		select {
		case s.written <- struct{}{}:
		default:
		}
	}
}

// bufferOf returns a group's buffer. s.mu is held.
func (s *Store) bufferOf(key Key) *buffer {
	b := s.buffers[key]
	if b == nil {
		b = &buffer{}
		s.buffers[key] = b
	}
	return b
}

// Run writes and removes files until ctx ends. Without requests it wakes only to remove old ones.
func (s *Store) Run(ctx context.Context) {
	tick := time.NewTicker(pruneEvery)
	defer tick.Stop()

	for ctx.Err() == nil {
		select {
		case <-s.written:
			async.Sleep(ctx, flushEvery)
		case <-tick.C:
		case <-ctx.Done():
		}
		s.Flush()
	}
}

// Flush writes the buffers to the files, and removes the files that exceed a limit.
func (s *Store) Flush() {
	s.disk.Lock()
	defer s.disk.Unlock()
	s.readDirectory()

	var failure error
	for key, b := range s.takeBuffers() {
		if err := s.write(key, b); err != nil {
			failure = err
			s.noteLost(key, b.count)
		}
	}
	s.prune()

	if failure != nil && !s.isFailing {
		s.cfg.Log.Warn("cannot write the access log; requests are served, but not recorded", "err", failure)
	}
	s.isFailing = failure != nil
}

// takeBuffers returns the buffers that have lines, and leaves only their counts of skipped requests.
func (s *Store) takeBuffers() map[Key]*buffer {
	s.mu.Lock()
	defer s.mu.Unlock()

	taken := s.buffers
	s.buffers, s.buffered = map[Key]*buffer{}, 0
	for key, b := range taken {
		if b.skipped > 0 && !s.cfg.IsDeleted(key) {
			s.buffers[key] = &buffer{skipped: b.skipped}
		}
		if len(b.lines) == 0 {
			delete(taken, key)
		}
	}
	return taken
}

func (s *Store) noteLost(key Key, requests int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bufferOf(key).skipped += requests
}
