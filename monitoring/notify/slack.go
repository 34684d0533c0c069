package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// maxSlackBytes bounds the lines of a message. Longer posts are split, which would cut the code block in two.
const maxSlackBytes = 3500

// slackEscaper keeps text inside its code block, and keeps it from mentioning anybody. Slack and Mattermost both
// expand <!channel> and <url|label> before they parse markup. Mattermost ignores "mrkdwn", "parse" and
// "link_names", and only a code block stops its Markdown. The zero-width space is for receivers that find
// @channel even there.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "'", "@", "@\u200b")

// encodeSlack returns one post for all events: it counts them all, and lists as many as fit. Only names, which
// cannot hold markup, stand outside the code block.
func encodeSlack(m client.NotifierMessage) (body []byte, events int, err error) {
	lines, listed := slackLines(m.Events)
	if listed < len(m.Events) {
		lines, listed = slackLines(byUrgency(m.Events))
	}

	cluster := m.ClusterID
	if m.ClusterName != "" {
		cluster = fmt.Sprintf("%s (%s)", m.ClusterName, m.ClusterID)
	}
	text := fmt.Sprintf("Paceline cluster %s: %s\n```\n%s```", cluster, countEvents(m.Events), lines)
	if listed < len(m.Events) {
		text += fmt.Sprintf("\n%d more not shown; see `paceline status`", len(m.Events)-listed)
	}
	if m.Dropped > 0 {
		text += fmt.Sprintf("\n%d older events were dropped because too many were waiting", m.Dropped)
	}

	body, err = json.Marshal(map[string]any{"text": text, "unfurl_links": false, "unfurl_media": false})
	return body, len(m.Events), err
}

// slackLines lists the first events that fit into a post.
func slackLines(events []client.NotifierEvent) (text string, listed int) {
	var lines strings.Builder
	for _, e := range events {
		line := slackLine(e)
		if lines.Len()+len(line) > maxSlackBytes {
			break
		}
		lines.WriteString(line)
		listed++
	}
	return lines.String(), listed
}

// byUrgency returns events with the open problems first. It keeps only the last event of each problem:
// out of order, an earlier one would read as the present state.
func byUrgency(events []client.NotifierEvent) []client.NotifierEvent {
	var list []client.NotifierEvent
	seen := map[[2]string]bool{}
	for _, e := range slices.Backward(events) {
		key := [2]string{e.Code, e.Name}
		if e.Type == fsm.NotifyFailed || !seen[key] {
			list = append(list, e)
		}
		seen[key] = true
	}
	slices.Reverse(list)

	order := []string{fsm.SeverityProblem, fsm.NotifyFailed, fsm.SeverityWarning, fsm.NotifyResolved}
	slices.SortStableFunc(list, func(a, b client.NotifierEvent) int {
		return cmp.Compare(slices.Index(order, labelOf(a)), slices.Index(order, labelOf(b)))
	})
	return list
}

func slackLine(e client.NotifierEvent) string {
	line := fmt.Sprintf("%s %s: %s [%s]\n", e.At.Format("Jan 2 15:04 UTC"), strings.ToUpper(labelOf(e)), slackText(e.Message), e.ID)
	if e.Hint == "" {
		return line
	}

	withHint := line + "  " + slackText(e.Hint) + "\n"
	if len(withHint) > maxSlackBytes { // escaping has made it too long to be listed at all
		return line
	}
	return withHint
}

// slackText makes one line of literal text. It also blanks the invisible characters that reorder text.
func slackText(text string) string {
	printable := strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
	return slackEscaper.Replace(printable)
}

func labelOf(e client.NotifierEvent) string {
	if e.Type == fsm.NotifyFiring {
		return e.Severity
	}
	return e.Type
}

// countEvents summarizes events, as in "2 problems, 1 resolved".
func countEvents(events []client.NotifierEvent) string {
	counts := map[string]int{}
	for _, e := range events {
		counts[labelOf(e)]++
	}

	var parts []string
	for _, kind := range []struct{ label, one, many string }{
		{fsm.SeverityProblem, "problem", "problems"},
		{fsm.NotifyFailed, "failure", "failures"},
		{fsm.SeverityWarning, "warning", "warnings"},
		{fsm.NotifyResolved, "resolved", "resolved"},
	} {
		switch n := counts[kind.label]; {
		case n == 1:
			parts = append(parts, "1 "+kind.one)
		case n > 1:
			parts = append(parts, fmt.Sprintf("%d %s", n, kind.many))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "test message")
}
