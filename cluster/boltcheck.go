package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"slices"
)

// The parts of a bbolt file that are checked before bbolt opens it. Each of the
// first two pages describes the file; the one with the higher transaction counts.
//
//	page    = id u64 | flags u16 | count u16 | overflow u32 | elements | data
//	meta    = magic u32 | version u32 | page size u32 | flags u32 | root u64 |
//	          sequence u64 | free list u64 | pages u64 | transaction u64 | FNV of all before
//	branch  = where its key is u32 | key size u32 | page u64
//	leaf    = flags u32 | where its key is u32 | key size u32 | value size u32
//	bucket  = root u64, 0 for a page that follows | sequence u64
const (
	boltMagic      = 0xED0CDAED
	boltHeader     = 16
	boltElement    = 16
	boltMetaSize   = 80
	boltBranch     = 0x01
	boltLeaf       = 0x02
	boltFreeList   = 0x10
	boltNoFreeList = ^uint64(0)
)

// The buckets of the Raft store, and the keys of the one that is not the log.
var (
	boltBuckets = []string{"conf", "logs"}
	boltConf    = []string{"CurrentTerm", "LastVoteCand", "LastVoteTerm"}
)

// boltMeta is a description of the whole file, from one of its first two pages.
type boltMeta struct {
	pageSize                  int64
	root, free, pages, change uint64
}

// parseBoltMeta reads one of the first two pages. It reports false when the
// checksum does not match.
func parseBoltMeta(b []byte) (m boltMeta, ok bool) {
	h := fnv.New64a()
	_, _ = h.Write(b[boltHeader : boltMetaSize-8]) // never fails
	u32, u64 := binary.NativeEndian.Uint32, binary.NativeEndian.Uint64
	m = boltMeta{pageSize: int64(u32(b[24:])), root: u64(b[32:]), free: u64(b[48:]), pages: u64(b[56:]), change: u64(b[64:])}
	return m, u32(b[16:]) == boltMagic && u64(b[72:]) == h.Sum64() && m.pageSize > boltMetaSize
}

// boltFile is a file whose pages are being checked.
type boltFile struct {
	io.ReaderAt
	boltMeta
	used []bool // pages that were found so far
}

// checkBolt returns a [*damagedError] for a damaged Raft store: bbolt would panic
// on it, in a goroutine of its own, or would not find stored data. It does not
// check the stored values.
func checkBolt(path string) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer closeQuietly(file)
	info, err := file.Stat()
	if err != nil || info.Size() == 0 { // an empty file is a new one
		return err
	}
	f := &boltFile{ReaderAt: file}
	if err := f.check(info.Size()); err != nil {
		return &damagedError{path, err.Error()}
	}
	return nil
}

// check checks the structure of a file of the given size.
func (f *boltFile) check(size int64) error {
	need := int64(0)
	b := make([]byte, boltMetaSize)
	for page, at := range []int64{0, int64(os.Getpagesize())} {
		if _, err := f.ReadAt(b, at); err != nil {
			return fmt.Errorf("truncated in page %d", page)
		}
		m, ok := parseBoltMeta(b)
		if !ok {
			return fmt.Errorf("checksum mismatch in page %d", page)
		}
		// The newer description may be of a change that was not finished.
		if end := int64(m.pages) * m.pageSize; page == 0 || end < need {
			need = end
		}
		if page == 0 || m.change > f.change {
			f.boltMeta = m
		}
	}
	if size < need {
		return fmt.Errorf("truncated: %d bytes, expected at least %d", size, need)
	}
	f.used = make([]bool, min(f.pages, uint64(size/f.pageSize)+1))
	if err := f.tree(f.root, nil, nil, f.bucket); err != nil {
		return err
	}
	return f.freeList()
}

// page reads a page with its overflow pages, and marks them as used.
func (f *boltFile) page(id uint64) ([]byte, error) {
	head := make([]byte, boltHeader)
	if id < 2 || id >= uint64(len(f.used)) {
		return nil, fmt.Errorf("page %d does not exist", id)
	}
	if _, err := f.ReadAt(head, int64(id)*f.pageSize); err != nil {
		return nil, fmt.Errorf("page %d cannot be read: %w", id, err)
	}
	more := uint64(binary.NativeEndian.Uint32(head[12:]))
	if binary.NativeEndian.Uint64(head) != id || id+more >= uint64(len(f.used)) {
		return nil, fmt.Errorf("page %d has the header of another page", id)
	}
	for i := id; i <= id+more; i++ {
		if f.used[i] {
			return nil, fmt.Errorf("page %d is referenced twice", i)
		}
		f.used[i] = true
	}
	b := make([]byte, int64(1+more)*f.pageSize)
	if _, err := f.ReadAt(b, int64(id)*f.pageSize); err != nil {
		return nil, fmt.Errorf("page %d cannot be read: %w", id, err)
	}
	return b, nil
}

