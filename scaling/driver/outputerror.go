package driver

import "errors"

// ErrNotChecked marks the error of a health check that the node could not make. It says nothing about the instance.
var ErrNotChecked = errors.New("this node cannot run the check")

// OutputError is an error that quotes an instance, such as the output of a failed health check.
// The quote may hold secrets: the agent replicates only Err, and keeps Output on the node.
type OutputError struct {
	// Err says what has failed, without any text of the instance.
	Err    error
	Output string
}

// Error implements error. It includes the output.
func (e *OutputError) Error() string {
	if e.Output == "" {
		return e.Err.Error()
	}
	return e.Err.Error() + ": " + e.Output
}

// Unwrap returns the error without the output.
func (e *OutputError) Unwrap() error { return e.Err }
