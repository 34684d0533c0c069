//go:build !linux

package resumer

import (
	"context"
	"errors"
	"time"
)

// Init does nothing where there are no volumes.
func Init() {}

// Resumer guards one pause, on Linux.
type Resumer struct{}

// Start says that this system has no resumers.
func Start(context.Context, time.Time) (*Resumer, error) { return nil, errors.ErrUnsupported }

// AddContainer does nothing.
func (*Resumer) AddContainer(_, _ string) error { return nil }

// Dismiss does nothing.
func (*Resumer) Dismiss() {}

// Trigger does nothing.
func (*Resumer) Trigger() {}
