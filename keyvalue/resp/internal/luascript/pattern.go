package luascript

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	maxCaptures = 32
	// maxPatternDepth bounds the recursion, which has a level for each repetition and capture of a pattern.
	maxPatternDepth = 200
	matcherCost     = 1024

	noMatch = -1
	// Special lengths of a capture.
	unclosedCapture = -1
	positionCapture = -2
)

// matcher matches the patterns of Lua 5.1 by backtracking, and counts its steps.
// In its methods, s is an offset in the subject and p one in the pattern.
type matcher struct {
	run              *run
	subject, pattern string
	isAnchored       bool

	depth      int
	start, end int // of the last match
	captures   []capture
}

type capture struct{ start, length int }

func newMatcher(r *run, subject, pattern string) *matcher {
	pattern, isAnchored := strings.CutPrefix(pattern, "^")
	return &matcher{run: r, subject: subject, pattern: pattern, isAnchored: isAnchored}
}

// search finds the first match at or after an offset.
func (m *matcher) search(from int) bool {
	for m.start = from; m.start <= len(m.subject); m.start++ {
		m.captures = m.captures[:0]
		m.end = m.match(m.start, 0)
		if m.end != noMatch || m.isAnchored {
			return m.end != noMatch
		}
	}
	return false
}

// match returns where the match of the rest of the pattern ends.
func (m *matcher) match(s, p int) int {
	m.depth++
	defer func() { m.depth-- }()
	if m.depth > maxPatternDepth {
		m.run.RaiseError("pattern too complex")
	}

	for s != noMatch && p < len(m.pattern) {
		m.run.step(1)

		switch rest := m.pattern[p:]; {
		case strings.HasPrefix(rest, "()"):
			return m.openCapture(s, p+2, positionCapture)
		case rest[0] == '(':
			return m.openCapture(s, p+1, unclosedCapture)
		case rest[0] == ')':
			return m.closeCapture(s, p+1)
		case rest == "$" && s == len(m.subject):
			return s
		case rest == "$":
			return noMatch
		case strings.HasPrefix(rest, "%b"):
			s, p = m.matchBalanced(s, p+2), p+4
		case strings.HasPrefix(rest, "%f"):
			s, p = m.matchFrontier(s, p+2)
		case len(rest) > 1 && rest[0] == '%' && isDigit(rest[1]):
			s, p = m.matchBackReference(s, int(rest[1])-'1'), p+2
		default:
			class := m.classAt(p)
			p += len(class)
			if p < len(m.pattern) && strings.IndexByte("?*+-", m.pattern[p]) >= 0 {
				return m.matchRepetition(s, p+1, class, m.pattern[p])
			}
			if !m.accepts(class, s) {
				return noMatch
			}
			s++
		}
	}
	return s
}

func (m *matcher) matchRepetition(s, p int, class string, operator byte) int {
	if operator == '-' {
		for ; ; s++ {
			if end := m.match(s, p); end != noMatch || !m.accepts(class, s) {
				return end
			}
		}
	}

	count := 0
	for (operator != '?' || count == 0) && m.accepts(class, s+count) {
		count++
	}
	for ; count > 0 || (count == 0 && operator != '+'); count-- {
		if end := m.match(s+count, p); end != noMatch {
			return end
		}
	}
	return noMatch
}

