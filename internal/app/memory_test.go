package app_test

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/app"
)

// TestMemoryIsGivenBackAfterALoad wants one forced collection, and none while the node rests.
func TestMemoryIsGivenBackAfterALoad(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	const load = 48 << 20
	var before, after runtime.MemStats
	synctest.Test(t, func(t *testing.T) {
		debug.FreeOSMemory()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		loaded := make(chan struct{})
		time.AfterFunc(time.Second/2, func() {
			runtime.KeepAlive(make([]byte, load))
			runtime.ReadMemStats(&before)
			close(loaded)
		})
		app.TuneGC(ctx)
		<-loaded
		runtime.ReadMemStats(&after)
	})
	if forced := after.NumForcedGC - before.NumForcedGC; forced != 1 || after.HeapReleased < before.HeapReleased+load/2 {
		t.Errorf("%d forced collections; %d bytes were given back before them and %d after", forced, before.HeapReleased, after.HeapReleased)
	}
}
