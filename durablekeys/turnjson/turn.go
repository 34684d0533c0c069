package turnjson

import (
	"encoding/base64"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// noRequest has the members of a request for the other kinds of turn, so that a program can read them in any turn.
const noRequest = `"method":"","path":"","query":"","headers":{},"text":""`

// ScheduledFields returns the members that describe the cause of a turn which a key has scheduled for itself. body is JSON.
func ScheduledFields(kind, body string) []byte {
	return []byte(`"kind":"` + kind + `",` + noRequest + `,"body":` + body)
}

// MessageFields returns the members of a message's turn that describe its cause.
func MessageFields(from, body string) []byte {
	return append(fieldsFrom(durablekeys.KindMessage, from), body...)
}

// fieldsFrom returns the members of a turn that another key has caused, up to the value of its body.
func fieldsFrom(kind, from string) []byte {
	b := appendKey([]byte(`"kind":"`+kind+`",`+noRequest+`,`), "from", from)
	return append(b, `,"body":`...)
}

// AppendFromGroup adds the sender's group to the members of a message's or a question's turn.
func AppendFromGroup(fields []byte, group string) []byte {
	return valuejson.AppendString(append(fields, `,"fromGroup":`...), group)
}

// appendKey appends a member with a key. One that is not UTF-8 gets a second member, which has its bytes.
func appendKey(b []byte, name, key string) []byte {
	b = valuejson.AppendString(append(valuejson.AppendString(b, name), ':'), key)
	if utf8.ValidString(key) {
		return b
	}

	b = append(valuejson.AppendString(append(b, ','), name+"Base64"), `:"`...)
	return append(base64.StdEncoding.AppendEncode(b, []byte(key)), '"')
}

// Encode returns a turn as the program gets it. fields describe its cause.
func Encode(id, key string, now time.Time, fields []byte, v *entries.View) []byte {
	size := 256 + len(key) + len(fields) + v.Size() + len(v.Values)*len(`"":,`)
	b := valuejson.AppendString(append(make([]byte, 0, size), `{"id":`...), id)
	b = appendKey(append(b, ','), "key", key)
	b = appendTime(append(b, `,"time":`...), now)
	b = append(append(b, ','), fields...)
	if v.Attachment != "" {
		b = append(append(b, `,"attachment":`...), v.Attachment...)
	}
	b = appendTime(append(b, `,"alarm":`...), v.Alarm)
	b = appendValues(append(b, `,"values":`...), v)

	b = append(b, `,"folders":[`...)
	for n, folder := range v.Folders {
		b = valuejson.AppendString(appendComma(b, n), folder)
	}

	b = append(b, `],"reads":[`...)
	for n, result := range v.Results {
		b = append(appendComma(b, n), result...)
	}
	return append(b, "]}"...)
}

// appendComma appends one before all items of a list but the first.
func appendComma(b []byte, n int) []byte {
	if n == 0 {
		return b
	}
	return append(b, ',')
}

func appendTime(b []byte, t time.Time) []byte {
	if t.IsZero() {
		return append(b, "null"...)
	}
	return append(t.UTC().AppendFormat(append(b, '"'), valuejson.TimeLayout), '"')
}

func appendValues(b []byte, v *entries.View) []byte {
	if v.IsTooLarge {
		return append(b, "null"...)
	}

	b = append(b, '{')
	for n, value := range v.Values {
		b = append(valuejson.AppendString(appendComma(b, n), value.Name), ':')
		b = append(b, value.JSON...)
	}
	return append(b, '}')
}

// PageResult returns the result of a read of values.
func PageResult(page durablekeys.Details) []byte {
	b := []byte(`{"values":{`)
	for n, value := range page.Values {
		b = append(valuejson.AppendString(appendComma(b, n), value.Name), ':')
		b = append(b, value.JSON...)
	}
	return append(strconv.AppendBool(append(b, `},"more":`...), page.HasMore), '}')
}
