package conditions_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

func TestNodeLogsItsOwnConditionOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repairedAt := time.Now().Add(20 * time.Second)
		check := func(context.Context) []fsm.NodeCondition {
			if time.Now().After(repairedAt) {
				return nil
			}
			return []fsm.NodeCondition{{Type: fsm.ConditionDiskFull, Message: "0 MiB left"}}
		}

		var out strings.Builder
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conditions.NewMonitor(time.Now, slog.New(slog.NewTextHandler(&out, nil)), check).Run(ctx)

		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], "0 MiB left") || !strings.Contains(lines[1], `has ended" condition=disk_full`) {
			t.Errorf("the log is:\n%s", out.String())
		}
	})
}
