package a

// A user may empty the data directory.
const (
	hint    = "move everything but volumes/ out of its --data-dir"
	warning = "Never empty the data directory of a survivor"
)
