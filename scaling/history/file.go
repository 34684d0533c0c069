package history

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

var (
	errDamaged = errors.New("the file is corrupt")
	errClosed  = errors.New("the node is shutting down")

	summariesBucket = []byte("summaries")
)

// file is the database. It opens at its first use, and anew after damage.
type file struct {
	path string

	mu     sync.Mutex
	db     *bbolt.DB
	handle *os.File
	closed bool
}

// access is [bbolt.DB.View] or [bbolt.DB.Update].
type access func(*bbolt.DB, func(*bbolt.Tx) error) error

// transact runs a transaction. It sets a damaged file aside, and returns errDamaged.
func (f *file) transact(how access, do func(txn) error) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// bbolt panics at a bad page, and faults at one beyond the end of the file.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v", errDamaged, cause)
		}
		if errors.Is(err, errDamaged) {
			if f.db != nil {
				go func(db *bbolt.DB) { _ = db.Close() }(f.db) // never returns if the panic has left a lock held
			} else {
				_ = f.handle.Close()
			}
			f.db, err = nil, errors.Join(err, os.Rename(f.path, f.path+".damaged"))
		}
	}()
	if err := f.open(); err != nil {
		return err
	}
	return how(f.db, func(tx *bbolt.Tx) error { return do(txn{tx}) })
}

func (f *file) open() (err error) {
	if f.closed {
		return errClosed
	}
	if f.db != nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	f.db, err = bbolt.Open(f.path, 0o600, &bbolt.Options{
		Timeout: time.Second, FreelistType: bbolt.FreelistMapType,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			f.handle, err = os.OpenFile(name, flag, mode)
			return f.handle, err
		},
	})
	if _, ofSystem := errors.AsType[syscall.Errno](err); err != nil && !ofSystem && !errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("%w: %v", errDamaged, err)
	}
	return err
}

func (f *file) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed = true; f.db == nil {
		return nil
	}
	return f.db.Close()
}

// txn is a transaction. Like bbolt, it panics at damage.
type txn struct{ tx *bbolt.Tx }

// row is a key and its value. The file has the checksum in front of the value.
type row struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

func (r row) checksum() uint64 { return xxh3.HashSeed(r.Value, xxh3.Hash(r.Key)) }

// size includes the checksum and bbolt's header of an element.
func (r row) size() uint64 { return uint64(len(r.Key) + len(r.Value) + 24) }

func (r row) putInto(b *bbolt.Bucket) error {
	return b.Put(r.Key, append(binary.BigEndian.AppendUint64(nil, r.checksum()), r.Value...))
}

func verified(key, stored []byte) row {
	r := row{key, stored[8:]}
	if r.checksum() != binary.BigEndian.Uint64(stored) {
		panic("row checksum mismatch")
	}
	return r
}

// get returns a value, or nil. It is valid until the transaction ends.
func (t txn) get(bucket, key []byte) []byte {
	if b := t.tx.Bucket(bucket); b != nil {
		if stored := b.Get(key); stored != nil {
			return verified(key, stored).Value
		}
	}
	return nil
}

// rows yields the rows whose key has a prefix, in order.
func (t txn) rows(bucket []byte, prefix string) iter.Seq[row] {
	return func(yield func(row) bool) {
		b, first := t.tx.Bucket(bucket), []byte(prefix)
		if b == nil {
			return
		}
		c := b.Cursor()
		for key, stored := c.Seek(first); key != nil; key, stored = c.Next() {
			if r := verified(key, stored); !bytes.HasPrefix(key, first) || !yield(r) {
				return
			}
		}
	}
}

// summary describes the rows of a period.
type summary struct {
	period
	// Digest is the XOR of their checksums.
	Digest uint64 `json:"digest"`
	bytes  uint64
}

func (s *summary) decode(value []byte) {
	if value != nil {
		s.Digest, s.bytes = binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])
	}
}

// summaries returns those of a tier, oldest first.
func (t txn) summaries(of tier) (list []summary) {
	for r := range t.rows(summariesBucket, string([]byte{byte(of)})) {
		s := summary{period: period{of, int64(binary.BigEndian.Uint64(r.Key[1:]))}}
		s.decode(r.Value)
		list = append(list, s)
	}
	return list
}

// put stores a row, and updates the summary of its period.
func (t txn) put(a address, value []byte) error {
	name, next := a.name(), row{[]byte(a.key), value}
	rows, err := t.tx.CreateBucketIfNotExists(name)
	if err != nil {
		return err
	}
	summaries, err := t.tx.CreateBucketIfNotExists(summariesBucket)
	if err != nil {
		return err
	}
	var s summary
	s.decode(t.get(summariesBucket, name))
	if old := (row{next.Key, t.get(name, next.Key)}); old.Value != nil {
		s.Digest, s.bytes = s.Digest^old.checksum(), s.bytes-old.size()
	}
	encoded := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.Digest^next.checksum()), s.bytes+next.size())
	return errors.Join(next.putInto(rows), row{name, encoded}.putInto(summaries))
}

// trim drops the oldest periods of a tier until the rest is within its age and a number of bytes. It returns the bytes left.
func (t txn) trim(of tier, now time.Time, limit uint64) (left uint64, err error) {
	list := t.summaries(of)
	for _, s := range list {
		left += s.bytes
	}
	for _, s := range list {
		if left <= limit && s.isKept(now) {
			break
		}
		if err := errors.Join(t.tx.DeleteBucket(s.name()), t.tx.Bucket(summariesBucket).Delete(s.name())); err != nil {
			return 0, fmt.Errorf("%w: %v", errDamaged, err)
		}
		left -= s.bytes
	}
	return left, nil
}
