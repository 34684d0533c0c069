package spec

// ShellSyntaxIn and CommandFields decide on the warning about shell syntax.
var (
	ShellSyntaxIn = shellSyntaxIn
	CommandFields = commandFields
)
