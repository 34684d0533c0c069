package cli_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/cli"
)

func TestRefusedWritesNameTheQuota(t *testing.T) {
	for quota, want := range map[int64]string{0: "3 writes refused for lack of memory", 1 << 20: "3 writes refused at the quota"} {
		got := cli.UsageText(&client.KeyspaceUsage{QuotaBytes: quota, Refused: 3})
		if !strings.Contains(got, want) {
			t.Errorf("with a quota of %d: %s", quota, got)
		}
	}
}

func TestRecoveryWithLossPointsToTheProcedure(t *testing.T) {
	none, some := 0, 2
	for empty, isLoss := range map[*int]bool{nil: true, &none: false, &some: true} {
		got := cli.EmptyShardsNote(&client.Recovered{Shards: 4, Empty: empty})
		if strings.Contains(got, "#restore-lost-keys") != isLoss {
			t.Errorf("the note is %q", got)
		}
	}
}
