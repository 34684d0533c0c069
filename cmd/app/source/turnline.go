package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/termtext"
)

// turnLine describes a turn in one line, such as: turn anna: POST /carts/anna/items → 200; set items = ["tea"].
func turnLine(o turns.Outcome) string {
	c, result := o.Cause, strconv.Itoa(o.Status)
	switch {
	case o.Result == durablekeys.TurnUnknown:
		result += ", but its commit was not confirmed"
	case o.Err != nil:
		result = "failed: " + o.Err.Error()
	case o.GaveUp:
		result = "gave up: " + shorten(o.Ending)
	case o.Ending != "":
		result = "result " + shorten(compact([]byte(o.Ending)))
	case o.Status == 0:
		result = "replayed; no change"
	case o.Effects.Defers:
		result = strings.TrimSuffix("deferred; "+describeEffects(o.Effects), "; ")
	case turnjson.IsFailure(o.Response) && (c.Method == "" || c.Kind == durablekeys.KindOpen): // no client shows this response
		result = strings.TrimSuffix(result+"; no change: "+firstLineOfBody(o.Response), ": ")
	default:
		result += "; " + cmp.Or(describeEffects(o.Effects), "no change")
	}
	return termtext.Field(fmt.Sprintf("turn %s: %s → %s", shorten(o.Key), describeCause(c, o.Fields), result))
}

// firstLineOfBody returns that of a response. In an error of dev, the program's output follows it, which is on the screen already.
func firstLineOfBody(response []byte) string {
	_, body, _ := bytes.Cut(response, []byte("\r\n\r\n"))
	line, _, _ := bytes.Cut(body, []byte("\n"))
	return fmt.Sprintf("%.500s", line)
}

// describeCause adds to a cause what the history leaves out: a frame, or the error in a result.
func describeCause(c turnjson.Cause, fields []byte) string {
	switch {
	case c.Kind == durablekeys.KindFrame:
		return c.String() + ": " + describeFrame(turnjson.FrameOf(fields))
	case c.Kind == durablekeys.KindResult && c.Error != "":
		return fmt.Sprintf("%s (error: %s)", c, shorten(c.Error))
	}
	return c.String()
}

func describeEffects(e entries.Effects) string {
	var set, deleted, receivers, parts []string
	for _, v := range e.Values {
		if v.JSON == nil {
			deleted = append(deleted, shorten(v.Name))
		} else {
			set = append(set, shorten(v.Name)+" = "+shorten(compact(v.JSON)))
		}
	}
	for _, m := range e.Send {
		to := shorten(m.To)
		if m.Group != "" {
			to += " in group " + m.Group
		}
		receivers = append(receivers, to+describeDue(m.At, m.Delay))
	}

	if len(set) > 0 {
		parts = append(parts, "set "+abridge(set))
	}
	if len(deleted) > 0 {
		parts = append(parts, "deleted "+abridge(deleted))
	}
	parts = append(parts, describeIndexes(e.Index)...)
	switch {
	case e.Alarm == nil:
	case e.Alarm.Cancel:
		parts = append(parts, "alarm cancelled")
	default:
		parts = append(parts, "alarm"+cmp.Or(describeDue(e.Alarm.At, e.Alarm.Delay), " now"))
	}
	if len(receivers) > 0 {
		parts = append(parts, "sent to "+abridge(receivers))
	}
	if len(e.Respond) > 0 {
		parts = append(parts, fmt.Sprintf("late responses: %d", len(e.Respond)))
	}
	return strings.Join(slices.Concat(parts, describeTasks(e), describePublication(e)), "; ")
}

// describeIndexes returns what a turn does to its key's index entries. The change may be nil.
func describeIndexes(c *entries.IndexChange) (parts []string) {
	if c == nil {
		return nil
	}

	atByIndex := map[string][]string{}
	for _, e := range c.Entries() {
		atByIndex[e.Index] = append(atByIndex[e.Index], string(e.At))
	}

	var listed, removed []string
	for _, index := range c.Indexes {
		switch at := atByIndex[index]; len(at) {
		case 0:
			removed = append(removed, index)
		case 1:
			listed = append(listed, index+" at "+shorten(at[0]))
		default:
			listed = append(listed, fmt.Sprintf("%s (%d entries)", index, len(at)))
		}
	}

	if len(listed) > 0 {
		parts = append(parts, "in index "+abridge(listed))
	}
	if len(removed) > 0 {
		parts = append(parts, "not in index "+abridge(removed))
	}
	return parts
}

func describeTasks(e entries.Effects) (parts []string) {
	var cancelled, started []string
	for _, name := range e.Cancel {
		cancelled = append(cancelled, turnjson.DescribeTask(name))
	}
	for _, t := range e.Tasks {
		started = append(started, turnjson.DescribeTask(t.Name))
	}

	if len(cancelled) > 0 {
		parts = append(parts, "cancelled "+abridge(cancelled))
	}
	if len(started) > 0 {
		parts = append(parts, "started "+abridge(started))
	}
	return parts
}

// describePublication returns what a turn does to its key's listeners.
func describePublication(e entries.Effects) (parts []string) {
	var frames []string
	for _, f := range e.Publish {
		text := describeFrame(f.Frame)
		if len(f.To) > 0 {
			text += " to " + describeListeners(f.To...)
		}
		frames = append(frames, text)
	}

	if e.Attachment != nil {
		parts = append(parts, "attached "+shorten(compact(e.Attachment)))
	}
	if len(frames) > 0 {
		parts = append(parts, "published "+abridge(frames))
	}
	if len(e.Close) > 0 {
		parts = append(parts, "closed "+describeListeners(e.Close...))
	}
	return parts
}

func describeFrame(f durablekeys.Frame) string {
	if f.IsBinary {
		return format.Count(len(f.Data), "byte")
	}
	return shorten(string(f.Data))
}

// describeListeners names one listener, and counts several.
func describeListeners(ids ...string) string {
	if len(ids) > 1 {
		return format.Count(len(ids), "listener")
	}
	return turnjson.DescribeListener(ids[0])
}

// describeDue returns when an alarm or a message is due, after a space; "" for at once.
func describeDue(at time.Time, delay time.Duration) string {
	switch {
	case !at.IsZero():
		return " at " + at.UTC().Format(time.RFC3339)
	case delay > 0:
		return " in " + delay.String()
	}
	return ""
}

func compact(value []byte) string {
	var b bytes.Buffer
	_ = json.Compact(&b, value) // a committed value is valid
	return b.String()
}

func shorten(text string) string { return turnjson.Abbreviate(text) }
