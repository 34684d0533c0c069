package entries_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

func mustEncodeAt(t testing.TB, list string) entries.At {
	t.Helper()
	at, err := entries.EncodeAt([]byte(list))
	if err != nil {
		t.Fatalf("%s: %v", list, err)
	}
	return at
}

// randomAt returns the JSON of a list. Its few choices make equal elements and common beginnings likely.
func randomAt(r *rand.Rand, least int) string {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }

	var elements []string
	for range least + r.IntN(3) {
		switch r.IntN(6) {
		case 0:
			elements = append(elements, pick("true", "false"))
		case 1:
			elements = append(elements, pick("", "-")+pick("0", "1", "9", "10", "19", "9007199254740992", "9007199254740993")+
				pick("", "", ".0", ".09", ".1", ".10", ".9")+pick("", "", "e0", "E+1", "e-1", "e-60", "e300"))
		case 2:
			elements = append(elements, strconv.FormatFloat(r.NormFloat64()*1000, 'g', 1+r.IntN(17), 64))
		default:
			text := ""
			for range r.IntN(3) {
				text += pick(`\u0000`, `\u0001`, `\u0002`, `\u0003`, " ", "0", "A", "G", "a", `\u0061`, "z", "{", "|", "}", "~", `\"`, "%", "é", "\uffff", "😀")
			}
			elements = append(elements, `"`+text+`"`)
		}
	}
	return "[" + strings.Join(elements, ", ") + "]"
}

func elementsOf(t *testing.T, list string) (elements []any) {
	t.Helper()
	in := json.NewDecoder(strings.NewReader(list))
	in.UseNumber()
	if err := in.Decode(&elements); err != nil {
		t.Fatalf("%s: %v", list, err)
	}
	return elements
}

// compareElements is the documented order: false, true, numbers, and strings by their bytes.
func compareElements(a, b any) int {
	rank := func(element any) int {
		return slices.Index([]bool{element == false, element == true, fmt.Sprintf("%T", element) == "json.Number", true}, true)
	}
	if rank(a) != rank(b) {
		return cmp.Compare(rank(a), rank(b))
	}

	switch a := a.(type) {
	case json.Number:
		x, _ := new(big.Rat).SetString(string(a))
		y, _ := new(big.Rat).SetString(string(b.(json.Number)))
		return x.Cmp(y)
	case string:
		return strings.Compare(a, b.(string))
	}
	return 0
}

func TestNamesSortLikeTheirAt(t *testing.T) {
	r := rand.New(rand.NewPCG(139, 1))
	for range 10_000 {
		a, b := randomAt(r, 1), randomAt(r, 1)
		want := slices.CompareFunc(elementsOf(t, a), elementsOf(t, b), compareElements)
		if got := cmp.Compare(mustEncodeAt(t, a), mustEncodeAt(t, b)); got != want {
			t.Fatalf("%s and %s compare as %d, want %d", a, b, got, want)
		}

		first, second := entries.IndexEntryName("i", mustEncodeAt(t, a), "zoe"), entries.IndexEntryName("i", mustEncodeAt(t, b), "ann")
		if got := cmp.Compare(first, second); got != cmp.Or(want, 1) {
			t.Fatalf("the entries of zoe at %s and of ann at %s compare as %d", a, b, got)
		}
	}
}

func TestIndexEntriesDecodeAndStayWithTheirKey(t *testing.T) {
	r := rand.New(rand.NewPCG(139, 2))
	for n := range 5000 {
		list, key := randomAt(r, 1), []string{"ann", "{a}%", "\xff\x01"}[n%3]
		name := entries.IndexEntryName("by-user", mustEncodeAt(t, list), key)
		if !utf8.ValidString(name) || sharding.Slot(name) != sharding.Slot(entries.HeadName(key)) {
			t.Fatalf("%q is not UTF-8, or is not in the slot of its key", name)
		}

		e, err := entries.ParseIndexEntry(name, "")
		if err != nil || e.Index != "by-user" || e.Key != key || e.Body != nil {
			t.Fatalf("%q decodes as %+v: %v", name, e, err)
		}
		if slices.CompareFunc(elementsOf(t, list), elementsOf(t, string(e.At)), compareElements) != 0 {
			t.Fatalf("%s decodes as %s", list, e.At)
		}
	}
}

