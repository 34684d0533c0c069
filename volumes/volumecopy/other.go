//go:build !linux

package volumecopy

import (
	"context"
	"io"

	"github.com/pacelinehq/paceline/fsm"
)

func errUnsupported() error {
	return fsm.Errorf(fsm.Invalid, "", "", "volumes can be moved only between nodes that run Linux")
}

// Sender refuses every request on this system.
type Sender struct{}

// NewSender returns a sender.
func NewSender(string) *Sender { return &Sender{} }

// Serve refuses a request.
func (*Sender) Serve(context.Context, []byte) ([]byte, error) { return nil, errUnsupported() }

// Close does nothing.
func (*Sender) Close() {}

// Receiver refuses every copy on this system.
type Receiver struct{}

// NewReceiver returns a receiver.
func NewReceiver(Config) *Receiver { return &Receiver{} }

// Survey refuses the copy.
func (*Receiver) Survey(context.Context) (Survey, error) { return Survey{}, errUnsupported() }

// CheckSpace refuses the copy.
func (*Receiver) CheckSpace(Space) error { return errUnsupported() }

// Pass refuses the copy.
func (*Receiver) Pass(context.Context, PassOptions) error { return errUnsupported() }

// DiscardIfDiskFull has nothing to discard.
func (*Receiver) DiscardIfDiskFull(context.Context) (bool, error) { return false, nil }

// Save refuses to read files on this system.
func Save(context.Context, io.Writer, SaveConfig) (Saved, error) {
	return Saved{}, errNeedsDump(fsm.Invalid, "the files of volumes can be saved only on Linux")
}

// Extract refuses to write files on this system.
func Extract(context.Context, io.Reader, ExtractConfig) (Contents, error) {
	return Contents{}, fsm.Errorf(fsm.Invalid, "", "", "the files of volumes can be extracted only on Linux").
		WithHint("run the command on a Linux machine, or in a container")
}
