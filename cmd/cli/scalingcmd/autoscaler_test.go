package scalingcmd_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/scalingcmd"
	"github.com/pacelinehq/paceline/fsm"
)

func TestWhyNamesTheRequestsThatAreNotCounted(t *testing.T) {
	const summary = "web stays at 1 instance"
	for notCounted, want := range map[string]string{
		"":                             summary + "\n",
		"58 requests/s exceed a limit": summary + "\n  not counted   58 requests/s exceed a limit\n",
	} {
		var got strings.Builder
		err := scalingcmd.ShowWhy(&got, &client.Why{Why: fsm.Why{Summary: summary, NotCounted: notCounted}}, "")
		if err != nil || got.String() != want {
			t.Errorf("it prints %q, want %q; error: %v", got.String(), want, err)
		}
	}
}
