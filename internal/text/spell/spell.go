// Package spell finds what a misspelt name was meant to be.
package spell

import "strings"

// maxSuggest bounds the names that are compared, and their length.
const maxSuggest = 64

// DidYouMean is the end of an error: it asks whether a name was meant, unless that
// is empty.
func DidYouMean(name string) string {
	if name == "" {
		return ""
	}
	return "; did you mean " + name + "?"
}

// Nearest returns the known name that a misspelt one is most likely for: it is
// the same but for capitals, or one begins with the other, or two letters at most
// differ. It returns "" if there is none.
func Nearest(name string, known []string) string {
	if len(name) > maxSuggest {
		return ""
	}
	best, least := "", 3
	for _, k := range known[:min(len(known), maxSuggest)] {
		if strings.EqualFold(k, name) {
			return k
		}
		d := distance(name, k)
		if n := min(len(name), len(k)); n >= 3 && strings.EqualFold(k[:n], name[:n]) {
			d = 1
		}
		if d < least && d < len(k) {
			best, least = k, d
		}
	}
	return best
}

// distance is the number of edits between two words.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}
