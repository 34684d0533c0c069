package wal_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// save writes the log to a directory named store.
func (s *specimen) save() wal.Directory {
	path := filepath.Join(s.t.TempDir(), "store")
	must(s.t, os.Mkdir(path, 0o700))
	for name, n := range s.disk.now {
		must(s.t, os.WriteFile(filepath.Join(path, name), n.now, 0o600))
	}
	return wal.Directory(path)
}

// wantFilesIn checks that a directory has the log's files unchanged.
func (s *specimen) wantFilesIn(path string) {
	s.t.Helper()
	entries, err := os.ReadDir(path)
	must(s.t, err)

	got := map[string][]byte{}
	for _, e := range entries {
		got[e.Name()], err = os.ReadFile(filepath.Join(path, e.Name()))
		must(s.t, err)
	}
	if !maps.EqualFunc(got, s.disk.now, func(b []byte, n *inode) bool { return bytes.Equal(b, n.now) }) {
		s.t.Errorf("the files in %s have changed", path)
	}
}

// flipped is a log with a flipped bit in its second segment of four.
func flipped(t *testing.T) *specimen {
	s := fourSegments(t)
	_, payload := s.stored(3)
	payload[17] ^= 8
	return s
}

func replay(d wal.Directory) (records [][]byte, err error) {
	log, err := wal.PrepareRecords(d.Path())
	if err != nil {
		return nil, err
	}
	err = log.Replay(func(_ uint64, record []byte) error {
		records = append(records, slices.Clone(record))
		return nil
	})
	return records, errors.Join(err, log.Close())
}

func wantRecords(t *testing.T, d wal.Directory, want [][]byte) {
	t.Helper()
	if got, err := replay(d); err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("the log has %d records, want %d others: %v", len(got), len(want), err)
	}
}

// wantSiblings compares the names in a directory's parent, without the time of a directory that was set aside.
func wantSiblings(t *testing.T, d wal.Directory, want string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(d.Path()))
	must(t, err)

	var got []string
	for _, e := range entries {
		name, _, _ := strings.Cut(e.Name(), "-")
		got = append(got, name)
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the data directory has %q, want %q", got, want)
	}
}

func correct(t *testing.T, d wal.Directory, wantBits int) {
	t.Helper()
	if bits, err := d.Correct(t.Context()); bits != wantBits || err != nil {
		t.Fatalf("Correct = %d, %v, want %d bits", bits, err, wantBits)
	}
}

func install(t *testing.T, d wal.Directory) (setAside string) {
	t.Helper()
	setAside, err := d.Install()
	must(t, err)
	return setAside
}

// failRename has the rename with a number fail, counted from 1.
func failRename(t *testing.T, number int, err error) {
	wal.BeforeRename(t, func() error {
		if number--; number == 0 {
			return err
		}
		return nil
	})
}

func TestLogOpensAfterAnyFlip(t *testing.T) {
	intact, corrected := twoSegments(t), 0
	for _, name := range intact.names() {
		for bit := 0; bit < 8*len(intact.disk.now[name].now); bit += tier.Pick(131, 17, 1) {
			s := intact.clone()
			s.disk.now[name].now[bit/8] ^= 1 << (bit % 8)
			d := s.save()

			if _, err := replay(d); d.IsDamage(err) {
				correct(t, d, 1)
				s.wantFilesIn(install(t, d))
				corrected++
			}
			wantRecords(t, d, s.records)
		}
	}
	if corrected == 0 {
		t.Error("no flip has kept the log from opening")
	}
}

// TestCorrectedLogLeavesTheDamagedFilesAlone writes to a corrected log and trims it, with and without hard links.
func TestCorrectedLogLeavesTheDamagedFilesAlone(t *testing.T) {
	for _, canLink := range []bool{true, false} {
		if !canLink {
			wal.ReplaceLink(t, func(_, _ string) error { return syscall.EPERM })
		}
		s := flipped(t)
		s.segment(2)[9] ^= 1
		s.setFile(wal.SegmentName(5), nil) // so the log goes on in the fourth
		d := s.save()

		correct(t, d, 2)
		setAside := install(t, d)
		wantRecords(t, d, s.records)
		wantSiblings(t, d, "store store.damaged")

		old, err := os.Stat(filepath.Join(setAside, wal.SegmentName(1)))
		must(t, err)
		current, err := os.Stat(filepath.Join(d.Path(), wal.SegmentName(1)))
		must(t, err)
		if os.SameFile(old, current) != canLink {
			t.Errorf("the logs share an intact segment: %t, want %t", !canLink, canLink)
		}

		log, err := wal.OpenRecords(d.Path())
		must(t, err)
		must(t, log.Append([][]byte{[]byte("later")}))
		must(t, log.DropBefore(9))
		must(t, log.Close())
		s.wantFilesIn(setAside)
	}
}

func TestCorrectStagesNothingElse(t *testing.T) {
	withHole := flipped(t)
	_, payload := withHole.stored(7)
	payload[0] ^= 3

	for _, s := range []*specimen{withHole, fourSegments(t)} {
		d := s.save()
		correct(t, d, 0)
		wantSiblings(t, d, "store")
		s.wantFilesIn(d.Path())
	}
}

