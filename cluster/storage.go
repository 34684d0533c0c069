package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/shirou/gopsutil/v4/disk"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// Storage holds the data that must survive the node's process. The simulation has
// its own implementation, which can lose writes that were not synced.
type Storage interface {
	// Open opens the stores; it fails while another process has them open.
	Open() (Stores, error)
	// ReadIdentity returns the identity file's content, nil when there is none.
	ReadIdentity() ([]byte, error)
	// WriteIdentity replaces the identity file, durably.
	WriteIdentity([]byte) error
	// SetAside puts log, vote and snapshots away, so that the next Open returns
	// empty stores. They must not be open. It can be repeated after a crash in
	// the middle.
	SetAside() error
}

// Stores are the three stores of Raft. Close is called once, after Raft has
// stopped.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Close     func() error
}

// The files of a data directory.
const (
	fileBolt     = "raft.db"
	dirWAL       = "wal"
	fileIdentity = "cluster.json"
	dirSnapshots = "snapshots" // the library's name
	// prefixAside begins the names of the directories with old logs.
	prefixAside = "set-aside-"
)

// How many snapshots are kept, how many logs that were set aside, and how long
// to wait for another process to give up the log.
const (
	keepSnapshots = 2
	keepAside     = 3
	boltTimeout   = time.Second
)

// NewDirStorage returns a node's default storage: one directory, with the log in
// the named store ([LogStoreBolt] or [LogStoreWAL]). An empty name means the
// store that the directory already has, or [LogStoreWAL] for a new one.
func NewDirStorage(dir, logStore string, log *slog.Logger) Storage {
	return dirStorage{dir: dir, logStore: logStore, log: log}
}

// dirStorage keeps everything in one directory.
type dirStorage struct {
	dir      string
	logStore string
	log      *slog.Logger
}

// Open implements [Storage].
func (d dirStorage) Open() (s Stores, err error) {
	if err := durable.MkdirAll(d.dir, 0o700); err != nil {
		return s, d.failed(err)
	}
	bolt, err := d.openBolt()
	if err != nil {
		return s, err
	}
	s = Stores{Log: bolt, Stable: bolt, Close: bolt.Close}
	s.Snapshots, err = raft.NewFileSnapshotStoreWithLogger(d.dir, keepSnapshots, &raftLogger{log: d.log})
	if err == nil {
		// The library makes them readable for all users, and templates may hold secrets.
		err = os.Chmod(filepath.Join(d.dir, dirSnapshots), 0o700)
	}
	if err != nil {
		return s, errors.Join(d.failed(err), s.Close())
	}
	if err := d.openLog(bolt, &s); err != nil {
		return s, errors.Join(err, s.Close())
	}
	return s, nil
}

// openBolt opens the file with Raft's term and vote, which also holds the log of
// the bbolt store. Its lock keeps other processes out of the directory.
func (d dirStorage) openBolt() (*raftboltdb.BoltStore, error) {
	options := *bbolt.DefaultOptions
	// The list of free pages is rebuilt at start instead of being written with
	// every append; with a map it stays cheap in a file that was once large.
	options.NoFreelistSync, options.FreelistType = true, bbolt.FreelistMapType
	options.Timeout = boltTimeout
	path := filepath.Join(d.dir, fileBolt)
	if err := d.whileUnused(func() error { return checkBolt(path) }); err != nil {
		return nil, err
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &options, MsgpackUseNewTimeFormat: true})
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return nil, d.inUse()
	case err != nil:
		return nil, d.failed(err)
	}
	return bolt, nil
}

// inUse returns the error for a directory that another process uses.
func (d dirStorage) inUse() error {
	return fsm.Errorf(fsm.Conflict, "data directory", d.dir, "is in use by another process").
		WithHint("stop the node that runs on it first; a second node needs a different --data-dir")
}

// whileUnused runs do, or fails if another process has the files open. It holds bbolt's
// lock, and reads almost nothing from the file.
func (d dirStorage) whileUnused(do func() error) error {
	path := filepath.Join(d.dir, fileBolt)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return do()
	}
	lock, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: boltTimeout})
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return d.inUse()
	case err != nil:
		return do() // no process has an empty or damaged file open
	}
	return errors.Join(do(), lock.Close())
}

