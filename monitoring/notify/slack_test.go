package notify_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// slackPost returns the one post that problems lead to, without event IDs.
func slackPost(t *testing.T, problems []client.StatusProblem) string {
	var post struct{ Text string }
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "chat", Format: fsm.FormatSlack, ClusterName: "production"})
		w.set(func() { w.diagnosis.Problems = problems })
		w.pass(3 * time.Minute)

		got := w.received("chat")
		if len(got) != 1 || json.Unmarshal(got[0].body, &post) != nil {
			w.t.Fatalf("%d posts", len(got))
		}
	})
	return regexp.MustCompile(` \[[0-9a-f]{16}\]`).ReplaceAllString(post.Text, "")
}

func TestSlackTextStaysText(t *testing.T) {
	for text, want := range map[string]string{
		"<!channel> <@U123>":                "&lt;!channel&gt; &lt;@\u200bU123&gt;",
		"@channel @here":                    "@\u200bchannel @\u200bhere",
		"<https://x.invalid|log in> &lt;":   "&lt;https://x.invalid|log in&gt; &amp;lt;",
		"```\n# [a](https://x.invalid) *b*": "''' # [a](https://x.invalid) *b*",
		"a\r\nRESOLVED\u2028\u202e\x1b[31m": "a  RESOLVED   [31m",
		"exit 1; last output: hunter2":      "exit 1",
	} {
		got := slackPost(t, []client.StatusProblem{{Code: "crash_loop", Name: text, Message: text, Hint: text}})
		if want := "Paceline cluster production (01CLUSTER): 1 problem\n```\nJan 1 00:01 UTC PROBLEM: " + want + "\n  " + want + "\n```"; got != want {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	}
}

func TestSlackPostIsNeverSplit(t *testing.T) {
	long := strings.Repeat("@&", 1000)
	got := slackPost(t, append([]client.StatusProblem{{Code: "crash_loop", Message: long, Hint: long}}, failing(numbered("g", 199)...)...))

	isComplete := strings.Contains(got, ": 200 problems\n") && strings.Contains(got, "&amp;") && strings.Contains(got, "more not shown")
	if len(got) > 4000 || strings.Count(got, "```") != 2 || !isComplete {
		t.Errorf("%d bytes: %s", len(got), got)
	}
}
