package fsm_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// The expected values of this file are those of commit 0c916b3e, built with Go 1.26. If a new Go or library
// changes one, then nodes disagree during an upgrade: fix the code, and keep the value.

// newerCharacter is from Unicode 16.
const newerCharacter = "\U0001fae9"

// cutReason has every kind of escape, and is cut within a character.
var cutReason = "<\"\n\u2028\ufffd \\ufffd " + strings.Repeat("界", 100)

// withCutTexts returns a cluster that has invalid bytes in a decoded row (an instance) and an encoded one (an activity).
func withCutTexts() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: 16})
	c.Node(fsm.Node{Name: "n1"})
	c.RunListening(fsm.Group{Name: "shop-db", Project: "shop", AllPorts: true}, "db", "n1")
	c.ReportListening("db", &fsm.Listening{Problem: cutReason})

	n, _ := c.State().Nodes.Get("n1")
	failure := fsm.InstanceReport{ID: "db", State: fsm.Failed, Reason: cutReason}
	c.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{failure}})
	return c
}

func TestACutCharacterKeepsItsDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for a fixed time
		s := withCutTexts().State()
		wantRecorded(t, "the digest", s.Digest(), "f631f2d17ce55ea6")
		wantRecorded(t, "the snapshot", sha256.Sum256([]byte(dumpAll(t, s))), "944b5124e567e63b")

		restored := withCutTexts()
		for command := range s.RestoreCommands() {
			restored.Must(command)
		}
		wantRecorded(t, "the digest after a restore through the log", restored.State().Digest(), "5d3931f7daef764c")
	})
}

func TestACutCharacterSurvivesASnapshot(t *testing.T) {
	s := withCutTexts().State()
	if dumpAll(t, roundTrip(t, s)) != dumpAll(t, s) {
		t.Error("the state that was read differs from the one that was written")
	}
}

// Below level 12 the digest covers the words of a remembered error.
func TestARefusalKeepsItsDigest(t *testing.T) {
	m := fsm.NewMachine()
	applyNext(t, m, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations})

	e := fsm.Entry{Time: start}
	for k, refused := range []fsm.Command{
		fsm.PutGroup{Group: fsm.Group{Name: "web", Service: &fsm.Service{Hosts: []string{newerCharacter}}}},
		fsm.PutNotifier{Notifier: fsm.Notifier{Name: cutReason[2:]}},
	} {
		sealed, err := fsm.Seal(refused, "not UTF-8: \xff", fmt.Sprint(k))
		must(t, err)
		e.Commands = append(e.Commands, sealed)
	}

	apply(t, m, []fsm.LogEntry{{Index: 2, Term: 1, Data: e.Encode()}})
	wantRecorded(t, "the digest", m.State().Digest(), "2e7acb6a4d45a7ae")

	// Some errors become the reason in another row.
	err := fsm.Errorf(fsm.Invalid, "key", newerCharacter, "is wrong").WithHint("try %q", newerCharacter)
	if got, want := err.Error()+"; "+err.Hint, `key "\U0001fae9": is wrong; try "\U0001fae9"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The quarantine stores the words of a panic.
func TestARowThatDoesNotEncodeKeepsItsPanic(t *testing.T) {
	defer func() {
		want := "fsm: row of table clusters does not encode: json: error calling MarshalJSON for type time.Time: " +
			"Time.MarshalJSON: year outside of range [0,9999]"
		if got := recover(); got != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}()

	_, _ = fsm.NewState().Suppose(time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC), fsm.InitCluster{ID: "c"})
}

// Apply uses these functions of Go and xxh3 as they are.
func TestLibrariesKeepTheirResults(t *testing.T) {
	var escapes, classes, numbers, hashes []byte

	for r := range rune(unicode.MaxRune + 1) {
		// Apply changes the case of a text only to compare it with ASCII.
		lower, upper := unicode.ToLower(r), unicode.ToUpper(r)
		if min(lower, upper, unicode.SimpleFold(r)) <= unicode.MaxASCII || unicode.IsSpace(r) || unicode.IsControl(r) {
			classes = fmt.Appendln(classes, r, lower, upper, unicode.IsSpace(r), unicode.IsControl(r))
		}
		escapes = utf8.AppendRune(escapes, r)
	}
	escapes, err := json.Marshal(string(escapes))
	must(t, err)

	random := rand.NewPCG(1, 2)
	for exponent := -1074; exponent < 1024; exponent++ {
		// No float32: Go 1.27 ends 0x1p-12 with another digit, and no row has one.
		some := []float64{math.Ldexp(1, exponent), math.Ldexp(float64(random.Uint64()), exponent-65), float64(exponent) / 1000}
		raw, err := json.Marshal(some)
		must(t, err)
		numbers = fmt.Appendf(numbers, "%s %v %.4g %.2f", raw, some, some, some)
	}

	for size := range 5000 { // xxh3 has other code for each range of sizes, and works in blocks of 1 KiB
		data := numbers[:size]
		hashes = fmt.Appendln(hashes, xxh3.Hash(data), xxh3.HashSeed(data, 7), xxh3.Hash128(data), xxh3.Hash128Seed(data, 7))
	}

	wantRecorded(t, "characters in JSON", sha256.Sum256(escapes), "73322f23c79adfc9")
	wantRecorded(t, "classes of characters", sha256.Sum256(classes), "8318c3bdde57f048")
	wantRecorded(t, "numbers", sha256.Sum256(numbers), "005ff0cc991914b9")
	wantRecorded(t, "xxh3", sha256.Sum256(hashes), "88556970d7ea1579")
}

// wantRecorded compares the first 16 hexadecimal digits of a hash.
func wantRecorded(t *testing.T, what string, hash any, want string) {
	t.Helper()
	if got := fmt.Sprintf("%016x", hash)[:16]; got != want {
		t.Errorf("%s: got %s, want %s", what, got, want)
	}
}