// openLog puts the log into the stores, which hold that of bolt, and checks them. A log
// in bolt is converted if the node is to use the wal store. The way back is refused,
// because the node would lose its log.
func (d dirStorage) openLog(bolt *raftboltdb.BoltStore, s *Stores) error {
	if err := os.RemoveAll(filepath.Join(d.dir, unfinishedLog)); err != nil {
		return d.failed(err)
	}
	last, err := bolt.LastIndex()
	if err != nil {
		return d.failed(err)
	}
	has := ""
	path := filepath.Join(d.dir, dirWAL)
	switch _, err := os.Stat(path); {
	case err == nil:
		has = LogStoreWAL
	case !errors.Is(err, fs.ErrNotExist):
		return d.failed(err)
	case last > 0:
		has = LogStoreBolt
	}
	want := cmp.Or(d.logStore, has, LogStoreWAL)
	if has == LogStoreWAL && want != has {
		return fsm.Errorf(fsm.Conflict, "data directory", d.dir, "contains a Raft log in the wal format").
			WithHint("start without --raft-log-store; the store cannot be changed back")
	}
	if has == LogStoreBolt || want == LogStoreBolt {
		if err := checkStores(s); err != nil {
			return &damagedError{filepath.Join(d.dir, fileBolt), err.Error()}
		}
		if want == LogStoreBolt {
			return nil
		}
		if err := d.convertLog(bolt); err != nil {
			return d.failed(err)
		}
	}
	files, err := wal.NewDir(path)
	if err != nil {
		return d.failed(err)
	}
	log, err := wal.Open(files, wal.SegmentSize)
	var damaged *wal.DamagedError
	switch {
	case errors.As(err, &damaged):
		return &damagedError{path, err.Error()}
	case err != nil:
		return d.failed(err)
	}
	s.Log, s.Close = log, func() error { return errors.Join(log.Close(), bolt.Close()) }
	if err := checkStores(s); err != nil {
		return &damagedError{path, err.Error()}
	}
	if last == 0 {
		return nil
	}
	// The log has been converted, now or before a crash.
	if err := durable.SyncDir(d.dir); err != nil {
		return d.failed(err)
	}
	return bolt.DeleteRange(0, last)
}

// failed returns the error for a directory that cannot be opened.
func (d dirStorage) failed(err error) error { return errUnopened(d.dir, err) }

func errUnopened(dir string, err error) error {
	return fsm.Errorf(fsm.Unavailable, "data directory", dir, "cannot be opened: %v", err).
		WithHint("check that the directory is writable and the disk is not full")
}

// isWritable reports whether there is space for a segment of the log, and Raft's files can be opened for writing. It
// changes none of them.
func (d dirStorage) isWritable() bool {
	usage, err := disk.Usage(d.dir)
	if err == nil && usage.Total > 0 && usage.Free < wal.SegmentSize {
		return false
	}

	segments, _ := filepath.Glob(filepath.Join(d.dir, dirWAL, "*")) // the log may be in the other file
	for _, path := range append(segments, filepath.Join(d.dir, fileBolt)) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0) //archtest:ok a probe of the disk
		if err != nil || errors.Join(f.Sync(), f.Close()) != nil {
			return false
		}
	}
	return true
}

// SetAside implements [Storage]. It moves the files into a new directory beside
// them, and deletes the oldest such directories.
func (d dirStorage) SetAside() error { return d.whileUnused(d.moveAside) }

