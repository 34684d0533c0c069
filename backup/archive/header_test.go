package archive_test

import (
	"testing"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/cluster/peer"
)

func TestBackupsAreRecognized(t *testing.T) {
	key := peer.NewSecret()
	file := newSample().write(t, key)

	if !archive.HasHeader(file) {
		t.Errorf("a backup begins with %.60q", file)
	}
	if archive.HasHeader([]byte(key.RecoveryText())) {
		t.Error("a recovery key counts as a backup")
	}
}
