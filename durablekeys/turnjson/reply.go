package turnjson

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
)

// Reply is what a program has replied to a turn.
type Reply struct {
	entries.Effects
	// Read, unless it is nil, asks for another run with one more result. Nothing else is set then.
	Read   *Read
	Status int
	// Response is the whole response in HTTP/1.1, or an [entries.Deferral].
	Response []byte
	// Result is JSON. It and Error end a task.
	Result []byte
	Error  string
	// RetryAfter is the least pause before a task's next attempt, and RetryReason describes the one that has failed. [ParseTaskReply]
	// sets them from retryAfter, which is the member's JSON.
	RetryAfter  time.Duration
	RetryReason string
	retryAfter  []byte
	// body is that of the response, and bodyType its default Content-Type.
	body     durablekeys.Frame
	bodyType string
	// hasStatus says that Status is not the default.
	hasStatus bool
	// hasEmptyRead says that the reply has a read that names nothing, and no effect or response beside it.
	hasEmptyRead bool
	// text is the whole reply.
	text []byte
}

// The members of a reply, and of the objects in it. A misspelt one would be acknowledged and lost, so no others are accepted.
var (
	replyMembers   = []string{"values", "index", "alarm", "cancelAlarm", "send", "tasks", "cancel", "result", "error", "retryAfter", "read", "defer", "respond", "publish", "close", "attachment", "status", "headers", "body", "text", "base64"}
	messageMembers = []string{"group", "to", "toBase64", "body", "delay", "at"}
	// anyJSON are the members whose values are the program's own.
	anyJSON = []string{"body", "result", "attachment"}
)

// object has the JSON of an object's members by name. It lacks those that are not set.
type object map[string][]byte

// parseObject splits valid JSON. Like encoding/json, it ignores the case of names.
func parseObject(what string, text []byte, allowed []string) (object, error) {
	if isUnset(text) {
		return nil, nil
	}
	if text[0] != '{' {
		return nil, fmt.Errorf("%s must be an object", what)
	}

	o := object{}
	for quoted, value := range valuejson.Members(text) {
		name := valuejson.Unquote(quoted)
		n := slices.IndexFunc(allowed, func(known string) bool { return strings.EqualFold(known, name) })
		switch {
		case n < 0:
			return nil, fmt.Errorf("%s has the unknown field %.40q; it may have %s", what, name, strings.Join(allowed, ", "))
		case o[allowed[n]] != nil:
			return nil, fmt.Errorf("%s has the field %s twice", what, allowed[n])
		case !isUnset(value), slices.Contains(anyJSON, allowed[n]) && !valuejson.IsNull(value): // an empty list is a body like any other
			o[allowed[n]] = value
		}
	}
	return o, nil
}

// isUnset reports whether valid JSON is what typed languages and PHP write for a field without a value.
func isUnset(value []byte) bool { return valuejson.IsNull(value) || valuejson.IsEmptyArray(value) }

// text returns a member that is a string, or "" if it is not set.
func (o object) text(name string) (string, error) {
	value := o[name]
	switch {
	case value == nil:
		return "", nil
	case value[0] != '"':
		return "", fmt.Errorf("%s must be a string", name)
	case durablekeys.HasUnpairedSurrogate(value):
		return "", fmt.Errorf("%s is not valid Unicode: it has an unpaired surrogate", name)
	}
	return valuejson.Unquote(value), nil
}

// bytes returns a member that is a string in base64.
func (o object) bytes(name string) ([]byte, error) {
	encoded, err := o.text(name)
	if err != nil {
		return nil, err
	}

	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, fmt.Errorf("%s is not valid base64", name)
	}
	return decoded, nil
}

// integer returns a member that is a whole number from 0 to a limit, or 0 if it is not set.
func (o object) integer(name string, most int) (int, error) {
	if o[name] == nil {
		return 0, nil
	}

	n, err := strconv.ParseFloat(string(o[name]), 64)
	if err != nil || n < 0 || n > float64(most) || n != math.Trunc(n) {
		return 0, fmt.Errorf("%s must be a whole number up to %d", name, most)
	}
	return int(n), nil
}

// ParseReply reads the body of a program's response to a turn. The result may point into it. A response's body may have
// maxResponse bytes.
func ParseReply(text []byte, maxResponse int) (*Reply, error) {
	text = bytes.TrimSpace(withoutMark(text))
	if valuejson.IsNull(text) {
		return nil, errors.New("it is null, as from a handler that returns nothing; reply with an object, which may be {}")
	}
	if string(text) != "[]" { // PHP's empty object
		if err := valuejson.CheckObject(text); err != nil {
			return nil, err
		}
	}
	o, err := parseObject("it", text, replyMembers)
	if err != nil {
		return nil, err
	}

	r := &Reply{text: text}
	if err := cmp.Or(r.readValues(o), r.readIndex(o), r.readAlarm(o), r.readMessages(o), r.readTasks(o), r.readListeners(o), r.readRead(o, text)); err != nil {
		return nil, err
	}
	hasResponse, err := r.readResponse(o, maxResponse)
	if err != nil {
		return nil, err
	}
	if err := r.readLate(o, hasResponse); err != nil {
		return nil, err
	}

	hasOthers := hasResponse || !r.IsEmpty()
	r.hasEmptyRead = r.Read == nil && !hasOthers && mentionsRead(o, text)
	if hasOthers && r.Read.mayBeZero() {
		r.Read = nil
	}
	if r.Read != nil && hasOthers {
		return nil, errors.New("it has read together with other fields, which would be lost: the turn runs again after a read")
	}
	return r, nil
}

