//go:build linux

package upgrade_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/upgrade"
	"github.com/pacelinehq/paceline/fsm"
)

func TestSuccessorRefusesAnOldLevelBeforeItsHello(t *testing.T) {
	for level, isRefused := range map[int]bool{0: false, fsm.OldestLevel - 1: true, fsm.OldestLevel: false} {
		cfg := config.Config{Name: "n1", DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}.WithDefaults()
		dir := config.RaftDir(cfg.DataDir)
		must(t, os.Mkdir(dir, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, "cluster.json"), fmt.Appendf(nil, `{"name":"n1","cluster":"c","level":%d}`, level), 0o600))

		saidHello, err := upgrade.AwaitTurnInVain(cfg)
		if saidHello == isRefused || strings.Contains(err.Error(), "upgrade every node to "+fsm.OldestRelease) != isRefused {
			t.Errorf("level %d: said hello: %t, error: %v", level, saidHello, err)
		}
	}
}
