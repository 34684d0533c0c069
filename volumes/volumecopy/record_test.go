//go:build linux

package volumecopy_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// These functions write the stored format without any code of the package.

func rec(kind byte, index, offset, length uint64) string {
	return string(binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint([]byte{kind}, index), offset), length))
}

func payload(kind byte, offset uint64, text string) string {
	return rec(kind, 0, offset, uint64(len(text))) + text
}

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func named(depth int, name string, mode int, more string) string {
	return payload('N', 0, fmt.Sprintf(`{"d":%d,"n":%q,"m":%d,"uid":7,"gid":8,"t":1000,"tn":5%s}`, depth, encoded(name), mode, more))
}

// The positions in storedStream.
const (
	atMagic = iota
	atHeader
	atTree
	atFile
	atData
	atDroppedFile
	atFileAgain
	atHole
	atRoot
	atDirectory
	atFirstName
	atSecondName
	atSymlink
	atFIFO
	atEnd
)

func storedStream() []string {
	return []string{
		atMagic:       "PLFILES\x01",
		atHeader:      payload('H', 0, `{"trees":[{"name":"data","instanceOwner":{"uid":7,"gid":8}}]}`),
		atTree:        rec('T', 0, 0, 0),
		atFile:        rec('F', 0, 0, 4100),
		atData:        payload('D', 4096, "text"),
		atDroppedFile: rec('F', 1, 0, 3) + payload('D', 0, "old"),
		atFileAgain:   rec('F', 0, 0, 4099),
		atHole:        rec('O', 0, 0, 4096),
		atRoot:        named(0, "", 0o40750, ""),
		atDirectory:   named(1, "dir", 0o40500, ""),
		atFirstName:   named(2, "a", 0o100640, `,"s":4099,"l":2,"i":0`),
		atSecondName:  named(1, "b", 0o100640, `,"s":4099,"l":2,"i":0`),
		atSymlink:     named(1, "up", 0o120777, `,"l":1,"to":"`+encoded("..")+`"`),
		atFIFO:        named(1, "\xff", 0o10600, `,"l":1`),
		atEnd:         rec('E', 0, 0, 0),
	}
}

func compress(t testing.TB, plain string) []byte {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<16))
	must(t, err)
	return w.EncodeAll([]byte(plain), nil)
}

// extractBeside extracts a stream, and checks that nothing beside its directory has changed.
func extractBeside(t *testing.T, stream []byte) (to string, _ volumecopy.Contents, _ error) {
	parent := memoryDir(t)
	must(t, os.WriteFile(parent+"/beside", nil, 0o600))

	cfg := volumecopy.ExtractConfig{AsCurrentUser: true, Free: plenty}
	want := []string{"beside"}
	cfg.Tree = func(string) (volumecopy.Tree, error) {
		want = append(want, fmt.Sprintf("tree%03d", len(want)))
		to = filepath.Join(parent, want[len(want)-1])
		return volumecopy.Tree{Dir: to}, os.Mkdir(to, 0o700)
	}
	before := snapshot(t, parent+"/beside")
	contents, failure := volumecopy.Extract(t.Context(), bytes.NewReader(stream), cfg)

	found, err := os.ReadDir(parent)
	must(t, err)
	hasOnlyTrees := slices.EqualFunc(found, want, func(e os.DirEntry, name string) bool { return e.Name() == name })
	if !hasOnlyTrees || !maps.Equal(before, snapshot(t, parent+"/beside")) {
		t.Errorf("the extraction has left its directory: %v", found)
	}
	return to, contents, failure
}

