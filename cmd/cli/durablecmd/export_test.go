package durablecmd

// The marks of an export.
const BeginMark, EndMark = beginMark, endMark

// The two directions of a file of keys.
var (
	LineOf      = lineOf
	ViewValues  = viewValues
	ReadKeyFile = readKeyFile
)
