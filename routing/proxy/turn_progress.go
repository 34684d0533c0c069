package proxy

import (
	"bytes"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
)

// replyBuffer collects the reply to a turn. The response to a task may have lines of progress before it.
type replyBuffer struct {
	writeBuffer
	// progress is that of the [durablekeys.Run]; nil once the reply has begun.
	progress func(line []byte) bool
}

var errReplyTooLarge = &http1.Error{Status: http.StatusRequestEntityTooLarge, Reason: "the body is too large"}

// Write implements [io.Writer].
func (b *replyBuffer) Write(p []byte) (int, error) {
	size := len(p)
	for b.progress != nil {
		end := bytes.IndexByte(p, '\n') + 1
		if end == 0 {
			break
		}
		if err := b.add(p[:end]); err != nil {
			return 0, err
		}

		p = p[end:]
		if isBlank := len(bytes.TrimSpace(b.bytes)) == 0; isBlank || b.progress(b.bytes) {
			b.bytes = b.bytes[:0]
		} else {
			b.progress = nil
		}
	}
	return size, b.add(p)
}

func (b *replyBuffer) add(p []byte) error {
	if len(b.bytes)+len(p) > durablekeys.MaxBody {
		return errReplyTooLarge
	}
	_, err := b.writeBuffer.Write(p)
	return err
}
