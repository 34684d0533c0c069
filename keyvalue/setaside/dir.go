package setaside

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Dir holds the copies of a node.
type Dir struct {
	path string
	// writing is held while files change. Readers use copies, so that they do not wait for the disk.
	writing sync.Mutex
	copies  atomic.Pointer[[]Copy]
}

// Open reads a directory, which need not exist. One that cannot be read is read again by [Dir.Refresh].
func Open(path string) *Dir {
	d := &Dir{path: path}
	d.copies.Store(new([]Copy))
	_ = d.Refresh()
	return d
}

// Path returns where the files are.
func (d *Dir) Path() string { return d.path }

// List returns the copies, sorted by name. The caller must not change them.
func (d *Dir) List() []Copy { return *d.copies.Load() }

// HasFiles reports whether the directory has a copy, or a file that an operator has put there.
func (d *Dir) HasFiles() bool {
	files, _ := os.ReadDir(d.path) // a disk that cannot be read is reported elsewhere
	return slices.ContainsFunc(files, func(file fs.DirEntry) bool { return !isCompanion(file.Name()) })
}

// isCompanion reports whether a file only describes a copy.
func isCompanion(name string) bool {
	return strings.HasSuffix(name, valuesSuffix+reportSuffix) || strings.HasSuffix(name, valuesSuffix+deletionsSuffix)
}

