package keyspaceapi

import (
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// NewAssembler returns the function to which an export passes the pages of a shard.
func NewAssembler() (add func([]*store.Entry) error) {
	return (&assembler{take: func(*durablekeys.Whole) error { return nil }}).add
}
