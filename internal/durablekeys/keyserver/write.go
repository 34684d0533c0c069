package keyserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/durablekeys"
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
	if err := sortValues(w.values); err != nil {
		return change, err
	}
	change.Values = copyValues(w.values)
	change.Alarm, err = parseAlarm(w.alarm)
	return change, err
}

// splitWrite finds the fields of a write. It accepts all fields of a read, so that a program can send back what it has read,
// and no others: a misspelt field would be acknowledged and lost. The last revision and alarm count, and all values.
func splitWrite(body []byte) (w writeBody, err error) {
	body = bytes.TrimPrefix(body, []byte("\uFEFF")) // the byte order mark of .NET's and PowerShell's writers
	body = bytes.TrimSpace(body)
	if err := checkObject(body); err != nil {
		return w, invalid("the body is not a write: %.200s", err).WithHint(writeHint)
	}

	for quoted, value := range members(body) {
		switch name := unquote(quoted); {
		case strings.EqualFold(name, "revision"):
			w.revision = value
		case strings.EqualFold(name, "alarm"):
			w.alarm = value
		case strings.EqualFold(name, "values"):
			if w.values, err = appendValues(w.values, value); err != nil {
				return w, err
			}
		case !strings.EqualFold(name, "more"):
			return w, invalid("the body is not a write: unknown field %.64q", name).WithHint(writeHint)
		}
	}
	return w, nil
}

// checkObject refuses a text that is neither a JSON object nor null.
func checkObject(text []byte) error {
	switch {
	case len(text) == 0:
		return errors.New("it is empty")
	case !utf8.Valid(text):
		return errors.New("it is not valid UTF-8")
	case !json.Valid(text):
		return json.Unmarshal(text, new(any)) // only for the reason
	case text[0] != '{' && !isNull(text):
		return errors.New("it is not a JSON object")
	}
	return nil
}

func isNull(value []byte) bool { return string(value) == "null" }

// parseRevision also accepts 7.0, which clients send back that read all numbers as floats.
func parseRevision(value []byte) (uint64, error) {
	if value == nil || isNull(value) {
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

const alarmHint = `give a delay in seconds, a time such as "2027-01-03T10:00:00Z", or null to cancel it`

// parseAlarm returns nil if the write leaves the alarm unchanged.
func parseAlarm(value []byte) (*durablekeys.AlarmChange, error) {
	switch {
	case value == nil:
		return nil, nil
	case isNull(value):
		return &durablekeys.AlarmChange{Cancel: true}, nil
	case value[0] == '"':
		return parseAlarmTime(value)
	}

	seconds, err := strconv.ParseFloat(string(value), 64)
	switch {
	case err != nil:
		return nil, invalid("the alarm %.64s is neither a delay nor a time", value).WithHint(alarmHint)
	case seconds > durablekeys.MaxDelay.Seconds(): // a Unix time, most likely
		return nil, invalid("the alarm's delay of %.64s seconds is more than ten years", value).WithHint(alarmHint)
	}
	return &durablekeys.AlarmChange{Delay: time.Duration(max(seconds, 0) * float64(time.Second))}, nil
}

// timeLayouts are RFC 3339, and what strftime's %z, PostgreSQL and Java make of it. Each also accepts fractions of seconds.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00"}

// zeroTime begins what Go and .NET write for a time that was never set.
const zeroTime = "0001-01-01T00:00:00"

// parseAlarmTime returns nil for the zero time: a program that has read no alarm into a struct sends that back.
func parseAlarmTime(value []byte) (*durablekeys.AlarmChange, error) {
	text := strings.Replace(unquote(value), " ", "T", 1)
	if strings.HasPrefix(text, zeroTime) {
		return nil, nil
	}

	for _, layout := range timeLayouts {
		at, err := time.Parse(layout, text)
		switch {
		case err != nil:
		case at.IsZero(): // in another zone
			return nil, nil
		default:
			return &durablekeys.AlarmChange{At: at}, nil
		}
	}
	return nil, invalid("the alarm %.64s is not a time with a zone", value).WithHint(alarmHint)
}
