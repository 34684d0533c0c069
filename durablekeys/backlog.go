package durablekeys

// Backlog counts the unfinished tasks of a key, with the results that have not taken effect, and the bytes of their bodies.
type Backlog struct {
	Key string
	Size
}

// BacklogQuery selects keys that have tasks.
type BacklogQuery struct {
	// After is a key that is left out with all earlier ones, in the order of [Inspector.List].
	After string
	Limit int
	// IsRanking asks for the keys with the most tasks instead of the first ones.
	IsRanking bool
}
