package turnjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
)

var frameMembers = []string{"to", "body", "text", "base64"}

// OpenFields returns the members of an opening turn that describe its cause.
func (r *Request) OpenFields(listener string) []byte {
	return appendListener(r.fieldsAs(durablekeys.KindOpen), listener)
}

// FrameFields returns the members of a frame's turn that describe its cause. A text must be valid UTF-8.
func FrameFields(listener string, f durablekeys.Frame) []byte {
	b := append(make([]byte, 0, 256+2*len(f.Data)), `"kind":"frame","method":"","path":"","query":"","headers":{}`...)
	b = append(appendListener(b, listener), `,"body":`...)
	if f.IsBinary {
		return append(base64.StdEncoding.AppendEncode(append(b, `null,"text":null,"base64":"`...), f.Data), '"')
	}

	if json.Valid(f.Data) {
		b = append(b, f.Data...)
	} else {
		b = append(b, "null"...)
	}
	return valuejson.AppendString(append(b, `,"text":`...), string(f.Data))
}

// CloseFields returns the members of a closing turn that describe its cause.
func CloseFields(listener string, why durablekeys.Reason) []byte {
	b := appendListener(ScheduledFields(durablekeys.KindClose, "null"), listener)
	return valuejson.AppendString(append(b, `,"reason":`...), string(why))
}

func appendListener(b []byte, id string) []byte {
	return valuejson.AppendString(append(b, `,"listener":`...), id)
}

// readListeners reads the members publish, close and attachment.
func (r *Reply) readListeners(o object) (err error) {
	if r.Attachment = o["attachment"]; len(r.Attachment) > durablekeys.MaxAttachment {
		return fmt.Errorf("the attachment has %d bytes; at most %d are allowed", len(r.Attachment), durablekeys.MaxAttachment)
	}

	if !isZero(o["close"]) {
		if r.Close, err = parseListeners(o["close"]); err != nil || len(r.Close) > durablekeys.MaxClose {
			return fmt.Errorf("close must be a list of up to %d listeners, as in a turn's field listener", durablekeys.MaxClose)
		}
	}
	return r.readPublish(o["publish"])
}

func (r *Reply) readPublish(list []byte) error {
	if isZero(list) {
		return nil
	}
	if list[0] != '[' {
		return errors.New(`publish must be a list, such as [{"body": 1}]`)
	}

	count, size := 0, 0
	for item := range valuejson.Items(list) {
		count++
		f, isForNobody, err := parseFrame(item)
		if err != nil {
			return fmt.Errorf("in frame %d of publish, %w", count, err)
		}

		size += len(f.Data) + len(f.To)*idLength
		if count > durablekeys.MaxPublish || size > durablekeys.MaxPublishSize {
			return fmt.Errorf("it publishes more than %d frames or %d bytes", durablekeys.MaxPublish, durablekeys.MaxPublishSize)
		}
		if !isForNobody {
			r.Publish = append(r.Publish, f)
		}
	}
	return nil
}

// parseFrame reads an item of publish. Only one without the member to is for everybody: null may come from a failed lookup.
func parseFrame(text []byte) (f durablekeys.AddressedFrame, isForNobody bool, err error) {
	o, err := parseObject("the frame", text, frameMembers)
	if err != nil {
		return f, false, err
	}

	body, contentType, err := bodyOf(o)
	switch f.Frame = asFrame(body, contentType); {
	case err != nil:
		return f, false, err
	case len(f.Data) == 0:
		return f, false, errors.New("there is no body, text or base64")
	case len(f.Data) > durablekeys.MaxFrame:
		return f, false, fmt.Errorf("there are %d bytes; at most %d are allowed", len(f.Data), durablekeys.MaxFrame)
	}

	for name, to := range valuejson.Members(text) {
		if !strings.EqualFold(valuejson.Unquote(name), "to") {
			continue
		}
		if f.To, err = parseListeners(to); err != nil {
			return f, false, errors.New("to must be a listener, as in a turn's field listener, or a list of them; omit it to reach all listeners")
		}
		isForNobody = isForNobody || len(f.To) == 0
	}
	return f, isForNobody, nil
}

