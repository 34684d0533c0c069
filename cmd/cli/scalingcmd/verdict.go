package scalingcmd

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// The most rows that `group why` prints of each sort. -o json has all of them.
	maxTotalRows, maxNamedRows, maxPeerRows, maxLimitRows = 12, 5, 3, 5
	// logsEvery is how often a watch reads the logs at most.
	logsEvery = 10 * time.Second
	// verdictWait bounds a watch's blocking read, because a verdict changes without any write to the state.
	verdictWait = "5s"
)

// verdictPrinter prints what is wrong with a group's requests and resources.
type verdictPrinter struct {
	out    *output.Printer
	client *client.Client
	group  string

	line       *logs.FrequentLine
	lineReadAt time.Time
}

// print writes nothing for a healthy group, or if the node has sent no verdict.
func (p *verdictPrinter) print(ctx context.Context, w io.Writer, v *client.Verdict) {
	if v == nil {
		return
	}
	near := nearLimits(v)
	if v.Symptom == "" && len(near) == 0 {
		return
	}

	if time.Since(p.lineReadAt) >= logsEvery && p.mayReadLogs(ctx) {
		p.line = logs.ReadFrequentLine(ctx, p.client, suspects(v, near), v.Since)
		p.lineReadAt = time.Now()
	}

	lines := [][2]string{{"symptom", v.Symptom}, {"since", p.out.Moment(v.Since)}, {"cause", v.Cause}, {"hint", withoutReferral(v.Hint, p.group)}}
	for _, r := range near {
		lines = append(lines, [2]string{"limit", describeUse(r)})
	}
	if p.line != nil {
		lines = append(lines, [2]string{"log", p.line.String()})
	}
	_, _ = fmt.Fprintln(w, output.Labeled(len("symptom  "), lines))

	if v.Symptom != "" {
		printRows(w, shownRows(v))
	}
}

// mayReadLogs asks whether the caller may read the group's logs, because the audit trail would record each refused read.
func (p *verdictPrinter) mayReadLogs(ctx context.Context) bool {
	caller, err := p.client.Whoami(ctx, client.Once())
	if err != nil {
		return false
	}

	scope, isAllowed := caller.Routes["get-instance-logs"]
	namesGroup := func(pattern string) bool {
		isMatch, _ := path.Match(pattern, p.group)
		return isMatch
	}
	return isAllowed && (len(scope.Names) == 0 || slices.ContainsFunc(scope.Names, namesGroup))
}

// withoutReferral removes the end of a finding's hint that refers to the very command that prints it.
func withoutReferral(hint, group string) string {
	hint, refers := strings.CutSuffix(hint, "paceline group why "+group)
	if !refers {
		return hint
	}
	return strings.TrimSuffix(strings.TrimSuffix(hint, ": "), "; details")
}

// nearLimits returns the first few resources that are near their limits.
func nearLimits(v *client.Verdict) (near []client.ResourceUse) {
	for _, r := range v.Resources {
		if r.Near && len(near) < maxLimitRows {
			near = append(near, r)
		}
	}
	return near
}

func describeUse(r client.ResourceUse) string {
	user := "instance " + output.ShortID(r.Instance)

	var text string
	switch r.Resource {
	case client.ResourceCPU:
		text = fmt.Sprintf("%s uses %d%% of its CPU", user, r.Used)
	case client.ResourceMemory, client.ResourceDisk:
		text = fmt.Sprintf("%s uses %s of its %s of %s", user, format.Bytes(r.Used), format.Bytes(r.Limit), r.Resource)
	default:
		text = fmt.Sprintf("%s uses %d of its %d %s", user, r.Used, r.Limit, r.Resource)
	}

	if r.FullInSeconds > 0 {
		text += ", and will reach that limit in about " + format.Age(time.Duration(r.FullInSeconds)*time.Second)
	}
	return text
}

// suspects lists the instances whose logs may show the cause, the most likely first.
func suspects(v *client.Verdict, near []client.ResourceUse) (ids []string) {
	add := func(id string) {
		if id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}

	for _, id := range v.Instances {
		add(id)
	}
	for _, r := range near {
		add(r.Instance)
	}
	if v.Symptom == "" {
		return ids
	}

	for _, r := range v.Rows {
		if r.Errors > 0 {
			add(r.Instance)
		}
	}
	for _, r := range v.Rows {
		add(r.Instance)
	}
	for _, r := range v.Resources { // an instance whose requests all hang may have no row
		add(r.Instance)
	}
	return ids
}

// shownRows returns the group's totals and stages, the instances that differ, and a few of their peers.
func shownRows(v *client.Verdict) (rows []client.VerdictRow) {
	add := func(most int, isWanted func(instance string) bool) {
		end := len(rows) + most
		for _, r := range v.Rows {
			if len(rows) < end && isWanted(r.Instance) {
				rows = append(rows, r)
			}
		}
	}

	add(maxTotalRows, func(id string) bool { return id == "" })
	for _, named := range v.Instances[:min(len(v.Instances), maxNamedRows)] {
		add(1, func(id string) bool { return id == named })
	}
	add(maxPeerRows, func(id string) bool { return id != "" && !slices.Contains(v.Instances, id) })
	return rows
}

func printRows(w io.Writer, rows []client.VerdictRow) {
	if len(rows) == 0 {
		return
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	_, _ = io.WriteString(table, "LAST MINUTE\tCOUNT\tERRORS\tTYPICAL\tUSUAL\n")
	for _, r := range rows {
		_, _ = output.Printf(table, "%s\t%d\t%d\t%s\t%s\n", describeWork(r), r.Count, r.Errors, millis(r.TypicalMs), millis(r.UsualMs))
	}
	_ = table.Flush() // w is a buffer
	_, _ = fmt.Fprintln(w)
}

func describeWork(r client.VerdictRow) string {
	if r.Instance != "" {
		return fmt.Sprintf("instance %s on %s", output.ShortID(r.Instance), r.Node)
	}
	return strings.TrimSuffix(r.Kind+": "+r.Stage, ": ")
}

// healthySpeed describes the response time of a group without a symptom; "" if it is unknown.
func healthySpeed(v *client.Verdict) string {
	if v == nil || v.Symptom != "" {
		return ""
	}

	for _, r := range v.Rows {
		isWhole := r.Kind == "request" && r.Stage == "" && r.Instance == ""
		switch {
		case !isWhole || r.TypicalMs == 0:
		case r.UsualMs == 0:
			return "typically " + millis(r.TypicalMs)
		default:
			return "typically " + millis(r.TypicalMs) + " in the last minute, and usually " + millis(r.UsualMs)
		}
	}
	return ""
}

// millis formats a time with two or three digits; a dash if it is unknown.
func millis(ms float64) string {
	switch {
	case ms == 0:
		return "-"
	case ms < 10:
		return fmt.Sprintf("%.1fms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0fms", ms)
	}
	return fmt.Sprintf("%.1fs", ms/1000)
}
