package cli

// ErrUnknownCommand and DockerVerbs are for tests of the hints for unknown commands.
var (
	ErrUnknownCommand = errUnknownCommand
	DockerVerbs       = dockerVerbs
)
