package agent_test

import (
	"testing"

	"github.com/pacelinehq/paceline/scaling/agent"
)

func TestClipCutsBetweenCharacters(t *testing.T) {
	for text, want := range map[string]string{
		"short":         "short",
		"a longer text": "a longer…",
		"找不到配置文件":       "找不…",
	} {
		if got := agent.Clip(text, 11); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
