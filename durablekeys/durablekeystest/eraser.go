package durablekeystest

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Eraser reports the same progress for every erasure.
type Eraser []durablekeys.NodeErasure

// Force implements [durablekeys.Eraser].
func (e Eraser) Force(context.Context, string, durablekeys.ErasedKeys) ([]durablekeys.NodeErasure, error) {
	return e, nil
}

// Backlog implements [durablekeys.Eraser].
func (Eraser) Backlog() durablekeys.ErasureBacklog { return durablekeys.ErasureBacklog{} }
