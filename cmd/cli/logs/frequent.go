package logs

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/pacelinehq/paceline/client"
)

const (
	// sampleTimeout bounds all requests of [ReadFrequentLine], because an instance's node may be away.
	sampleTimeout = 1500 * time.Millisecond
	// A sample has the last lines of a log, and its first bytes after the start of the baseline.
	sampledInstances, tailLines = 3, 1000
	tailBytes, baselineBytes    = 2 << 20, 256 << 10
	// The baseline ends some time before a symptom's onset, because the cause is logged before the symptom is measured.
	onsetMargin, baselineSpan = 30 * time.Second, 5 * time.Minute
	// comparedBytes of a line decide its shape, and shownRunes are printed.
	comparedBytes, shownRunes = 1000, 300
)

// FrequentLine stands for the log lines of one shape, which is their text without numbers, IDs and timestamps.
type FrequentLine struct {
	// Text is the last of the lines, as the program has printed it.
	Text  string
	Count int
	// IsNew is false if the logs do not show what was printed before the onset.
	IsNew bool

	isError bool
	// position is the number of Text among all counted lines.
	position int
}

// String returns the count and the text, escaped for a terminal.
func (l *FrequentLine) String() string {
	novelty := ""
	if l.IsNew {
		novelty = ", new"
	}
	return fmt.Sprintf("%d times%s: %s", l.Count, novelty, plainLine(fmt.Sprintf("%.*s", shownRunes, l.Text)))
}

// ReadFrequentLine returns the line that best explains a symptom, from the logs of the first few instances. The onset is
// zero if it is unknown. It returns nil if no line stands out, or if the caller may not read logs.
func ReadFrequentLine(ctx context.Context, c *client.Client, instances []string, onset time.Time) *FrequentLine {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()

	var baselineEnd time.Time
	if !onset.IsZero() {
		baselineEnd = onset.Add(-onsetMargin)
	}

	samples := make([]sample, min(len(instances), sampledInstances))
	var reads sync.WaitGroup
	for k := range samples {
		reads.Go(func() { samples[k] = readSample(ctx, c, instances[k], baselineEnd) })
	}
	reads.Wait()
	return mostFrequent(samples, baselineEnd)
}

// sample has two parts of an instance's log, with the node's timestamps. The tail of a busy log does not reach the baseline.
type sample struct{ earlier, tail string }

func readSample(ctx context.Context, c *client.Client, id string, baselineEnd time.Time) (s sample) {
	read := func(o client.LogOptions, limit int64) string {
		o.Timestamps = true
		log, err := c.InstanceLogs(ctx, id, o, client.Once())
		if err != nil {
			return ""
		}
		defer log.Close() //nolint:errcheck // only read

		text, _ := io.ReadAll(io.LimitReader(log, limit))
		return string(text)
	}

	s.tail = read(client.LogOptions{Tail: tailLines}, tailBytes)
	if s.tail != "" && !baselineEnd.IsZero() {
		// With an offset and a tail, the node sends one chunk, and not everything since that time.
		s.earlier = read(client.LogOptions{Since: baselineEnd.Add(-baselineSpan), Offset: 1, Tail: 1}, baselineBytes)
	}
	return s
}

// mostFrequent ranks the shapes that repeat in the tails, and that no instance has printed during the baseline. If no
// line is known to be older than the baseline's end, any shape might be routine, so only errors count.
func mostFrequent(samples []sample, baselineEnd time.Time) (best *FrequentLine) {
	routine, hasBaseline := routineShapes(samples, baselineEnd)

	for shape, l := range countShapes(samples, baselineEnd) {
		l.IsNew = hasBaseline
		l.isError = errorWords.MatchString(l.Text)

		isRepeatedError := l.isError && l.Count > 1
		isRepeatedNew := l.IsNew && l.Count > len(samples) // each added instance prints its startup lines once
		isCandidate := !routine[shape] && (isRepeatedError || isRepeatedNew)
		if isCandidate && (best == nil || l.outranks(best)) {
			best = l
		}
	}
	return best
}

// outranks prefers errors, then frequent lines, and then later ones, because a traceback ends with its cause.
func (l *FrequentLine) outranks(other *FrequentLine) bool {
	switch {
	case l.isError != other.isError:
		return l.isError
	case l.Count != other.Count:
		return l.Count > other.Count
	}
	return l.position > other.position
}

// routineShapes returns the shapes of the baseline, and whether any line is older than its end.
func routineShapes(samples []sample, end time.Time) (shapes map[string]bool, hasOlder bool) {
	shapes = map[string]bool{}
	for _, s := range samples {
		for line := range strings.Lines(s.earlier + "\n" + s.tail) {
			at, text := cutStamp(line)
			if at.IsZero() || !at.Before(end) {
				continue
			}

			hasOlder = true
			if end.Sub(at) <= baselineSpan {
				shapes[shapeOf(text)] = true
			}
		}
	}
	return shapes, hasOlder
}

// countShapes counts the messages of the tails by shape, except those that are known to be older than a time.
func countShapes(samples []sample, since time.Time) map[string]*FrequentLine {
	byShape := map[string]*FrequentLine{}
	position := 0
	for _, s := range samples {
		for line := range strings.Lines(s.tail) {
			at, text := cutStamp(line)
			isOlder := !at.IsZero() && at.Before(since)
			if isOlder || !isMessage(text) {
				continue
			}

			shape := shapeOf(text)
			if byShape[shape] == nil {
				byShape[shape] = &FrequentLine{}
			}
			position++
			l := byShape[shape]
			l.Count++
			l.Text, l.position = text, position
		}
	}
	return byShape
}

// cutStamp splits a line into its time, which is zero if it is unknown, and its text without colors.
func cutStamp(line string) (at time.Time, text string) {
	stamp, text, _ := strings.Cut(line, " ")
	at, _ = time.Parse(time.RFC3339, stamp)
	text = colorCode.ReplaceAllString(text[:min(len(text), comparedBytes)], "")
	return at, strings.TrimRightFunc(text, unicode.IsSpace)
}

var (
	// errorWords does not match a field such as error=nil or "error":null.
	errorWords = regexp.MustCompile(`(?i)error([ :\]]|",|$)|exception|fail(ed|ure)|refused|denied|timed out|too many|cannot|unable|out of `)
	// accessLine matches the common log format, whose lines show the symptom but never its cause.
	accessLine = regexp.MustCompile(`HTTP/[\d.]+" \d{3}`)
	// variable matches a number, an ID or a part of a timestamp, with the spaces that align it.
	variable = regexp.MustCompile(` *[\w.-]*\d[\w.-]*`)
)

// isMessage is false for access lines, and for the frames, headings and rules of a stack trace.
func isMessage(text string) bool {
	if !strings.ContainsFunc(text, unicode.IsLetter) {
		return false
	}
	isIndented := text[0] == ' ' || text[0] == '\t'
	return !isIndented && !strings.HasSuffix(text, ":") && !accessLine.MatchString(text)
}

func shapeOf(text string) string { return variable.ReplaceAllString(text, "#") }
