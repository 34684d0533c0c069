package backupschedule_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/fsm"
)

func TestExpired(t *testing.T) {
	// A file is its name: m is manual, i is incomplete, u is unverified, and k has an earlier recovery key. None says what it holds.
	for files, want := range map[string]string{
		"1 2 3":           "1",
		"1 2 m3 m4 m5":    "m3",
		"1 2 i3 i4 i5":    "i3",
		"i1 i2 3":         "i1",
		"k1 ku2 ku3 4 5":  "ku2",
		"1 2 u3 u4 u5":    "u3",
		"k1 k2 ki3 4 5 6": "4 ki3 k1",
	} {
		var list []fsm.BackupFile
		for name := range strings.FieldsSeq(files) {
			f := fsm.BackupFile{Name: name, Manual: strings.Contains(name, "m"), Incomplete: strings.Contains(name, "i"), Unverified: strings.Contains(name, "u")}
			if name[0] == 'k' {
				f.RecoveryKey = "earlier"
			}
			list = append(list, f)
		}

		if got := strings.Join(backupschedule.Expired(list, 2, nil), " "); got != want {
			t.Errorf("of %s, %q expire; want %q", files, got, want)
		}
	}
}

func TestLastCopyFromBeforeAnUpgradeStays(t *testing.T) {
	files := []fsm.BackupFile{{Name: "older"}, {Name: "old"}, {Name: "new", FirstAttempt: 9, Holds: "a"}}
	for volume, want := range map[string]string{"a": "old older", "b": "older"} {
		if got := strings.Join(backupschedule.Expired(files, 1, map[string]int{volume: 1}), " "); got != want {
			t.Errorf("with volume %s, %q expire; want %q", volume, got, want)
		}
	}
}

// history is a schedule whose volumes a, b and c fail at random, for long stretches. Volume d is given up early.
type history struct {
	random  *rand.Rand
	keep    int
	failing map[string]bool
	// stored are the files that retention has left.
	stored []fsm.BackupFile
	// firstCopies has, by the kind of backup and the volume, the first file of each backup that has held it.
	firstCopies map[string][]string
}

func (h *history) copies() map[string]int {
	return map[string]int{"a": h.keep, "b": h.keep, "c": h.keep, "d": 1}
}

// backup saves a backup and its retries, and applies the retention after each.
func (h *history) backup(id uint64, check func()) {
	isManual := h.random.IntN(5) == 0
	saved := map[string]bool{}
	for retry := range 4 {
		var held []string
		for _, volume := range []string{"a", "b", "c"} {
			h.failing[volume] = h.failing[volume] != (h.random.IntN(8) == 0)
			if !h.failing[volume] {
				held = append(held, volume)
			}
		}

		f := fsm.BackupFile{Name: fmt.Sprint(id, ".", retry), FirstAttempt: id, Manual: isManual, Incomplete: len(held) < 3}
		if id <= 5 {
			held = append(held, "d")
		}
		f.Holds = strings.Join(held, ",")

		for _, volume := range held {
			key := fmt.Sprint(isManual, volume)
			if !saved[volume] {
				h.firstCopies[key] = append(h.firstCopies[key], f.Name)
			}
			saved[volume] = true
		}

		h.stored = append(h.stored, f)
		expired := backupschedule.Expired(h.stored, h.keep, h.copies())
		h.stored = slices.DeleteFunc(h.stored, func(f fsm.BackupFile) bool { return slices.Contains(expired, f.Name) })
		check()
		if !f.Incomplete {
			return
		}
	}
}

func TestRetentionKeepsTheNewestGoodCopiesOfEachVolume(t *testing.T) {
	for seed := range uint64(100) {
		h := &history{random: rand.New(rand.NewPCG(seed, 1)), keep: 1 + int(seed%3), failing: map[string]bool{}, firstCopies: map[string][]string{}}
		check := func() {
			for volume, n := range h.copies() {
				for _, isManual := range []bool{false, true} {
					all := h.firstCopies[fmt.Sprint(isManual, volume)]
					for _, name := range all[max(0, len(all)-n):] {
						if !slices.ContainsFunc(h.stored, func(f fsm.BackupFile) bool { return f.Name == name }) {
							t.Fatalf("seed %d: %s was deleted, but is among the newest %d copies of %s", seed, name, n, volume)
						}
					}
				}
			}

			// Each kind of backup keeps its newest files, complete files, and copies of a, b, c and d.
			if most := 2 * (5*h.keep + 1); len(h.stored) > most {
				t.Fatalf("seed %d: %d files are kept, want at most %d", seed, len(h.stored), most)
			}
		}

		for id := range uint64(40) {
			h.backup(id+1, check)
		}
	}
}
