package command

// CurrentEndpoints and IsPinned decide how a login is refreshed.
var (
	CurrentEndpoints = currentEndpoints
	IsPinned         = isPinned
)
