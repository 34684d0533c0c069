package durablecmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// shownDifferences is how many values of a key a dry run prints, unless -o asks for all.
const shownDifferences = 10

// keyDifference is how a key would change.
type keyDifference struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Revision is the live key's; 0 if it does not exist. IsBusy says that it was written while its pages were read.
	Revision uint64 `json:"revision"`
	IsBusy   bool   `json:"busy,omitempty"`

	Values []valueDifference `json:"values,omitempty"`
	// Index names each entry by its index and its at. Its JSON is its body, or null.
	Index     []valueDifference `json:"index,omitempty"`
	LiveAlarm time.Time         `json:"liveAlarm,omitzero"`
	NewAlarm  time.Time         `json:"newAlarm,omitzero"`
}

// valueDifference has the JSON of a value on both sides; "" where it is absent.
type valueDifference struct {
	Name string `json:"name"`
	Live string `json:"live,omitempty"`
	New  string `json:"new,omitempty"`
}

// dryRun prints how keys would change.
type dryRun struct {
	out      *output.Printer
	importer *Importer
	// keepsLive says that keys which exist would be skipped.
	keepsLive bool

	different, same, skipped int
}

func (d *dryRun) add(ctx context.Context, w *durablekeys.Whole) error {
	_, erased, err := d.importer.splitErased(ctx, []replacement{{Whole: *w}})
	d.importer.Erased = append(d.importer.Erased, erased...)
	if err != nil || len(erased) > 0 {
		return err
	}

	diff, err := compare(ctx, d.importer, w)
	switch {
	case err != nil:
		return err
	case d.keepsLive && diff.Revision != 0:
		d.skipped++
		return nil
	case len(diff.Values)+len(diff.Index) == 0 && diff.LiveAlarm.Equal(diff.NewAlarm):
		d.same++
		return nil
	}

	d.different++
	d.out.Progress("")
	return d.out.Report(d.out.Stdout, diff, w.Key, d.describe(w.Key, diff))
}

func (d *dryRun) summary() string {
	text := fmt.Sprintf("dry run: %s would change, %d would stay the same", format.Count(d.different, "key"), d.same)
	if d.keepsLive {
		text += fmt.Sprintf(", and %d exist and would be skipped", d.skipped)
	}
	return text
}

func (d *dryRun) describe(key string, diff *keyDifference) string {
	lines := []string{output.Abbreviate(key)}
	if diff.IsBusy {
		lines[0] += " (it was written during the comparison)"
	}

	isWide := d.out.Format == "wide"
	shown := func(json string) string { return output.EscapeField(abbreviateJSON(json, isWide)) }
	all := slices.Concat(diff.Values, diff.Index)
	for n, v := range all {
		if n == shownDifferences && !isWide {
			lines = append(lines, fmt.Sprintf("  and %d more; -o wide shows all", len(all)-n))
			break
		}

		name := output.Abbreviate(v.Name)
		if n >= len(diff.Values) {
			name = "(index " + name + ")"
		}
		lines = append(lines, differenceLine(name, shown(v.Live), shown(v.New)))
	}

	if !diff.LiveAlarm.Equal(diff.NewAlarm) {
		lines = append(lines, differenceLine("(alarm)", alarmText(diff.LiveAlarm), alarmText(diff.NewAlarm)))
	}
	return strings.Join(lines, "\n") + "\n"
}

func differenceLine(name, live, next string) string {
	switch {
	case live == "":
		return "  + " + name + ": " + next
	case next == "":
		return "  - " + name + ": " + live
	}
	return "  ~ " + name + ": " + live + " -> " + next
}

func alarmText(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(time.RFC3339Nano)
}

// compare reads a live key, and returns how it differs from w.
func compare(ctx context.Context, m *Importer, w *durablekeys.Whole) (*keyDifference, error) {
	diff := &keyDifference{NewAlarm: w.Alarm}
	diff.Key, diff.KeyBase64 = textOrBase64(w.Key)
	liveValues, liveIndex, err := diff.readLive(ctx, m.Client, m.Group, w.Key)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(liveIndex, func(name, _ string) bool {
		index, _, _ := strings.Cut(name, " ")
		return slices.Contains(m.keptIndexes, index) && replacement{Whole: *w}.keeps(index)
	})

	var index []durablekeys.Value
	for _, e := range w.Index {
		name, body := nameAndBody(e.Index, string(e.At), string(e.Body))
		index = append(index, durablekeys.Value{Name: name, JSON: []byte(body)})
	}

	diff.Values, diff.Index = differences(liveValues, w.Values), differences(liveIndex, index)
	return diff, nil
}

// nameAndBody describes an index entry as a value.
func nameAndBody(index, at, body string) (name, json string) {
	return index + " " + at, cmp.Or(body, "null")
}

// differences compares live values, which it consumes, with new ones. Values that are only spelled differently are the same.
func differences(live map[string]string, values []durablekeys.Value) (list []valueDifference) {
	for _, v := range values {
		old := live[v.Name]
		delete(live, v.Name)
		if old != string(v.JSON) && !bytes.Equal(durablekeys.Shorten([]byte(old)), durablekeys.Shorten(v.JSON)) {
			list = append(list, valueDifference{Name: v.Name, Live: old, New: string(v.JSON)})
		}
	}
	for name := range maps.Keys(live) {
		list = append(list, valueDifference{Name: name, Live: live[name]})
	}

	slices.SortFunc(list, func(a, b valueDifference) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// readLive returns the values and the index entries of the live key, and notes its revision and alarm.
func (d *keyDifference) readLive(ctx context.Context, c *client.Client, group, key string) (values, index map[string]string, _ error) {
	values, index = map[string]string{}, map[string]string{}
	for cursor := ""; ; {
		page, err := c.GetDurableKey(ctx, group, key, "", client.WithLimit(command.MaxPage), client.WithCursor(cursor))
		if client.CodeOf(err) == fsm.NotFound {
			d.IsBusy = cursor != ""
			return values, index, nil
		}
		if err != nil {
			return nil, nil, err
		}

		d.IsBusy = d.IsBusy || (cursor != "" && page.Revision != d.Revision)
		d.Revision = page.Revision
		if page.Alarm != nil {
			d.LiveAlarm = page.Alarm.At
		}
		for _, v := range page.Values {
			values[v.Name] = v.JSON
		}
		for _, e := range page.Index {
			name, body := nameAndBody(e.Index, e.At, e.JSON)
			index[name] = body
		}

		if cursor = page.Next; cursor == "" {
			return values, index, nil
		}
	}
}
