package wal_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules are those of a salvage.
var rules = []fsmtest.Rule{
	{Name: "a hash confirms a flip", File: "flips.go", With: "isFound && f.makesValid(payload, hasHash)", Without: "isFound && hasHash != nil"},
	{Name: "a record is written with its hash", File: "records.go", With: "Term: xxh3.Hash(data),", Without: "Term: 0 * xxh3.Hash(data),"},
	{Name: "a large record without a hash is not corrected", File: "flips.go", With: "r.term == 0 && len(payload) > maxUnhashed", Without: "false"},
	{Name: "a zeroed sector is no flip", File: "scan.go", With: "r.term != 0 || !unwritten(b[recordHeader:], from)", Without: "true"},
	{Name: "an unreadable page is a hole", File: "scan.go", With: "!s.isReadable(from, from+int64(r.size))", Without: "false"},
	{Name: "an unreadable tail is not torn", File: "scan.go", With: "len(s.unreadable) == 0 && ", Without: ""},
	{Name: "a header bounds only the segment right before it", File: "scan.go", With: " && next.number == s.number+1", Without: ""},
	{Name: "the next segment's index bounds a failed append", File: "scan.go", With: "\t\tend.index = r.index\n", Without: "\t\t_ = r\n"},
	{Name: "a gap in the indexes is a hole", File: "scan.go", With: "c.next != 0 && r.index != c.next", Without: "false"},
	{Name: "a short file is a hole", File: "scan.go", With: "s.isTruncated() || s.size < end.offset", Without: "false"},
	{Name: "a segment that was begun in vain is left out", File: "remains.go", With: "\t\tif isStale {", Without: "\t\tif isStale && false {"},
	{Name: "a part is read with its flips corrected", File: "remains.go", With: "\ts.applyFlips(b, from)\n", Without: ""},
	{Name: "a log with a hole is not corrected", File: "staging.go", With: "hole: func() error { return errHole }", Without: "hole: func() error { return nil }"},
	{Name: "the segment of the last record is copied", File: "staging.go", With: "s.number < last", Without: "s.number <= last"},
	{Name: "a staged log is verified", File: "staging.go", With: "err := verifyLog(d.staged()); err != nil", Without: "err := verifyLog(d.staged()); false"},
	{Name: "the current log is not discarded", File: "staging.go", With: "_, err := os.Lstat(d.Path()); err != nil", Without: "_, err := os.Lstat(d.Path()); false"},
	{Name: "a retired log has no successor", File: "directory.go", With: "err := d.DiscardStaged(); err != nil", Without: "err := error(nil); err != nil"},
}

// TestRules proves that the tests find each rule's absence.
func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "TestScan|TestCorrect|TestInstall|TestNothingDiscards|TestRetiredLog")
}