func (m *matcher) openCapture(s, p, length int) int {
	if len(m.captures) == maxCaptures {
		m.run.RaiseError("too many captures")
	}

	m.captures = append(m.captures, capture{s, length})
	end := m.match(s, p)
	if end == noMatch {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

func (m *matcher) closeCapture(s, p int) int {
	i := len(m.captures) - 1
	for i >= 0 && m.captures[i].length != unclosedCapture {
		i--
	}
	if i < 0 {
		m.run.RaiseError("invalid pattern capture")
	}

	m.captures[i].length = s - m.captures[i].start
	end := m.match(s, p)
	if end == noMatch {
		m.captures[i].length = unclosedCapture
	}
	return end
}

func (m *matcher) matchBalanced(s, p int) int {
	if p+2 > len(m.pattern) {
		m.run.RaiseError("unbalanced pattern")
	}
	opening, closing := m.pattern[p], m.pattern[p+1]
	if s == len(m.subject) || m.subject[s] != opening {
		return noMatch
	}

	open := 1
	for s++; s < len(m.subject); s++ {
		m.run.step(1)
		switch m.subject[s] {
		case closing:
			open--
		case opening:
			open++
		}
		if open == 0 {
			return s + 1
		}
	}
	return noMatch
}

func (m *matcher) matchFrontier(s, p int) (nextS, nextP int) {
	if !strings.HasPrefix(m.pattern[p:], "[") {
		m.run.RaiseError("missing '[' after '%s' in pattern", "%f")
	}
	set := m.classAt(p)

	var previous, current byte
	if s > 0 {
		previous = m.subject[s-1]
	}
	if s < len(m.subject) {
		current = m.subject[s]
	}

	if inSet(set, previous) || !inSet(set, current) {
		return noMatch, p
	}
	return s, p + len(set)
}

func (m *matcher) matchBackReference(s, i int) int {
	if i < 0 || i >= len(m.captures) || m.captures[i].length == unclosedCapture {
		m.run.RaiseError("invalid capture index")
	}
	c := m.captures[i]
	if c.length == positionCapture {
		return noMatch
	}

	m.run.scan(c.length)
	if !strings.HasPrefix(m.subject[s:], m.subject[c.start:c.start+c.length]) {
		return noMatch
	}
	return s + c.length
}

// classAt returns the part of the pattern that stands for one character: x, ., %a or [set].
func (m *matcher) classAt(p int) string {
	rest := m.pattern[p:]
	switch rest[0] {
	case '%':
		if len(rest) == 1 {
			m.run.RaiseError("malformed pattern (ends with '%s')", "%")
		}
		return rest[:2]
	case '[':
		first := 1
		if strings.HasPrefix(rest, "[^") {
			first = 2
		}
		for i := first; i < len(rest); i++ {
			if rest[i] == ']' && i > first {
				m.run.scan(i)
				return rest[:i+1]
			}
			if rest[i] == '%' {
				i++
			}
		}
		m.run.RaiseError("malformed pattern (missing ']')")
	}
	return rest[:1]
}

func (m *matcher) accepts(class string, s int) bool {
	m.run.scan(len(class))
	if s >= len(m.subject) {
		return false
	}

	c := m.subject[s]
	switch class[0] {
	case '.':
		return true
	case '%':
		return inClass(class[1], c)
	case '[':
		return inSet(class, c)
	}
	return class[0] == c
}

// inSet takes a set with its brackets.
func inSet(set string, c byte) bool {
	items, isNegated := strings.CutPrefix(set[1:len(set)-1], "^")
	for items != "" {
		found, size := items[0] == c, 1
		switch {
		case items[0] == '%' && len(items) > 1:
			found, size = inClass(items[1], c), 2
		case len(items) > 2 && items[1] == '-':
			found, size = items[0] <= c && c <= items[2], 3
		}

		if found {
			return !isNegated
		}
		items = items[size:]
	}
	return isNegated
}

func isDigit(c byte) bool  { return c-'0' < 10 }
func isLower(c byte) bool  { return c-'a' < 26 }
func isUpper(c byte) bool  { return c-'A' < 26 }
func isLetter(c byte) bool { return isLower(c) || isUpper(c) }

// inClass takes the character after a percent sign. An upper-case class is the complement.
func inClass(class, c byte) bool {
	if !isLetter(class) {
		return class == c
	}

	var found bool
	switch class | 0x20 {
	case 'a':
		found = isLetter(c)
	case 'c':
		found = c < ' ' || c == 0x7f
	case 'd':
		found = isDigit(c)
	case 'l':
		found = isLower(c)
	case 'p':
		found = c > ' ' && c < 0x7f && !isLetter(c) && !isDigit(c)
	case 's':
		found = strings.IndexByte(whitespace, c) >= 0
	case 'u':
		found = isUpper(c)
	case 'w':
		found = isLetter(c) || isDigit(c)
	case 'x':
		found = isDigit(c) || (c|0x20)-'a' < 6
	case 'z':
		found = c == 0
	default:
		return class == c
	}
	return found == isLower(class)
}

// capture returns one of the last match. The first is the whole match if the pattern has none.
func (m *matcher) capture(i int) lua.LValue {
	m.run.allocate(stringCost)
	if i == 0 && len(m.captures) == 0 {
		return lua.LString(m.subject[m.start:m.end])
	}
	if i >= len(m.captures) {
		m.run.RaiseError("invalid capture index")
	}

	c := m.captures[i]
	switch c.length {
	case unclosedCapture:
		m.run.RaiseError("unfinished capture")
	case positionCapture:
		return lua.LNumber(c.start + 1)
	}
	return lua.LString(m.subject[c.start : c.start+c.length])
}

func (m *matcher) pushCaptures() int {
	count := max(1, len(m.captures))
	for i := range count {
		m.run.Push(m.capture(i))
	}
	return count
}
