package release

// What the tests need of the inside.
var (
	Listed = &listed
	Parse  = parse
	Run    = run
	Exists = exists
)
