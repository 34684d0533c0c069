package resp

import "github.com/pacelinehq/paceline/internal/sys/connlimit"

// For tests.
var (
	AppendProblem = appendProblem
	Encode        = encode
)

// LimitClients lowers the limit of a server that does not serve yet.
func (s *Server) LimitClients(n int) {
	s.limit = connlimit.New(connlimit.Config{Max: n, Refusal: tooManyClients})
}
