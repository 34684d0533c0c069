package archive_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// sample is the content of a backup, which a test may spoil before it is written.
type sample struct {
	pages   []*archive.Page
	dump    []byte
	name    string // of the dump's section
	trailer archive.Trailer
}

func newSample() *sample {
	s := &sample{
		pages: []*archive.Page{
			{Shard: 0, Entries: []archive.Entry{{Key: "a", Value: "1", Revision: 5}, {Key: "\x00", Revision: 7, Expires: 9}}},
			{Shard: 1, Entries: []archive.Entry{{Key: "\xff", Value: "\xfe", Revision: 2 << 24}}},
		},
		dump: bytes.Repeat([]byte("row\n"), 50_000),
		name: "volume/db",
	}
	s.trailer.Summary = client.BackupSummary{ID: "b", Revision: 2, Parts: []client.BackupPart{{Name: "keyspace/orders", Keys: 3, Bytes: 5}, {Name: s.name, Bytes: 200_000}}}
	return s
}

func (s *sample) write(t *testing.T, key peer.Secret) []byte {
	t.Helper()
	c := fsmtest.New()
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Strategy: fsm.ByRange, Splits: []string{"m"}}})

	var file bytes.Buffer
	w, err := archive.NewWriter(&file, key.SealKey())
	if err != nil {
		t.Fatal(err)
	}
	dump := func() error {
		_, err := w.Write(s.dump)
		return err
	}

	_ = w.Section(archive.State, func() error { return c.State().WriteSnapshot(w) })
	_ = w.Section("keyspace/orders", func() error { return errors.Join(w.WritePage(s.pages[0]), w.WritePage(s.pages[1])) })
	_ = w.Section("volume/failed", func() error { return errors.Join(dump(), errors.New("exit status 1")) })
	_ = w.Section(s.name, dump)
	if err := w.Finish(&s.trailer); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestWholeFile(t *testing.T) {
	key, s := peer.NewSecret(), newSample()
	file := s.write(t, key)

	contents, err := archive.Verify(bytes.NewReader(file), key.RecoveryText(), nil)
	if err != nil || contents.Summary.SHA256 != s.trailer.Summary.SHA256 || contents.Summary.Bytes != int64(len(file)) {
		t.Fatalf("%+v, %v", contents, err)
	}

	r, err := archive.NewReader(bytes.NewReader(file), key.RecoveryText())
	if err != nil || r.SkipTo("keyspace/orders") != nil {
		t.Fatal("the keyspace cannot be found:", err)
	}
	for _, want := range s.pages {
		got, err := r.ReadPage()
		if err != nil || got.Shard != want.Shard || !slices.Equal(got.Entries, want.Entries) {
			t.Errorf("read %+v, want %+v: %v", got, want, err)
		}
	}

	_, err = archive.Verify(bytes.NewReader(file), peer.NewSecret().RecoveryText(), nil)
	if err == nil || !strings.Contains(err.Error(), "another recovery key") {
		t.Errorf("with another key: %v", err)
	}
}

func TestDamageIsFound(t *testing.T) {
	key := peer.NewSecret()
	file := newSample().write(t, key)
	refuse := func(what string, at int, damaged []byte) {
		t.Helper()
		if _, err := archive.Verify(bytes.NewReader(damaged), key.RecoveryText(), nil); fsm.KindOf(err) != fsm.Invalid {
			t.Fatalf("%s at %d of %d: %v", what, at, len(file), err)
		}
	}

	// Every byte of the header and the end, the boundaries of age's chunks, and some in between.
	const nonce, chunk = 16, 64<<10 + 16
	mac := bytes.Index(file, []byte("\n--- ")) + 1
	payload := mac + bytes.IndexByte(file[mac:], '\n') + 1 + nonce

	for at := range file {
		if at > payload && at < len(file)-40 && (at-payload)%chunk != 0 && at%9973 != 0 {
			continue
		}

		refuse("a cut", at, file[:at])
		flipped := bytes.Clone(file)
		flipped[at] ^= 0x10
		refuse("a flipped bit", at, flipped)
	}
	refuse("a further byte", len(file), append(bytes.Clone(file), '\n'))
}

func TestWrongContentIsFound(t *testing.T) {
	rename := func(name string) func(*sample) {
		return func(s *sample) { s.name, s.trailer.Summary.Parts[1].Name = name, name }
	}

	for what, spoil := range map[string]func(*sample){
		"a key in another shard":       func(s *sample) { s.pages[0].Entries[0].Key = "z" },
		"a descending revision":        func(s *sample) { s.pages[0].Entries[0].Revision = 8 },
		"shards out of order":          func(s *sample) { slices.Reverse(s.pages) },
		"a missing key":                func(s *sample) { s.pages[0].Entries = s.pages[0].Entries[:1] },
		"a revision above the summary": func(s *sample) { s.trailer.Summary.Revision = 1 },
		"another artifact":             rename("artifact/sha256:" + strings.Repeat("0", 64)),
		"something after the summary": func(s *sample) {
			s.trailer.Summary.Parts = s.trailer.Summary.Parts[:1]
			s.name = "trailer"
			s.dump, _ = json.Marshal(s.trailer)
		},
		"an unknown section": rename("queue/mail"),
	} {
		key, s := peer.NewSecret(), newSample()
		spoil(s)
		if _, err := archive.Verify(bytes.NewReader(s.write(t, key)), key.RecoveryText(), nil); fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("%s: %v", what, err)
		}
	}
}