func TestFailedCorrectLeavesNothing(t *testing.T) {
	d := flipped(t).save()
	ctx, cancel := context.WithCancel(t.Context())
	wal.ReplaceLink(t, func(from, to string) error {
		cancel()
		return os.Link(from, to)
	})

	if bits, err := d.Correct(ctx); bits != 0 || !errors.Is(err, context.Canceled) {
		t.Errorf("Correct = %d, %v", bits, err)
	}
	wantSiblings(t, d, "store")
}

func TestStagedLogReplacesAnEarlierOne(t *testing.T) {
	s := flipped(t)
	d := s.save()
	correct(t, d, 1)

	log, err := d.Stage()
	must(t, err)
	merged := [][]byte{[]byte("merged")}
	must(t, log.Append(merged))
	must(t, log.Close())

	s.wantFilesIn(install(t, d))
	wantRecords(t, d, merged)
}

func TestInstallRefusesABadLog(t *testing.T) {
	for name, spoil := range map[string]func(staged string) error{
		"missing": os.RemoveAll,
		"empty":   func(staged string) error { return errors.Join(os.RemoveAll(staged), os.Mkdir(staged, 0o700)) },
		"damaged": func(staged string) error {
			return os.WriteFile(filepath.Join(staged, wal.SegmentName(2)), flipped(t).segment(2), 0o600)
		},
	} {
		s := flipped(t)
		d := s.save()
		correct(t, d, 1)
		must(t, spoil(d.Path()+".salvaging"))

		if _, err := d.Install(); err == nil {
			t.Errorf("Install accepts a log that is %s", name)
		}
		s.wantFilesIn(d.Path())
	}
}

func TestInstallStopsAtEachRename(t *testing.T) {
	for number := 1; number <= 3; number++ {
		s := flipped(t)
		d := s.save()
		correct(t, d, 1)
		failRename(t, number, errDisk)
		if _, err := d.Install(); !errors.Is(err, errDisk) || errors.Is(err, errors.ErrUnsupported) {
			t.Fatalf("Install returns %v", err)
		}

		must(t, d.Resume())
		if number < 3 {
			s.wantFilesIn(d.Path())
			correct(t, d, 1)
			install(t, d)
		}
		wantRecords(t, d, s.records)
		wantSiblings(t, d, "store store.damaged")
		s.wantFilesIn(d.SetAsideCopies()[0])
	}
}

func TestNothingDiscardsTheCurrentLog(t *testing.T) {
	s := flipped(t)
	d := s.save()
	correct(t, d, 1)
	failRename(t, 3, errDisk)
	_, _ = d.Install() // it fails on purpose

	_, stageErr := d.Stage()
	_, correctErr := d.Correct(t.Context())
	_, setAsideErr := d.SetAside()
	if errs := []error{stageErr, correctErr, setAsideErr, d.DiscardStaged()}; slices.Contains(errs, nil) {
		t.Errorf("Stage, Correct, SetAside and DiscardStaged return %v", errs)
	}

	must(t, d.Resume())
	wantRecords(t, d, s.records)
}

func TestRetiredLogHasNoSuccessor(t *testing.T) {
	d := flipped(t).save()
	correct(t, d, 1)
	failRename(t, 2, errDisk)
	_, _ = d.Install() // it fails on purpose
	wantSiblings(t, d, "store store.salvaged")

	_, err := d.SetAside()
	must(t, err)
	must(t, d.Resume())
	wantSiblings(t, d, "store.damaged")
}

func TestInstallKeepsTheLogBesideALinkOrMountPoint(t *testing.T) {
	s := flipped(t)
	link := wal.Directory(filepath.Join(t.TempDir(), "store"))
	err := os.Symlink(s.save().Path(), link.Path())
	if errors.Is(err, fs.ErrPermission) {
		t.Skip(err)
	}
	must(t, err)

	for _, d := range []wal.Directory{link, s.save()} {
		correct(t, d, 1)
		failRename(t, 2, &os.LinkError{Err: syscall.EBUSY})
		if _, err := d.Install(); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("Install returns %v", err)
		}

		must(t, d.Resume())
		s.wantFilesIn(d.Path())
		wantRecords(t, d+".salvaged", s.records)
	}
}

func TestRemainsNoticeAMove(t *testing.T) {
	for name, move := range map[string]func(path string) error{
		"a rename":       func(path string) error { return os.Rename(path, path+".old") },
		"a deleted file": func(path string) error { return os.Remove(filepath.Join(path, wal.SegmentName(1))) },
		"a restored copy": func(path string) error {
			return errors.Join(os.Rename(path, path+".old"), os.CopyFS(path, os.DirFS(path+".old")))
		},
	} {
		d := flipped(t).save()
		r, err := d.OpenRemains()
		must(t, err)

		before := r.IsInPlace()
		must(t, move(d.Path()))
		if !before || r.IsInPlace() {
			t.Errorf("IsInPlace is %t before %s, and %t after it", before, name, r.IsInPlace())
		}
		must(t, r.Close())
	}
}
