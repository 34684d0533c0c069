package resp

// For tests.
var (
	AppendProblem = appendProblem
	Encode        = encode
	MovedError    = movedError
)
