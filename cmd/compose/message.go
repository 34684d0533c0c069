package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Place is a line of a file, or with line 0 the whole file.
type Place struct {
	File string
	Line int
}

// String returns FILE:LINE.
func (p Place) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

func (p Place) compare(other Place) int {
	return cmp.Or(cmp.Compare(p.File, other.File), cmp.Compare(p.Line, other.Line))
}

// Message names a difference from Docker Compose, or says why a project is refused.
type Message struct {
	// Places are all to which the text applies, in order.
	Places       []Place
	Text, Remedy string
	Kind         NoteKind
}

// NoteKind says who needs to read a note. `plan` and a project's first `apply` print all kinds, and `compose up` all but [GeneralNote].
type NoteKind int

// The kinds of notes.
const (
	// SpecificNote concerns something in these files, and may need action.
	SpecificNote NoteKind = iota
	// GeneralNote says how Paceline works, or describes what the cluster runs already.
	GeneralNote
	// SummaryNote stands for the general notes of a project with a new service.
	SummaryNote
	// AccessWarning says who can reach or read something that Docker Compose would keep from them.
	AccessWarning
)

// String returns "FILE:LINE,LINE: text; remedy".
func (m Message) String() string {
	var b strings.Builder
	for k, p := range m.Places {
		switch {
		case k == 0:
			b.WriteString(p.String())
		case p.File == m.Places[k-1].File:
			b.WriteString("," + strconv.Itoa(p.Line))
		default:
			b.WriteString(", " + p.String())
		}
	}

	b.WriteString(": " + m.Text)
	if m.Remedy != "" {
		b.WriteString("; " + m.Remedy)
	}
	return b.String()
}

// messages has each text once.
type messages []Message

func (l *messages) add(at Place, m Message) {
	k := slices.IndexFunc(*l, func(other Message) bool { return other.Text == m.Text })
	if k < 0 {
		m.Places = []Place{at}
		*l = append(*l, m)
		return
	}

	if (*l)[k].Kind == GeneralNote { // it may be news for only one of the services
		(*l)[k].Kind = m.Kind
	}

	places := append(slices.Clone((*l)[k].Places), at)
	slices.SortFunc(places, Place.compare)
	(*l)[k].Places = slices.Compact(places)
}

func (l messages) sorted() []Message {
	return slices.SortedStableFunc(slices.Values(l), func(a, b Message) int { return a.Places[0].compare(b.Places[0]) })
}

// Refusal is the error of [Load] and [Translate]: everything that must change, each with its remedy.
type Refusal struct{ Reasons []Message }

// Error has one line for each reason.
func (r *Refusal) Error() string {
	lines := make([]string, len(r.Reasons))
	for k, m := range r.Reasons {
		lines[k] = m.String()
	}
	return strings.Join(lines, "\n")
}

func refusal(at Place, remedy, format string, args ...any) error {
	return &Refusal{Reasons: []Message{{Places: []Place{at}, Text: fmt.Sprintf(format, args...), Remedy: remedy}}}
}