func (r *Reply) readValues(o object) error {
	if o["values"] == nil {
		return nil
	}

	values, err := valuejson.AppendValues(nil, o["values"])
	if err != nil {
		return err
	}
	if err := valuejson.SortValues(values); err != nil {
		return err
	}

	r.Values = valuejson.CopyValues(values)
	return r.Check()
}

func (r *Reply) readAlarm(o object) (err error) {
	if string(o["alarm"]) != `""` {
		if r.Alarm, err = valuejson.ParseAlarm(o["alarm"]); err != nil {
			return err
		}
	}

	switch cancels := string(o["cancelAlarm"]); {
	case cancels == "" || cancels == "false":
	case cancels != "true":
		return errors.New("cancelAlarm must be true or false")
	case r.Alarm != nil:
		return errors.New("it has both alarm and cancelAlarm")
	default:
		r.Alarm = &durablekeys.AlarmChange{Cancel: true}
	}
	return nil
}

func (r *Reply) readMessages(o object) error {
	if o["send"] == nil {
		return nil
	}
	if o["send"][0] != '[' {
		return errors.New("send must be a list of messages")
	}

	bytes := 0
	for item := range valuejson.Items(o["send"]) {
		m, err := parseMessage(item)
		if err != nil {
			return fmt.Errorf("in message %d, %w", len(r.Send)+1, err)
		}

		r.Send = append(r.Send, m)
		bytes += len(m.JSON)
		if len(r.Send) > durablekeys.MaxSend || bytes > durablekeys.MaxRead {
			return fmt.Errorf("it sends more than %d messages or %d bytes", durablekeys.MaxSend, durablekeys.MaxRead)
		}
	}
	return nil
}

func parseMessage(text []byte) (m durablekeys.Message, err error) {
	o, err := parseObject("the message", text, messageMembers)
	if err != nil {
		return m, err
	}

	if m, err = parseAddressed(o, "to"); err != nil {
		return m, err
	}
	return m, readDue(&m, o)
}

// parseAddressed reads the receiver and the body of a message or a question. name is that of the member with the key.
func parseAddressed(o object, name string) (m durablekeys.Message, err error) {
	if m.To, err = receiverOf(o, name); err != nil {
		return m, err
	}

	if m.Group, err = o.text("group"); err != nil {
		return m, err
	}
	if m.Group != "" && !fsm.ValidName(m.Group) {
		return m, errors.New("group must be the name of a group")
	}

	m.JSON = o["body"]
	if m.JSON == nil {
		m.JSON = []byte("null")
	}
	if len(m.JSON) > durablekeys.MaxMessage {
		return m, fmt.Errorf("the body has %d bytes; at most %d are allowed", len(m.JSON), durablekeys.MaxMessage)
	}
	return m, nil
}

func receiverOf(o object, name string) (string, error) {
	to, textErr := o.text(name)
	raw, bytesErr := o.bytes(name + "Base64")
	if err := cmp.Or(textErr, bytesErr); err != nil {
		return "", err
	}

	to = cmp.Or(string(raw), to)
	if durablekeys.CheckKey(to) != nil {
		return "", fmt.Errorf("%s must be a key of 1 to %d bytes", name, durablekeys.MaxKey)
	}
	return to, nil
}

// parseDelay reads the delay of a message or a task. It is 0 if it is not set, or not above 0.
func parseDelay(value []byte) (time.Duration, error) {
	delay, err := valuejson.ParseAlarm(value)
	switch {
	case err != nil || (value != nil && value[0] == '"'):
		return 0, errors.New("delay must be a number of seconds, up to ten years")
	case delay == nil:
		return 0, nil
	}
	return delay.Delay, nil
}

func readDue(m *durablekeys.Message, o object) (err error) {
	if m.Delay, err = parseDelay(o["delay"]); err != nil {
		return err
	}
	if o["at"] == nil || string(o["at"]) == `""` {
		return nil
	}

	at, err := valuejson.ParseAlarm(o["at"])
	switch {
	case err != nil || o["at"][0] != '"':
		return errors.New("at must be a time with a zone, such as 2027-01-03T10:00:00Z")
	case at == nil: // the zero time
	case m.Delay != 0:
		return errors.New("there is both a delay and a time")
	default:
		m.At = at.At
	}
	return nil
}
