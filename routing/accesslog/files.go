package accesslog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// A file takes no more records once it has fileBytes, or its first is fileAge old.
	fileBytes = 1 << 20
	fileAge   = 24 * time.Hour
	// maxAge is the age of its first record at which a file is removed.
	maxAge = 7 * 24 * time.Hour
	// minFree is the space that the logs leave to Raft and volumes.
	minFree = 512 << 20
)

var errLowDisk = errors.New("the disk has less than 512 MiB free")

// file is a part of a group's log.
type file struct {
	first int64 // the time of its first record
	size  int64
	// isOwn is set while this process may append to it.
	isOwn bool
}

func (s *Store) dirOf(key Key) string {
	return filepath.Join(s.cfg.Dir, key.Group+"@"+strconv.FormatInt(key.Created, 10))
}

func (s *Store) pathOf(key Key, f *file) string {
	return filepath.Join(s.dirOf(key), fmt.Sprintf("%019d.log", f.first))
}

// readDirectory finds the files of earlier processes, unless it has done so. s.disk is held.
func (s *Store) readDirectory() {
	if s.files != nil {
		return
	}

	s.files = map[Key][]*file{}
	dirs, _ := os.ReadDir(s.cfg.Dir) // there is none before the first request
	for _, dir := range dirs {
		group, created, _ := strings.Cut(dir.Name(), "@")
		millis, err := strconv.ParseInt(created, 10, 64)
		if err != nil {
			continue
		}

		key := Key{group, millis}
		entries, _ := os.ReadDir(s.dirOf(key)) // sorted by name, and so by time
		for _, entry := range entries {
			first, nameErr := strconv.ParseInt(strings.TrimSuffix(entry.Name(), ".log"), 10, 64)
			if info, err := entry.Info(); err == nil && nameErr == nil {
				s.files[key] = append(s.files[key], &file{first: first, size: info.Size()})
			}
		}
	}
}

// write appends a buffer to the newest file of a group, or to a new one. s.disk is held.
func (s *Store) write(key Key, b *buffer) error {
	if free, err := s.cfg.FreeBytes(); err == nil && free < minFree {
		return errLowDisk
	}

	files := s.files[key]
	f, isNew := &file{first: b.first}, true
	if len(files) > 0 {
		last := files[len(files)-1]
		if last.isOwn && last.size < fileBytes && b.first-last.first < int64(fileAge) {
			f, isNew = last, false
		}
	}

	f.isOwn = false // until the write has succeeded
	if isNew {
		if err := os.MkdirAll(s.dirOf(key), 0o700); err != nil {
			return err
		}
	}
	out, err := os.OpenFile(s.pathOf(key, f), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if isNew {
		s.files[key] = append(files, f)
	}

	n, err := out.Write(b.lines)
	err = errors.Join(err, out.Close())
	f.size += int64(n)
	f.isOwn = err == nil
	return err
}

// prune removes the files of deleted groups, and those beyond the limits of age and size. s.disk is held.
func (s *Store) prune() {
	oldest := s.cfg.Now().Add(-maxAge).UnixNano()
	sizes, total := map[Key]int64{}, int64(0)
	for key, files := range s.files {
		size := int64(0)
		for _, f := range files {
			size += f.size
		}

		isDeleted := s.cfg.IsDeleted(key)
		for len(s.files[key]) > 0 && (isDeleted || size > s.cfg.GroupBytes || s.files[key][0].first < oldest) {
			size -= s.removeOldest(key)
		}
		sizes[key] = size
		total += size
	}

	for total > s.cfg.NodeBytes {
		var largest Key
		for key, size := range sizes {
			if size > sizes[largest] {
				largest = key
			}
		}

		freed := s.removeOldest(largest)
		sizes[largest] -= freed
		total -= freed
	}
}

// removeOldest removes the oldest file of a group, and returns its size. s.disk is held.
func (s *Store) removeOldest(key Key) int64 {
	f := s.files[key][0]
	if err := os.Remove(s.pathOf(key, f)); err != nil && !errors.Is(err, os.ErrNotExist) {
		s.cfg.Log.Warn("cannot remove an old access log", "err", err)
	}

	s.files[key] = s.files[key][1:]
	if len(s.files[key]) == 0 {
		delete(s.files, key)
		_ = os.Remove(s.dirOf(key)) // it stays if somebody has put a file there
	}
	return f.size
}
