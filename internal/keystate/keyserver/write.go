package keyserver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/keystate"
)

// writeBody is the body of a write. It accepts all fields of a read, so that a program can send back what it has read.
type writeBody struct {
	Revision field `json:"revision"`
	Values   field `json:"values"`
	Alarm    field `json:"alarm"`
	More     bool  `json:"more"`
}

// field is the JSON of a field that a write may have once; nil if it is missing.
type field []byte

// UnmarshalJSON implements [json.Unmarshaler].
func (f *field) UnmarshalJSON(value []byte) error {
	if *f != nil {
		return errors.New("it has revision, values or alarm twice")
	}
	*f = bytes.Clone(value)
	return nil
}

const writeHint = `send JSON such as {"revision": 7, "values": {"high": 130}, "alarm": 60}`

// parseChange reads the body of a write. The result does not point into it.
func parseChange(body []byte) (change keystate.Change, err error) {
	var w writeBody
	if err := decode(body, &w); err != nil {
		return change, invalid("the body is not a write: %.200s", err).WithHint(writeHint)
	}

	if change.Revision, err = parseRevision(w.Revision); err != nil {
		return change, err
	}
	if change.Values, err = parseValues(w.Values); err != nil {
		return change, err
	}
	change.Alarm, err = parseAlarm(w.Alarm)
	return change, err
}

// decode is strict, because a field with a misspelt name would be a write that is acknowledged and lost.
func decode(body []byte, w *writeBody) error {
	body = bytes.TrimPrefix(body, []byte("\uFEFF")) // the byte order mark of .NET's and PowerShell's writers
	if !utf8.Valid(body) {
		return errors.New("it is not valid UTF-8")
	}

	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(w)
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		return fmt.Errorf("%s cannot be a JSON %s", cmp.Or(wrong.Field, "it"), wrong.Value)
	}
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("it is empty")
	case err == nil && len(bytes.TrimSpace(body[d.InputOffset():])) > 0:
		return errors.New("it has text after its JSON")
	}
	return err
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
func parseAlarm(value []byte) (*keystate.AlarmChange, error) {
	switch {
	case value == nil:
		return nil, nil
	case isNull(value):
		return &keystate.AlarmChange{Cancel: true}, nil
	case value[0] == '"':
		return parseAlarmTime(value)
	}

	seconds, err := strconv.ParseFloat(string(value), 64)
	switch {
	case err != nil:
		return nil, invalid("the alarm %.64s is neither a delay nor a time", value).WithHint(alarmHint)
	case seconds > keystate.MaxDelay.Seconds(): // a Unix time, most likely
		return nil, invalid("the alarm's delay of %.64s seconds is more than ten years", value).WithHint(alarmHint)
	}
	return &keystate.AlarmChange{Delay: time.Duration(max(seconds, 0) * float64(time.Second))}, nil
}

// timeLayouts are RFC 3339, and what strftime's %z, PostgreSQL and Java make of it. Each also accepts fractions of seconds.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00"}

// zeroTime begins what Go and .NET write for a time that was never set.
const zeroTime = "0001-01-01T00:00:00"

// parseAlarmTime returns nil for the zero time: a program that has read no alarm into a struct sends that back.
func parseAlarmTime(value []byte) (*keystate.AlarmChange, error) {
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
			return &keystate.AlarmChange{At: at}, nil
		}
	}
	return nil, invalid("the alarm %.64s is not a time with a zone", value).WithHint(alarmHint)
}
