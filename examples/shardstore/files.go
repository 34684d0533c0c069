package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// files is a directory that all instances share, with a file for each shard. A file says in
// which epoch it was claimed, and only the owner of that epoch may write it: one that was cut
// off, and does not know yet that it has lost the shard, is refused.
type files string

// errNewer refuses an owner whose epoch is over.
var errNewer = errors.New("the shard has a newer owner")

// lockWithin is how long to wait for a file's lock. A frozen owner may hold it.
const lockWithin = time.Second

type content struct {
	Epoch  uint64            `json:"epoch"`
	Values map[string][]byte `json:"values"`
	// Sealed is set while the values move to the files of another layout.
	Sealed bool `json:"sealed,omitempty"`
}

// lease is the right to use a shard's file in an epoch.
type lease struct {
	file  string
	epoch uint64
}

// holds is also false once a reshard has deleted the file, which then reads as empty.
func (l lease) holds(c *content) bool { return c.Epoch == l.epoch && !c.Sealed }

// take makes a file that of a lease, unless a newer one has it.
func (f files) take(l lease) error {
	return f.edit(l.file, func(c *content) (bool, error) {
		if c.Epoch > l.epoch {
			return false, errNewer
		}
		c.Epoch = l.epoch
		c.Sealed = false // the catalog still names the file, so that move has crashed
		return true, nil
	})
}

func (f files) put(l lease, key string, value []byte) error {
	return f.edit(l.file, func(c *content) (bool, error) {
		if !l.holds(c) {
			return false, errNewer
		}
		c.Values[key] = value
		return true, nil
	})
}

// get returns a value, nil for none.
func (f files) get(l lease, key string) (value []byte, err error) {
	err = f.edit(l.file, func(c *content) (bool, error) {
		if !l.holds(c) {
			return false, errNewer
		}
		value = c.Values[key]
		return false, nil
	})
	return value, err
}

// edit reads a shard's file, and replaces it as a whole if change says so. Nobody else can
// do so meanwhile.
func (f files) edit(file string, change func(*content) (write bool, err error)) error {
	lock, err := f.lock(file, syscall.LOCK_EX)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // which unlocks it

	c := content{Values: map[string][]byte{}}
	if err := f.read(file, &c); err != nil {
		return err
	}
	write, err := change(&c)
	if err != nil || !write {
		return err
	}
	return f.write(file, c)
}

func (f files) path(file string) string { return filepath.Join(string(f), file) }

// lock locks a file until the result is closed.
func (f files) lock(file string, how int) (*os.File, error) {
	lock, err := os.OpenFile(f.path(file+".lock"), os.O_CREATE|os.O_RDWR, 0o666)
	if err != nil {
		return nil, err
	}

	for deadline := time.Now().Add(lockWithin); ; time.Sleep(time.Millisecond) {
		err := syscall.Flock(int(lock.Fd()), how|syscall.LOCK_NB)
		if err == nil {
			return lock, nil
		}
		if time.Now().After(deadline) {
			return nil, errors.Join(fmt.Errorf("%s is locked: %w", file, err), lock.Close())
		}
	}
}

// read leaves v as it is if there is no such file.
func (f files) read(file string, v any) error {
	raw, err := os.ReadFile(f.path(file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, v)
}

func (f files) write(file string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return replace(f.path(file), raw)
}

// replace writes a file so that a crash leaves the old content or the new one.
func replace(path string, raw []byte) error {
	next, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o666)
	if err != nil {
		return err
	}
	_, err = next.Write(raw)
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
