package durablecmd

import (
	"bytes"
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

	Values    []valueDifference `json:"values,omitempty"`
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
	out    *output.Printer
	client *client.Client
	group  string
	// keepsLive says that keys which exist would be skipped.
	keepsLive bool

	different, same, skipped int
}

func (d *dryRun) add(ctx context.Context, w *durablekeys.Whole) error {
	diff, err := compare(ctx, d.client, d.group, w)
	switch {
	case err != nil:
		return err
	case d.keepsLive && diff.Revision != 0:
		d.skipped++
		return nil
	case len(diff.Values) == 0 && diff.LiveAlarm.Equal(diff.NewAlarm):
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
	for n, v := range diff.Values {
		if n == shownDifferences && !isWide {
			lines = append(lines, fmt.Sprintf("  and %d more; -o wide shows all", len(diff.Values)-n))
			break
		}
		lines = append(lines, differenceLine(output.Abbreviate(v.Name), shown(v.Live), shown(v.New)))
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

// compare reads a live key, and returns how it differs from w. Values that are only spelled differently are the same.
func compare(ctx context.Context, c *client.Client, group string, w *durablekeys.Whole) (*keyDifference, error) {
	diff := &keyDifference{NewAlarm: w.Alarm}
	diff.Key, diff.KeyBase64 = textOrBase64(w.Key)
	live, err := diff.readLive(ctx, c, group, w.Key)
	if err != nil {
		return nil, err
	}

	for _, v := range w.Values {
		old := live[v.Name]
		delete(live, v.Name)
		if old != string(v.JSON) && !bytes.Equal(durablekeys.Shorten([]byte(old)), durablekeys.Shorten(v.JSON)) {
			diff.Values = append(diff.Values, valueDifference{Name: v.Name, Live: old, New: string(v.JSON)})
		}
	}
	for name := range maps.Keys(live) {
		diff.Values = append(diff.Values, valueDifference{Name: name, Live: live[name]})
	}

	slices.SortFunc(diff.Values, func(a, b valueDifference) int { return strings.Compare(a.Name, b.Name) })
	return diff, nil
}

// readLive returns the values of the live key, and notes its revision and alarm.
func (d *keyDifference) readLive(ctx context.Context, c *client.Client, group, key string) (map[string]string, error) {
	values := map[string]string{}
	for cursor := ""; ; {
		page, err := c.GetDurableKey(ctx, group, key, "", client.WithLimit(command.MaxPage), client.WithCursor(cursor))
		if client.CodeOf(err) == fsm.NotFound {
			d.IsBusy = cursor != ""
			return values, nil
		}
		if err != nil {
			return nil, err
		}

		d.IsBusy = d.IsBusy || (cursor != "" && page.Revision != d.Revision)
		d.Revision = page.Revision
		if page.Alarm != nil {
			d.LiveAlarm = page.Alarm.At
		}
		for _, v := range page.Values {
			values[v.Name] = v.JSON
		}

		if cursor = page.Next; cursor == "" {
			return values, nil
		}
	}
}
