package keyspacecmd_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
)

func TestRefusedWritesNameTheQuota(t *testing.T) {
	for quota, want := range map[int64]string{0: "3 writes refused for lack of memory", 1 << 20: "3 writes refused at the quota"} {
		got := keyspacecmd.UsageText(&client.KeyspaceUsage{QuotaBytes: quota, Refused: 3})
		if !strings.Contains(got, want) {
			t.Errorf("with a quota of %d: %s", quota, got)
		}
	}
}

func TestUsageNamesWhatIsOnDiskOnly(t *testing.T) {
	got := keyspacecmd.UsageText(&client.KeyspaceUsage{Keys: 2, Bytes: 3 << 20, DiskOnlyBytes: 2 << 20, Eviction: "noeviction"})
	if got != "2 keys, 3.0 MiB, of which 2.0 MiB are on disk only" {
		t.Error(got)
	}
}

func TestRecoveryWithLossPointsToTheProcedure(t *testing.T) {
	for lost, isLoss := range map[int]bool{0: false, 2: true} {
		got := keyspacecmd.EmptyShardsNote(&client.Recovered{Shards: 4, Empty: &lost, Lost: &lost})
		if strings.Contains(got, "#restore-lost-keys") != isLoss {
			t.Errorf("the note is %q", got)
		}
	}
}

func TestRecoveryOfUnusedShardsAdvisesNoRestore(t *testing.T) {
	for lost, want := range map[int]string{0: "3 had no keys", 1: "2 had no keys on their surviving replicas; 1 came back EMPTY"} {
		got := keyspacecmd.EmptyShardsNote(&client.Recovered{Shards: 4, Empty: new(3), Lost: &lost})
		if !strings.Contains(got, want) || strings.Contains(got, "#restore-lost-keys") != (lost > 0) {
			t.Errorf("with %d lost shards, the note is %q", lost, got)
		}
	}
}
