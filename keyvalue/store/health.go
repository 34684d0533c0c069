package store

import "time"

// Failure returns the error that closed the store or keeps it from opening. It is nil once the store is open,
// and during its first attempt to open.
func (s *Store) Failure() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// IsOpen reports whether the store has read its log, and takes part in its shards.
func (s *Store) IsOpen() bool { return s.engine.Load() != nil }

// AppendTime returns how long the current append to the store's log has been running; 0 if none is.
// It does not wait for the disk.
func (s *Store) AppendTime() time.Duration {
	e := s.engine.Load()
	if e == nil {
		return 0
	}
	return e.writer.silent(time.Now())
}
