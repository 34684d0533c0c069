package keyserver

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// writeBody has the JSON of a write's fields, as parts of its body. A missing field is nil.
type writeBody struct {
	revision, alarm []byte
	values          []durablekeys.Value
}

const writeHint = `send JSON such as {"revision": 7, "values": {"high": 130}, "alarm": 60}`

// parseChange reads the body of a write. The result does not point into it.
func parseChange(body []byte) (change durablekeys.Change, err error) {
	w, err := splitWrite(body)
	if err != nil {
		return change, err
	}

	if change.Revision, err = parseRevision(w.revision); err != nil {
		return change, err
	}
	if err := valuejson.SortValues(w.values); err != nil {
		return change, err
	}
	change.Values = valuejson.CopyValues(w.values)
	change.Alarm, err = valuejson.ParseAlarm(w.alarm)
	return change, err
}

// splitWrite finds the fields of a write. It accepts all fields of a read, so that a program can send back what it has read,
// and no others: a misspelt field would be acknowledged and lost. The last revision and alarm count, and all values.
func splitWrite(body []byte) (w writeBody, err error) {
	body = bytes.TrimPrefix(body, []byte("\uFEFF")) // the byte order mark of .NET's and PowerShell's writers
	body = bytes.TrimSpace(body)
	if err := valuejson.CheckObject(body); err != nil {
		return w, invalid("the body is not a write: %.200s", err).WithHint(writeHint)
	}

	for quoted, value := range valuejson.Members(body) {
		switch name := valuejson.Unquote(quoted); {
		case strings.EqualFold(name, "revision"):
			w.revision = value
		case strings.EqualFold(name, "alarm"):
			w.alarm = value
		case strings.EqualFold(name, "values"):
			if w.values, err = valuejson.AppendValues(w.values, value); err != nil {
				return w, err
			}
		case !strings.EqualFold(name, "more"):
			return w, invalid("the body is not a write: unknown field %.64q", name).WithHint(writeHint)
		}
	}
	return w, nil
}

// parseRevision also accepts 7.0, which clients send back that read all numbers as floats.
func parseRevision(value []byte) (uint64, error) {
	if value == nil || valuejson.IsNull(value) {
		return 0, invalid("the write lacks the revision that was read").WithHint(writeHint)
	}
	if revision, err := strconv.ParseUint(string(value), 10, 64); err == nil {
		return revision, nil
	}

	const exactBelow = 1 << 53
	n, err := strconv.ParseFloat(string(value), 64)
	if err != nil || n < 0 || n >= exactBelow || n != math.Trunc(n) {
		return 0, invalid("the revision must be the whole number that was read, not %.64s", value).WithHint(writeHint)
	}
	return uint64(n), nil
}
