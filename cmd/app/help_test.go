package app_test

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// noTopic is cobra's heading for commands without a group.
const noTopic = "Additional Commands:"

func TestEveryCommandHasATopic(t *testing.T) {
	if _, rest, found := strings.Cut(printedBy(t, "help --all"), noTopic); found {
		t.Errorf("add these commands to the topics in help.go:%s", rest)
	}

	planted := &cobra.Command{Use: "planted", Run: func(*cobra.Command, []string) {}}
	if !strings.Contains(printedBy(t, "help --all", planted), noTopic) {
		t.Error("a planted command without a topic went unnoticed")
	}
}