func TestStoredFormatIsRead(t *testing.T) {
	to, contents, err := extractBeside(t, compress(t, strings.Join(storedStream(), "")))
	must(t, err)

	owner := fmt.Sprintf(" %d:%d 1000000000005 ", os.Geteuid(), os.Getegid())
	file := "-rw-r-----" + owner + fmt.Sprintf(`"4099 %d" same as "./b" []`, crc32.ChecksumIEEE([]byte(strings.Repeat("\x00", 4096)+"tex")))
	want := map[string]string{
		".":       "drwxr-x---" + owner + `"" same as "." []`,
		"./dir":   "dr-x------" + owner + `"" same as "./dir" []`,
		"./dir/a": file,
		"./b":     file,
		"./up":    "Lrwxrwxrwx" + owner + `".." same as "./up" []`,
		"./\xff":  "prw-------" + owner + `"" same as "./\xff" []`,
	}
	if got := snapshot(t, to); !maps.Equal(got, want) || contents.Files != 6 || contents.Bytes != 4099 {
		t.Errorf("got %+v:\n%q, want\n%q", contents, got, want)
	}
}

func TestStoredAttributesAreRead(t *testing.T) {
	if !hasXattrs(memoryDir(t)) {
		t.Skip("needs extended attributes")
	}
	records := storedStream()
	records[atDirectory] = named(1, "dir", 0o40500, fmt.Sprintf(`,"x":[{"n":%q,"v":%q}]`, encoded("user.origin"), encoded("camera")))

	to, _, err := extractBeside(t, compress(t, strings.Join(records, "")))
	must(t, err)
	if got := xattrsOf(to + "/dir"); !slices.Equal(got, []string{"user.origin=camera"}) {
		t.Errorf("got %q", got)
	}
}

func TestAttributesThatNoFileSystemStoresAreLeftOut(t *testing.T) {
	records := storedStream()
	attributes := fmt.Sprintf(`,"x":[{"n":%q,"v":%q},{"n":%q,"v":%q}]`,
		encoded("system.posix_acl_access"), encoded(string(acl(1))), encoded("user.large"), encoded(strings.Repeat("v", 65<<10)))
	records[atDirectory] = named(1, "dir", 0o40540, attributes)

	to := memoryDir(t)
	cfg := into(to)
	cfg.AsCurrentUser = true
	var problems []error
	cfg.Tolerate = func(problem error) { problems = append(problems, problem) }
	_, err := volumecopy.Extract(t.Context(), bytes.NewReader(compress(t, strings.Join(records, ""))), cfg)
	must(t, err)

	// Without its ACL, the mode would let the group read.
	dir := snapshot(t, to)["./dir"]
	if !strings.HasPrefix(dir, "dr-x------") || !strings.HasPrefix(fmt.Sprint(problems), `[file "data/dir": has extended attributes`) {
		t.Errorf("got %s, and the problems %v", dir, problems)
	}
}

// spoiledStreams has streams that differ from storedStream in one place.
func spoiledStreams() map[string]string {
	streams := map[string]string{}
	for name, c := range map[string]struct {
		at   int
		with string
	}{
		"a later format":               {atMagic, "PLFILES\x02"},
		"no header":                    {atHeader, ""},
		"no trees":                     {atHeader, payload('H', 0, `{}`)},
		"a tree above":                 {atHeader, payload('H', 0, `{"trees":[{"name":".."}]}`)},
		"a tree without a list":        {atHeader, payload('H', 0, `{"trees":[{"name":"data"},{"name":"other"}]}`)},
		"two headers":                  {atHole, storedStream()[atHeader]},
		"no selected tree":             {atTree, ""},
		"an unknown tree":              {atTree, rec('T', 1, 0, 0)},
		"an unknown record":            {atHole, rec('?', 0, 0, 0)},
		"a skipped index":              {atDroppedFile, rec('F', 2, 0, 0)},
		"a huge size":                  {atDroppedFile, rec('F', 1, 0, 1<<63)},
		"a huge record":                {atData, rec('D', 0, 0, 1<<40)},
		"data of no file":              {atFile, ""},
		"data beyond the size":         {atData, payload('D', 4096, strings.Repeat("x", 4096))},
		"a hole within a block":        {atHole, rec('O', 0, 0, 100)},
		"another size":                 {atFileAgain, ""},
		"a change after the name":      {atFIFO, rec('F', 0, 0, 4099)},
		"data after the name":          {atFIFO, payload('D', 4096, "new")},
		"no root":                      {atRoot, ""},
		"two roots":                    {atFIFO, storedStream()[atRoot]},
		"a name that does not decode":  {atFIFO, payload('N', 0, "{")},
		"a name above":                 {atFIFO, named(1, "..", 0o40755, "")},
		"a path as a name":             {atFIFO, named(1, "up/out", 0o10600, "")},
		"a name below a link":          {atFIFO, named(2, "out", 0o10600, "")},
		"a link and a directory":       {atFIFO, named(1, "up", 0o40755, "") + named(2, "out", 0o10600, "")},
		"a file without data":          {atFIFO, named(1, "c", 0o100600, `,"i":2`)},
		"more names than links":        {atFIFO, named(1, "c", 0o100640, `,"s":4099,"l":2,"i":0`)},
		"a second name without links":  {atSecondName, named(1, "b", 0o100640, `,"s":4099,"l":1,"i":0`)},
		"a FIFO with a file's index":   {atFIFO, named(1, "pipe", 0o10600, `,"l":2,"i":0`)},
		"a link without a target":      {atSymlink, named(1, "up", 0o120777, "")},
		"a device":                     {atFIFO, named(1, "disk", 0o60600, "")},
		"setuid root":                  {atFIFO, named(1, "su", 0o104755, `,"s":3,"i":1,"uid":0`)},
		"an attribute that is refused": {atFIFO, named(1, "c", 0o100755, `,"s":3,"i":1,"x":[{"n":"`+encoded("security.capability")+`"}]`)},
		"no end":                       {atEnd, ""},
		"more after the end":           {atEnd, rec('E', 0, 0, 0) + "\x00"},
	} {
		records := storedStream()
		records[c.at] = c.with
		streams[name] = strings.Join(records, "")
	}
	return streams
}