func TestIndexRangeHasTheSelectedEntries(t *testing.T) {
	r := rand.New(rand.NewPCG(139, 3))
	selected := 0
	for range 10_000 {
		list := randomAt(r, 1)
		at := elementsOf(t, list)
		bound := func() string {
			if r.IntN(2) == 0 {
				return randomAt(r, 0)
			}
			beginning, _ := json.Marshal(at[:r.IntN(len(at)+1)])
			return string(beginning)
		}
		compareWith := func(list string) int { return slices.CompareFunc(at, elementsOf(t, list), compareElements) }

		prefix, from, before := bound(), bound(), bound()
		start := elementsOf(t, prefix)
		hasPrefix := slices.CompareFunc(at[:min(len(at), len(start))], start, compareElements) == 0
		want := hasPrefix && compareWith(from) >= 0 && (before == "[]" || compareWith(before) < 0)

		first, end := entries.IndexRange("ab", mustEncodeAt(t, prefix), mustEncodeAt(t, from), mustEncodeAt(t, before))
		for _, index := range []string{"a", "ab", "ab-", "abc"} {
			name := entries.IndexEntryName(index, mustEncodeAt(t, list), "ann")
			if got := first <= name && name < end; got != (want && index == "ab") || first > end {
				t.Fatalf("prefix %s, from %s, before %s of ab selects %s in %s: %v", prefix, from, before, list, index, got)
			}
		}
		if want {
			selected++
		}
	}

	if selected < 500 {
		t.Errorf("only %d ranges had their entry", selected)
	}
}

// TestStoredFormOfAt pins the encoding, which later versions must read, and the spelling of decoded numbers.
func TestStoredFormOfAt(t *testing.T) {
	for _, c := range []struct{ list, stored, decoded string }{
		{`["ann", 1767225600000]`, "Fann\x01E51317672256\x01", `["ann",1767225600000]`},
		{`[false, true, -0.0, ""]`, "ABDF\x01", `[false,true,0,""]`},
		{`[-12.50, 1e2, 0.001]`, "C497874~E5031\x01E4981\x01", `[-12.5,100,0.001]`},
		{`[18446744073709551615]`, "E52018446744073709551615\x01", `[18446744073709551615]`},
		{`[1.5e300, 5e-324]`, "E80115\x01E1775\x01", `[15e299,5e-324]`},
		{`["{|}\u0000"]`, "F|0|1|2\x020\x01", `["{|}\u0000"]`},
	} {
		name := entries.IndexEntryName("i", mustEncodeAt(t, c.list), "k")
		e, err := entries.ParseIndexEntry(name, "5")
		if name != "zi\x01"+c.stored+"\x01{k}" || string(e.At) != c.decoded || string(e.Body) != "5" || err != nil {
			t.Errorf("%s is stored as %q, and decodes as %s: %v", c.list, name, e.At, err)
		}
	}
}

func TestEncodeAtRefuses(t *testing.T) {
	for list, want := range map[string]string{
		`"ann"`:            "must be a list",
		`["ann", null]`:    "has null as element 2",
		`[["ann"]]`:        "has a list as element 1",
		`[1, 2, {}]`:       "has an object as element 3",
		`["\ud83d"]`:       "unpaired surrogate",
		`[1e499]`:          "too large",
		`[1e-502]`:         "too close to 0",
		`[1e999999999999]`: "too large",
		`["` + strings.Repeat("x", durablekeys.MaxIndexAt) + `"]`: "takes more than 512 bytes",
	} {
		if _, err := entries.EncodeAt([]byte(list)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q", list, err, want)
		}
	}
}

func TestDamagedIndexEntriesAreRefused(t *testing.T) {
	for _, name := range []string{"", "z{k}", "zi\x01D\x01", "zi\x01D{k}", "zi\x01G\x01{k}", "zi\x01Fa\x01{k}", "zi\x01E501\x01\x01{k}", "zi\x01C5x11~\x01{k}", "vi\x01D\x01{k}"} {
		if e, err := entries.ParseIndexEntry(name, ""); err == nil {
			t.Errorf("%q decodes as %+v", name, e)
		}
	}
}

// TestLongestIndexEntryIsAValidName matters to reshards and restores, which check each name.
func TestLongestIndexEntryIsAValidName(t *testing.T) {
	at := entries.At(bytes.Repeat([]byte("A"), durablekeys.MaxIndexAt))
	name := entries.IndexEntryName(strings.Repeat("z", durablekeys.MaxIndexName), at, strings.Repeat("{", durablekeys.MaxKey))
	if len(name) > fsm.MaxKey || name < entries.FirstIndexEntry || name >= entries.AfterIndexEntries {
		t.Errorf("the name has %d bytes, and begins with %.10q", len(name), name)
	}
}
