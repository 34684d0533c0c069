package accesslog

import (
	"bytes"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// The fields of a line, which tabs separate. Later versions may only add to the end.
const (
	fieldTime     = iota // in nanoseconds of Unix time
	fieldDuration        // in microseconds
	fieldStatus
	fieldBytes
	fieldSkipped
	fieldClient
	fieldUser
	fieldMethod
	fieldHost
	fieldPath
	fieldInstance
	fieldReason
	fieldUserAgent
	fieldShard // empty for none; lines of release 0.5.0 and earlier end before it
	fieldTrace // lines of release 0.7.0 and earlier end before it
	fieldTurn
	numFields
)

const (
	maxPath = 1024
	maxText = 256
)

func appendLine(b []byte, at, skipped int64, r *proxy.AccessRecord) []byte {
	for _, n := range [...]int64{at, r.Duration.Microseconds(), int64(r.Status), r.Bytes, skipped} {
		b = append(strconv.AppendInt(b, n, 10), '\t')
	}
	b = append(r.Client.WithZone("").AppendTo(b), '\t')

	b = appendText(b, r.User, maxText)
	b = appendText(b, r.Method, maxText)
	b = appendText(b, r.Host, maxText)
	b = appendText(b, r.Path, maxPath)
	b = appendText(b, r.Instance, maxText)
	b = appendText(b, r.Reason, maxText)
	b = appendText(b, r.UserAgent, maxText)
	if r.HasShard {
		b = strconv.AppendInt(b, int64(r.Shard), 10)
	}
	b = appendText(append(b, '\t'), r.TraceID, maxText)
	b = appendText(b, r.TurnID, maxText)

	b[len(b)-1] = '\n'
	return b
}

// appendText appends a field and its tab. Control characters become spaces, so that no client can forge a field or a line.
func appendText[T string | []byte](b []byte, text T, limit int) []byte {
	from := len(b)
	b = append(b, text[:min(len(text), limit)]...)
	for k := from; k < len(b); k++ {
		if b[k] < ' ' {
			b[k] = ' '
		}
	}
	return append(b, '\t')
}

// line is a record as it is stored.
type line [numFields][]byte

// parse splits a line without its line feed, and reports whether it has the fields that every release writes.
func (l *line) parse(text []byte) bool {
	for k := range l {
		var hasMore bool
		l[k], text, hasMore = bytes.Cut(text, []byte("\t"))
		if !hasMore && k < fieldUserAgent {
			return false
		}
	}
	return l.number(fieldTime) > 0
}

// number is 0 for a damaged field.
func (l *line) number(field int) int64 {
	n, _ := strconv.ParseInt(string(l[field]), 10, 64)
	return n
}

// shard is nil for a request without one.
func (l *line) shard() *int {
	n, err := strconv.Atoi(string(l[fieldShard]))
	if err != nil {
		return nil
	}
	return &n
}

func (l *line) record(node string) client.AccessRecord {
	return client.AccessRecord{
		Time: time.Unix(0, l.number(fieldTime)).UTC(), Node: node, Client: string(l[fieldClient]), User: string(l[fieldUser]),
		Method: string(l[fieldMethod]), Host: string(l[fieldHost]), Path: string(l[fieldPath]),
		Status: int(l.number(fieldStatus)), Bytes: l.number(fieldBytes), DurationMs: float64(l.number(fieldDuration)) / 1000,
		Instance: string(l[fieldInstance]), Reason: string(l[fieldReason]), UserAgent: string(l[fieldUserAgent]), Skipped: l.number(fieldSkipped),
		Shard: l.shard(), TraceID: string(l[fieldTrace]), TurnID: string(l[fieldTurn]),
	}
}