func TestSpoiledStreamsAreRefused(t *testing.T) {
	for name, plain := range spoiledStreams() {
		stream := compress(t, plain)
		_, checked := volumecopy.Check(bytes.NewReader(stream))
		_, _, extracted := extractBeside(t, stream)
		if fsm.KindOf(checked) != fsm.Invalid || fmt.Sprint(extracted) != fmt.Sprint(checked) {
			t.Errorf("%s: the check says %v, and the extraction %v", name, checked, extracted)
		}
	}
}

func TestDamagedCompressionIsRefused(t *testing.T) {
	plain := strings.Join(storedStream(), "")
	stream := compress(t, plain)

	// A frame with a window of 1 GiB, and one raw block.
	wide := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 20 << 3}, binary.LittleEndian.AppendUint32(nil, uint32(len(plain)<<3|1))[:3]...)
	wide = append(wide, plain...)
	narrow := bytes.Clone(wide)
	narrow[5] = 10 << 3
	_, err := volumecopy.Check(bytes.NewReader(narrow))
	must(t, err)

	otherSum := bytes.Clone(stream)
	otherSum[len(stream)-1]++
	damaged := [][]byte{wide, otherSum, append(bytes.Clone(stream), 0)}
	for cut := 0; cut < len(stream); cut += 1 + (len(stream)-cut)/8 {
		damaged = append(damaged, stream[:cut])
	}

	for k, stream := range damaged {
		if _, err := volumecopy.Check(bytes.NewReader(stream)); fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("stream %d, of %d bytes: %v", k, len(stream), err)
		}
	}
}

// FuzzStream accepts a failed extraction, because file systems differ in the sizes, times and ACLs that they store.
func FuzzStream(f *testing.F) {
	f.Add([]byte(strings.Join(storedStream(), "")))
	spoiled := spoiledStreams()
	for _, name := range slices.Sorted(maps.Keys(spoiled)) {
		f.Add([]byte(spoiled[name]))
	}

	f.Fuzz(func(t *testing.T, plain []byte) {
		checked, err := volumecopy.CheckPlain(plain)
		if err != nil {
			if fsm.KindOf(err) != fsm.Invalid {
				t.Errorf("an error of kind %s: %v", fsm.KindOf(err), err)
			}
			return
		}

		_, extracted, err := extractBeside(t, compress(t, string(plain)))
		if err == nil && !reflect.DeepEqual(checked, extracted) {
			t.Errorf("checked %+v, and extracted %+v", checked, extracted)
		}
	})
}
