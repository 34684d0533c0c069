package fsm

import (
	"regexp"
	"sync/atomic"
)

// lazyPattern is a regular expression that is compiled at its first use. It is for those with counted
// repetitions, such as {1,253}: their programs are large, and every process of the binary would keep them.
type lazyPattern struct {
	text     string
	compiled atomic.Pointer[regexp.Regexp]
}

func newLazyPattern(text string) *lazyPattern { return &lazyPattern{text: text} }

func (p *lazyPattern) regexp() *regexp.Regexp {
	if p.compiled.Load() == nil {
		p.compiled.Store(regexp.MustCompile(p.text))
	}
	return p.compiled.Load()
}

// MatchString reports whether a text contains a match.
func (p *lazyPattern) MatchString(s string) bool { return p.regexp().MatchString(s) }