// Refresh notices the copies that an operator has added or deleted.
func (d *Dir) Refresh() error {
	d.writing.Lock()
	defer d.writing.Unlock()

	files, err := os.ReadDir(d.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	var list []Copy
	for _, file := range files {
		c, isCopy := d.find(file.Name())
		if !isCopy {
			c, isCopy = d.load(file)
		}
		if isCopy {
			list = append(list, c)
		}
	}
	d.copies.Store(&list)
	return nil
}

func (d *Dir) find(name string) (c Copy, isFound bool) {
	list := d.List()
	at, isFound := slices.BinarySearchFunc(list, name, compareName)
	if !isFound {
		return c, false
	}
	return list[at], true
}

func compareName(c Copy, name string) int { return strings.Compare(c.Name, name) }

// load reads a copy's report. One that cannot be read may have reported a loss, so the copy counts as in doubt.
func (d *Dir) load(file fs.DirEntry) (c Copy, isCopy bool) {
	c, isCopy = parseName(file.Name())
	if !isCopy {
		return c, false
	}
	info, err := file.Info()
	if err != nil || !info.Mode().IsRegular() {
		return c, false
	}
	c.Bytes = info.Size()

	text, err := os.ReadFile(filepath.Join(d.path, c.Name+reportSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return c, true
	}
	if err != nil || json.Unmarshal(text, &c.Report) != nil {
		c.Report = Report{Verdict: client.SetAsideInDoubt}
	}
	return c, true
}

// publish adds a copy to the list, or replaces the one with its name. The caller has the lock.
func (d *Dir) publish(c Copy) {
	list := slices.Clone(d.List())
	at, isListed := slices.BinarySearchFunc(list, c.Name, compareName)
	if isListed {
		list[at] = c
	} else {
		list = slices.Insert(list, at, c)
	}
	d.copies.Store(&list)
}

// Save writes a replica durably. Its values come last, as lines for `paceline kv import`: without them there is no copy.
func (d *Dir) Save(origin aside.Origin, entries iter.Seq[*replica.Entry]) error {
	d.writing.Lock()
	defer d.writing.Unlock()

	if err := durable.MkdirAll(d.path, 0o700); err != nil {
		return err
	}

	c, _ := parseName(d.newName(origin))
	c.Report.Origin = &origin
	for e := range entries {
		if e.Deleted {
			c.Report.Deletions++
		} else {
			c.Report.Values++
		}
	}

	if err := checkCount(c.Report.Values+c.Report.Deletions, origin.Entries); err != nil {
		return err
	}

	size, err := d.writeFiles(c, entries)
	if err != nil {
		return errors.Join(err, d.removeFiles(c)) // each attempt has another name
	}

	c.Bytes = size
	d.publish(c)
	return nil
}

// writeFiles returns the size of the values' file.
func (d *Dir) writeFiles(c Copy, entries iter.Seq[*replica.Entry]) (size int64, err error) {
	if c.Report.Deletions > 0 {
		if _, err := d.write(c.Name+deletionsSuffix, lines(entries, c.Report.Origin.Entries, true)); err != nil {
			return 0, err
		}
	}
	if err := d.writeReport(c); err != nil {
		return 0, err
	}
	return d.write(c.Name, lines(entries, c.Report.Origin.Entries, false))
}

// newName returns the name of a file that does not exist yet. Shards of two layouts can have the same number.
func (d *Dir) newName(origin aside.Origin) string {
	stem := url.PathEscape(origin.Keyspace)
	if origin.IsObsolete {
		stem += obsoleteSuffix
	}
	stem = fmt.Sprintf("%s.%d.%s", stem, origin.Shard, time.Now().UTC().Format(timeLayout))

	name := stem + valuesSuffix
	for n := 2; ; n++ {
		if _, err := os.Lstat(filepath.Join(d.path, name)); err != nil {
			return name
		}
		name = fmt.Sprintf("%s-%d%s", stem, n, valuesSuffix)
	}
}

func checkCount(found, expected int) error {
	if found < expected {
		return fmt.Errorf("only %d of the replica's %d entries could be read", found, expected)
	}
	return nil
}

// lines returns a function that writes either the deletions or the values. It fails if it finds fewer entries than expected.
func lines(entries iter.Seq[*replica.Entry], expected int, areDeleted bool) func(*json.Encoder) error {
	return func(out *json.Encoder) error {
		found := 0
		for e := range entries {
			found++
			if e.Deleted != areDeleted {
				continue
			}
			if err := out.Encode(keydiff.Export(e)); err != nil {
				return err
			}
		}
		return checkCount(found, expected)
	}
}

func (d *Dir) writeReport(c Copy) error {
	_, err := d.write(c.Name+reportSuffix, func(out *json.Encoder) error { return out.Encode(c.Report) })
	return err
}

// write replaces a file durably, and returns its size.
func (d *Dir) write(name string, encode func(*json.Encoder) error) (size int64, err error) {
	path := filepath.Join(d.path, name)
	file, err := durable.Create(path, 0o600)
	if err != nil {
		return 0, err
	}
	defer file.Discard()

	out := bufio.NewWriter(file)
	if err := encode(json.NewEncoder(out)); err != nil {
		return 0, err
	}
	if err := out.Flush(); err != nil {
		return 0, err
	}
	if err := file.Commit(path); err != nil {
		return 0, err
	}

	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// record stores the verdict of a copy, unless the copy was deleted meanwhile.
func (d *Dir) record(name, verdict string, differing int) error {
	d.writing.Lock()
	defer d.writing.Unlock()

	c, exists := d.find(name)
	if !exists {
		return nil
	}

	c.Report.Verdict, c.Report.Differing = verdict, differing
	return d.update(c)
}

func (d *Dir) update(c Copy) error {
	err := d.writeReport(c)
	if err == nil {
		d.publish(c)
	}
	return err
}

// Acknowledge marks the copies of a keyspace, except those that may yet turn out to show a loss.
func (d *Dir) Acknowledge(keyspace string) error {
	d.writing.Lock()
	defer d.writing.Unlock()

	for _, c := range d.List() {
		if c.Keyspace != keyspace || c.Report.IsAcknowledged || c.IsPending() {
			continue
		}

		c.Report.IsAcknowledged = true
		if err := d.update(c); err != nil {
			return err
		}
	}
	return nil
}

// Delete deletes the copies of a keyspace, except those that are a problem, or may become one. It also deletes what is left of others.
func (d *Dir) Delete(keyspace string) (err error) {
	d.writing.Lock()
	defer d.writing.Unlock()

	var left []Copy
	for _, c := range d.List() {
		if c.Keyspace != keyspace || c.IsProblem() || c.IsPending() {
			left = append(left, c)
		} else if failure := d.removeFiles(c); failure != nil {
			left, err = append(left, c), failure
		}
	}

	d.copies.Store(&left)

	files, failure := os.ReadDir(d.path)
	if errors.Is(failure, fs.ErrNotExist) {
		return err
	}
	for _, file := range files {
		if d.isLeftover(file.Name(), keyspace) {
			err = errors.Join(err, os.Remove(filepath.Join(d.path, file.Name())))
		}
	}
	return errors.Join(err, failure, durable.SyncDir(d.path))
}

// partPattern matches a file that describes a copy, or that a crash has left unfinished. Its group is the copy's name.
var partPattern = regexp.MustCompile(`^(.+\.jsonl)(?:\.deletions|\.report)?(?:\.part-\w+)?$`)

// isLeftover reports whether a file belongs to a keyspace's copy that has no file of values. It may still have keys.
func (d *Dir) isLeftover(name, keyspace string) bool {
	parts := partPattern.FindStringSubmatch(name)
	if parts == nil || parts[1] == name {
		return false
	}

	c, isCopy := parseName(parts[1])
	_, isListed := d.find(c.Name)
	return isCopy && c.Keyspace == keyspace && !isListed
}

// removeFiles deletes the values first. A crash must not leave them without their report.
func (d *Dir) removeFiles(c Copy) error {
	for _, suffix := range []string{"", deletionsSuffix, reportSuffix} {
		err := os.Remove(filepath.Join(d.path, c.Name+suffix))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// chunkBytes is how much of a file one call between nodes carries.
const chunkBytes = 1 << 20

// chunkRequest asks for a part of a copy's values or deletions.
type chunkRequest struct {
	Name        string `json:"name"`
	IsDeletions bool   `json:"deletions,omitempty"`
	Offset      int64  `json:"offset"`
}

// readChunk returns fewer than [chunkBytes] only at the end of the file. It reads no file but a listed copy's.
func (d *Dir) readChunk(req chunkRequest) ([]byte, error) {
	c, exists := d.find(req.Name)
	if !exists {
		return nil, fsm.Errorf(fsm.Conflict, "copy", req.Name, "was deleted meanwhile")
	}

	path := filepath.Join(d.path, c.Name)
	if req.IsDeletions {
		path += deletionsSuffix
	}
	file, err := os.Open(path)
	if req.IsDeletions && errors.Is(err, fs.ErrNotExist) { // the values are of use without them
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	return io.ReadAll(io.NewSectionReader(file, req.Offset, chunkBytes))
}