// moveAside moves log, vote and snapshots into a new directory.
func (d dirStorage) moveAside() error {
	to := filepath.Join(d.dir, prefixAside+time.Now().UTC().Format("20060102T150405.000"))
	if err := durable.MkdirAll(filepath.Join(to, dirWAL), 0o700); err != nil {
		return err
	}
	// The directory of the wal store stays: it says which store the node has.
	files, err := filepath.Glob(filepath.Join(d.dir, dirWAL, "*"))
	if err != nil {
		return err
	}
	files = append(files, filepath.Join(d.dir, dirSnapshots), filepath.Join(d.dir, fileBolt))
	for _, from := range files {
		name, err := filepath.Rel(d.dir, from)
		if err == nil {
			err = durable.Rename(from, filepath.Join(to, name))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	d.log.Warn("moved the old Raft log aside", "directory", to)
	old, err := filepath.Glob(filepath.Join(d.dir, prefixAside+"*"))
	for _, dir := range old[:max(0, len(old)-keepAside)] { // in the order of their times
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return errors.Join(err, durable.SyncDir(d.dir))
}

// ReadIdentity implements [Storage].
func (d dirStorage) ReadIdentity() ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(d.dir, fileIdentity))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// WriteIdentity implements [Storage]. A crash leaves either the old or the new one.
func (d dirStorage) WriteIdentity(b []byte) error {
	if err := durable.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(d.dir, fileIdentity), b)
}

// The formats of a data directory. The layout is the same in both. Releases up to feature level
// 10 check only the format, so a directory changes to the second one when its level passes theirs.
const (
	dirFormatFirst = 1
	dirFormat      = 2
)

// identity is the content of the identity file, which says to which node the data
// belongs.
type identity struct {
	Format  int    `json:"format"`
	Name    string `json:"name"`
	Cluster string `json:"cluster,omitempty"`
	// Level is the highest feature level that the node has applied.
	Level int `json:"level,omitempty"`
	// Abstains says that the node must not vote before it has caught up.
	Abstains bool `json:"abstains,omitempty"`
	// Since is at least the index of the entry with which a leader admitted this node.
	// Acknowledgements up to it belong to a log that the node no longer has.
	Since uint64 `json:"since,omitempty"`
	// Admission is the entry with which a leader admitted this node. Unlike Since, it is always a part of that leader's log.
	Admission entryID `json:"admission,omitzero"`
	// Held is the last entry that this node is known to have acknowledged, when
	// its log ends before it. It is stored so that the next start knows it even
	// when no other node answers.
	Held uint64 `json:"held,omitempty"`
	// SetAside says that the next start begins with an empty log, because a
	// leader has taken the node's vote away, or because Discarded is set.
	SetAside bool `json:"setAside,omitempty"`
	// Discarded is set until a voter that has lost a fork has caught up. So is
	// Abstains, for releases up to 0.7.0, which ignore this field.
	Discarded discardedLog `json:"discarded,omitzero"`
	// Spans describe the entries up to the newest snapshot.
	Spans []termSpan `json:"spans,omitempty"`
	// Fork is a committed entry of this node that a leader lacked. Only releases up to 0.7.0 write it:
	// they appended the leader's entries to a state with lost changes.
	Fork entryID `json:"fork,omitzero"`
	// Closed says that the node has had a cluster key. One that has lost its keys does
	// not open its ports.
	Closed bool `json:"closed,omitempty"`
	// Trusted says that the node has seen a state which strangers could not write.
	Trusted bool `json:"trusted,omitempty"`
	// Left says that the node has left its cluster. Its log must not be used
	// again, or it would disturb the elections of the remaining nodes.
	Left bool `json:"left,omitempty"`
}

// HasRun reports whether a data directory is that of a node that was in a cluster, and
// whether the node has had a cluster key.
func HasRun(dir string) (has, closed bool) {
	id := identityIn(dir)
	return id.Cluster != "", id.Closed
}

// NameOf returns the name of the node that a data directory belongs to, or "" if it has none.
func NameOf(dir string) string { return identityIn(dir).Name }

// LevelOf returns the feature level that a data directory has recorded, or 0 if it has none.
func LevelOf(dir string) int { return identityIn(dir).Level }

// identityIn returns the identity of a data directory, unchecked. It is empty if the file cannot be read.
func identityIn(dir string) identity {
	var id identity
	b, err := os.ReadFile(filepath.Join(dir, fileIdentity))
	if err != nil || json.Unmarshal(b, &id) != nil {
		return identity{}
	}
	return id
}

// loadIdentity reads and checks the identity of a data directory.
func loadIdentity(s Storage, dir, name string) (identity, error) {
	id := identity{Format: dirFormatFirst, Name: name}
	b, err := s.ReadIdentity()
	if err != nil {
		return id, fsm.Errorf(fsm.Unavailable, "data directory", dir, "has an unreadable identity file: %v", err)
	}
	if b == nil {
		return id, nil
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return id, fsm.Errorf(fsm.Invalid, "data directory", dir, "has a corrupt identity file: %v", err).
			WithHint("restore the file %s; or, if the other nodes have a leader, %s", fileIdentity, moveRaftAside)
	}
	switch {
	case id.Level > fsm.NewestLevel:
		return id, fsm.Errorf(fsm.Conflict, "data directory", dir, "has feature level %d, but this version supports only up to %d", id.Level, fsm.NewestLevel).
			WithHint("start a newer paceline on this node; a cluster cannot be downgraded once its feature level has risen")
	case id.Format > dirFormat:
		return id, fsm.Errorf(fsm.Conflict, "data directory", dir, "has format %d; this release supports up to %d", id.Format, dirFormat).
			WithHint("upgrade paceline on this node")
	case id.Name != name:
		return id, fsm.Errorf(fsm.Conflict, "data directory", dir, "belongs to node %s, not to %s", id.Name, name).
			WithHint("start with --name %s, or with another --data-dir", id.Name)
	case id.Left:
		return id, fsm.Errorf(fsm.Conflict, "data directory", dir, "belongs to a node that left its cluster").
			WithHint("to join again, %s", moveDataAside)
	}
	return id, nil
}

// setLevel records a feature level, and the format that goes with it.
func (id *identity) setLevel(level int) {
	id.Level = level
	if level > fsm.LevelCanaries {
		id.Format = dirFormat
	}
}

// save writes the identity file.
func (id identity) save(s Storage) error {
	b, err := json.Marshal(id)
	if err != nil {
		return fmt.Errorf("encoding the identity: %w", err)
	}
	return s.WriteIdentity(b)
}
