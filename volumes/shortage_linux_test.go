package volumes_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/nofiles"
)

func TestShortageMakesNoVolumeMissing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.runWithRows()
		nofiles.During(t, func() {
			w.sweep()
			w.wantVolume(fsm.VolumeReady, "")
		})
	})
}
