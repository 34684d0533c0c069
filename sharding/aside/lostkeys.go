package aside

import "time"

// LostKeys sums up a node's copies of one keyspace that show a loss, and that no admin has acknowledged.
type LostKeys struct {
	// Since is when the first one was set aside.
	Since time.Time `json:"since"`
	// IsProven says that the live keyspace lacked a committed write. Otherwise keys have differed after a lost history.
	IsProven bool `json:"proven,omitempty"`
	// Differing is how many keys differed when the copies were compared.
	Differing int `json:"differing,omitempty"`
}