// boltItem is one element of a page: a value, or another page.
type boltItem struct {
	flags      uint32
	page       uint64
	key, value []byte
}

// boltItems returns the elements of a branch or leaf page. bbolt writes keys and
// values without gaps, in the order of the keys.
func boltItems(b []byte) (list []boltItem, kind uint16, err error) {
	u32 := binary.NativeEndian.Uint32
	kind = binary.NativeEndian.Uint16(b[8:])
	count := int(binary.NativeEndian.Uint16(b[10:]))
	next := boltHeader + count*boltElement
	if (kind != boltBranch && kind != boltLeaf) || next > len(b) || (kind == boltBranch && count == 0) {
		return nil, 0, fmt.Errorf("invalid page type %#x with %d elements", kind, count)
	}
	for i := range count {
		at := boltHeader + i*boltElement
		e, item := b[at:], boltItem{}
		place, key, value := u32(e), u32(e[4:]), uint32(0)
		if kind == boltLeaf {
			item.flags, place, key, value = u32(e), u32(e[4:]), u32(e[8:]), u32(e[12:])
		} else {
			item.page = binary.NativeEndian.Uint64(e[8:])
		}
		mid, end := next+int(key), next+int(key)+int(value)
		if at+int(place) != next || key == 0 || end > len(b) {
			return nil, 0, fmt.Errorf("element %d has an invalid offset", i)
		}
		item.key, item.value = b[next:mid], b[mid:end]
		if i > 0 && bytes.Compare(list[i-1].key, item.key) >= 0 {
			return nil, 0, fmt.Errorf("element %d is out of order", i)
		}
		list, next = append(list, item), end
	}
	return list, kind, nil
}

// tree checks a page and all pages below it. The keys must be at least from and
// less than to, where nil is no limit. It calls leaf with each value.
func (f *boltFile) tree(id uint64, from, to []byte, leaf func(boltItem) error) error {
	b, err := f.page(id)
	if err != nil {
		return err
	}
	list, kind, err := boltItems(b)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	if n := len(list); n > 0 && (bytes.Compare(list[0].key, from) < 0 || (to != nil && bytes.Compare(list[n-1].key, to) >= 0)) {
		return fmt.Errorf("page %d has keys outside its range", id)
	}
	for i, item := range list {
		if kind == boltLeaf {
			err = leaf(item)
		} else {
			end := to
			if i+1 < len(list) {
				end = list[i+1].key
			}
			err = f.tree(item.page, item.key, end, leaf)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket checks one of the buckets of the Raft store. A small bucket is stored
// inside its parent's page.
func (f *boltFile) bucket(item boltItem) error {
	name := string(item.key)
	if item.flags != 1 || !slices.Contains(boltBuckets, name) || len(item.value) < boltHeader {
		return fmt.Errorf("unexpected bucket %q", name)
	}
	entry := func(item boltItem) error {
		known := len(item.key) == 8
		if name == boltBuckets[0] {
			known = slices.Contains(boltConf, string(item.key))
		}
		if item.flags != 0 || !known {
			return fmt.Errorf("bucket %q has an unexpected key %q", name, item.key)
		}
		return nil
	}
	if root := binary.NativeEndian.Uint64(item.value); root != 0 {
		return f.tree(root, nil, nil, entry)
	}
	if len(item.value) < 2*boltHeader {
		return fmt.Errorf("bucket %q is truncated", name)
	}
	list, kind, err := boltItems(item.value[boltHeader:])
	if err != nil || kind != boltLeaf {
		return fmt.Errorf("bucket %q is not a valid page: %w", name, err)
	}
	for _, item := range list {
		if err := entry(item); err != nil {
			return err
		}
	}
	return nil
}

// freeList checks that no page in use is listed as free. Paceline's own files
// have no such list, because bbolt finds the free pages when it opens them.
func (f *boltFile) freeList() error {
	if f.free == boltNoFreeList {
		return nil
	}
	b, err := f.page(f.free)
	if err != nil {
		return err
	}
	count, at := uint64(binary.NativeEndian.Uint16(b[10:])), boltHeader
	if count == 0xFFFF { // the first element is the true number
		count, at = binary.NativeEndian.Uint64(b[at:]), at+8
	}
	if binary.NativeEndian.Uint16(b[8:]) != boltFreeList || count > uint64(len(b)-at)/8 {
		return fmt.Errorf("page %d is not a freelist page", f.free)
	}
	for ; count > 0; count, at = count-1, at+8 {
		id := binary.NativeEndian.Uint64(b[at:])
		if id < 2 || id >= f.pages || (id < uint64(len(f.used)) && f.used[id]) {
			return fmt.Errorf("page %d is both in use and free", id)
		}
		if id < uint64(len(f.used)) {
			f.used[id] = true
		}
	}
	return nil
}
