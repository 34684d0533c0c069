package a

import (
	"io"

	"github.com/pacelinehq/paceline/b"
)

type flusher interface{ Flush() }

type file struct{}

var _ flusher = file{}

func use(v any) {
	_, _ = v.(flusher)
	_, _ = v.(b.Pinger)
	_, _ = v.(file)
	_, _ = v.(io.Closer)
}