// asFrame returns the result of [bodyOf] as a frame.
func asFrame(body []byte, contentType string) durablekeys.Frame {
	return durablekeys.Frame{Data: body, IsBinary: contentType == binaryType || !utf8.Valid(body)}
}

// parseListeners reads one ID or a list of them, and returns each once.
func parseListeners(text []byte) (ids []string, err error) {
	switch text[0] {
	case '"':
		ids = []string{valuejson.Unquote(text)}
	case '[':
		err = json.Unmarshal(text, &ids)
	default:
		err = errors.New("it is no list")
	}

	if slices.ContainsFunc(ids, func(id string) bool { return !isID(id) }) {
		err = errors.New("it has another text than an ID")
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// FitListeners refuses what a turn of a kind may not reply about listeners, and adds what its status and body mean for its own
// listener, if it has one. handles is that of the version which has replied.
func (r *Reply) FitListeners(handles []string, kind, listener string) error {
	if kind != durablekeys.KindOpen && kind != durablekeys.KindFrame {
		if !isZero(r.Attachment) && kind != durablekeys.KindClose {
			return errors.New("it has an attachment, which only the reply to open or frame may have")
		}
		r.Attachment = nil
	}

	namesOwn := func(f durablekeys.AddressedFrame) bool { return slices.Contains(f.To, listener) }
	switch {
	case r.HasListeners() && !slices.Contains(handles, fsm.HandlesListeners):
		return errors.New("it has publish or close, but its version does not handle listeners; add `handles: [listeners]` to the template, or listeners to the handles that it has, or deploy with --handles listeners")
	case listener != "" && r.Defers:
		return errors.New("it has defer, but a listener has no response to wait for; publish to it instead")
	case kind == durablekeys.KindOpen && (slices.Contains(r.Close, listener) || slices.ContainsFunc(r.Publish, namesOwn)):
		return errors.New("it publishes to the listener that it opens, or closes it; reply with a body for its first frame, or with status 403 to refuse it")
	case kind == durablekeys.KindOpen:
		r.Accepts = r.Read == nil && r.Status < http.StatusMultipleChoices
	case kind == durablekeys.KindFrame && len(r.body.Data) > 0:
		r.Publish = append(r.Publish, durablekeys.AddressedFrame{Frame: r.body, To: []string{listener}})
	}
	return nil
}

// ProgressOf returns the JSON in a line of a task's response, or nil if that is too long, or no object with only the member progress.
func ProgressOf(line []byte) []byte {
	if len(line) > durablekeys.MaxFrame {
		return nil
	}
	return progressIn(line)
}

func progressIn(line []byte) []byte {
	var only struct{ Progress json.RawMessage }
	line = bytes.TrimSpace(withoutMark(line))
	if !utf8.Valid(line) || json.Unmarshal(line, &only) != nil || only.Progress == nil {
		return nil
	}
	return onlyMember(line)
}

// blameProgress replaces the error of a task's reply that begins with progress which was not passed on.
func blameProgress(reply []byte, err error) error {
	if line, _, _ := bytes.Cut(reply, []byte("\n")); progressIn(line) == nil {
		return err
	}
	return fmt.Errorf("a line of progress may have at most %d bytes, and a line break and the reply must follow it", durablekeys.MaxFrame)
}

// ProgressFrame returns what listeners get for a run's numberth line of progress.
func ProgressFrame(t *durablekeys.WaitingTask, number int, progress []byte) []byte {
	b := valuejson.AppendString([]byte(`{"name":`), t.Name)
	return fmt.Appendf(b, `,"attempt":%d,"number":%d,"progress":%s}`, t.Used+1, number, progress)
}
