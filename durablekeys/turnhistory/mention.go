package turnhistory

import (
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
)

// minCutName is how many bytes of a name a shortened text must end with to mention it.
const minCutName = 4

// names finds the mentions of some keys in texts. A mention is a key's name in any case, also with the escapes of JSON or of a
// URL, unless an ASCII letter or digit continues it. So "user-12" does not mention "user-1".
type names struct {
	// sorted has their spellings in lower case. lengths has the distinct lengths of those, by their first byte.
	sorted  []string
	lengths map[byte][]int
}

func newNames(keys [][]byte) names {
	n := names{lengths: map[byte][]int{}}
	for _, key := range keys {
		// A key that is not UTF-8 gets U+FFFD in lower case, as it does in a turn, which also has its base64.
		for _, spelling := range []string{string(key), strings.ReplaceAll(string(key), " ", "+"), base64.StdEncoding.EncodeToString(key)} {
			n.add(strings.ToLower(spelling))
		}
	}
	slices.Sort(n.sorted)
	return n
}

func (n *names) add(name string) {
	if name == "" {
		return
	}

	n.sorted = append(n.sorted, name)
	if lengths := n.lengths[name[0]]; !slices.Contains(lengths, len(name)) {
		n.lengths[name[0]] = append(lengths, len(name))
	}
}

// areIn reports whether a text mentions one of the keys.
func (n names) areIn(text string) bool {
	return slices.ContainsFunc(readingsOf(text), n.areSpelledIn)
}

// areInShortened is areIn for a text that may have been cut before each "…", which can be inside a name.
func (n names) areInShortened(text string) bool {
	parts := strings.Split(text, "…")
	for _, part := range parts[:len(parts)-1] {
		if slices.ContainsFunc(readingsOf(part), n.beginAtEndOf) {
			return true
		}
	}
	return n.areIn(text)
}

func (n names) areSpelledIn(text string) bool {
	for at := range len(text) {
		if !isBoundary(text, at) {
			continue
		}

		for _, length := range n.lengths[text[at]] {
			end := at + length
			if end > len(text) || !isBoundary(text, end) {
				continue
			}
			if _, isFound := slices.BinarySearch(n.sorted, text[at:end]); isFound {
				return true
			}
		}
	}
	return false
}

func (n names) beginAtEndOf(text string) bool {
	for at := 0; at+minCutName <= len(text); at++ {
		if !isBoundary(text, at) {
			continue
		}

		next, _ := slices.BinarySearch(n.sorted, text[at:])
		if next < len(n.sorted) && strings.HasPrefix(n.sorted[next], text[at:]) {
			return true
		}
	}
	return false
}

// isBoundary reports whether an offset is not inside a word.
func isBoundary(text string, at int) bool {
	isInWord := func(c byte) bool { return ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') }
	return at == 0 || at == len(text) || !isInWord(text[at-1]) || !isInWord(text[at])
}

// readingsOf returns a text in lower case: as it is, without the escapes of JSON, and also without those of a URL.
func readingsOf(text string) []string {
	unquoted := unescape(text, `\`, readJSONEscape)
	readings := slices.Compact([]string{text, unquoted, unescape(unquoted, "%", readURLEscape)})
	for n := range readings {
		readings[n] = strings.ToLower(readings[n])
	}
	return readings
}

// unescape replaces the escapes that begin with a mark. read gets the text from a mark on, and returns the escape's meaning and
// its length, or 0 if it is not valid. The standard library's decoders refuse a whole text for that, and a cut one has such escapes.
func unescape(text, mark string, read func(string) (meaning string, length int)) string {
	var b strings.Builder
	for at := strings.Index(text, mark); at >= 0; at = strings.Index(text, mark) {
		meaning, length := read(text[at:])
		if length == 0 {
			meaning, length = mark, len(mark)
		}

		b.WriteString(text[:at])
		b.WriteString(meaning)
		text = text[at+length:]
	}
	return b.String() + text
}

func readURLEscape(text string) (meaning string, length int) {
	if c, isValid := readHex(text, "%", 2); isValid {
		return string([]byte{byte(c)}), len("%00")
	}
	return "", 0
}

func readJSONEscape(text string) (meaning string, length int) {
	const size = len(`\u0000`)
	if first, isValid := readHex(text, `\u`, 4); isValid {
		if second, isValid := readHex(text[size:], `\u`, 4); isValid && utf16.IsSurrogate(first) {
			return string(utf16.DecodeRune(first, second)), 2 * size
		}
		return string(first), size
	}

	const letters, meanings = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	if len(text) < 2 {
		return "", 0
	}
	if n := strings.IndexByte(letters, text[1]); n >= 0 {
		return meanings[n : n+1], 2
	}
	return "", 0
}

// readHex reads a prefix and a number with so many digits.
func readHex(text, prefix string, digits int) (_ rune, isValid bool) {
	rest, hasPrefix := strings.CutPrefix(text, prefix)
	if !hasPrefix || len(rest) < digits {
		return 0, false
	}
	n, err := strconv.ParseUint(rest[:digits], 16, 16)
	return rune(n), err == nil
}
