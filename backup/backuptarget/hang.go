package backuptarget

import (
	"io"
	"time"
)

// hangTimer runs while a file system is being waited for. Its zero value does nothing.
type hangTimer struct {
	fire  func()
	timer *time.Timer
}

func (h *hangTimer) restart() {
	switch {
	case h.timer != nil:
		h.timer.Reset(patience)
	case h.fire != nil:
		h.timer = time.AfterFunc(patience, h.fire)
	}
}

func (h *hangTimer) stop() {
	if h.timer != nil {
		h.timer.Stop()
	}
}

// watchedWriter runs a timer during each write.
type watchedWriter struct {
	to   io.Writer
	hang *hangTimer
}

func (w watchedWriter) Write(p []byte) (int, error) {
	w.hang.restart()
	defer w.hang.stop()
	return w.to.Write(p)
}

// watchedReader restarts a timer at each read.
type watchedReader struct {
	from io.Reader
	hang *hangTimer
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.hang.restart()
	return r.from.Read(p)
}
