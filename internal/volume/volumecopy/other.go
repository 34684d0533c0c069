//go:build !linux

package volumecopy

import (
	"context"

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
