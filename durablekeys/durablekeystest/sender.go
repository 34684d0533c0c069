package durablekeystest

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Sender stands for a service with turns. Each key responds with its request, and with how often it has run that target.
// For the key "bob", the first run of /lose has its response lost, that of /refuse gets 409, and that of /fail 500.
type Sender struct {
	mu       sync.Mutex
	runs     map[[2]string]int
	receipts map[string]durablekeys.OperatorResponse
}

// SendOperatorRequest implements [durablekeys.OperatorSender].
func (s *Sender) SendOperatorRequest(_ context.Context, r durablekeys.OperatorRequest) (durablekeys.OperatorResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.runs == nil {
		s.runs, s.receipts = map[[2]string]int{}, map[string]durablekeys.OperatorResponse{}
	}
	if receipt, exists := s.receipts[r.Headers["Idempotency-Key"]]; exists {
		return receipt, nil
	}

	at := [2]string{r.Key, r.Target}
	s.runs[at]++
	isFaulty := r.Key == "bob" && s.runs[at] == 1
	response := durablekeys.OperatorResponse{Status: http.StatusOK, Excerpt: fmt.Appendf(nil, "run %d: %s %s %s", s.runs[at], r.Method, r.Target, r.Body)}

	switch {
	case isFaulty && r.Target == "/fail":
		return durablekeys.OperatorResponse{Status: http.StatusInternalServerError}, nil
	case isFaulty && r.Target == "/refuse":
		response.Status = http.StatusConflict
	}

	s.receipts[r.Headers["Idempotency-Key"]] = response
	if isFaulty && r.Target == "/lose" {
		return durablekeys.OperatorResponse{}, fsm.Errorf(fsm.UnknownOutcome, "", "", "the leader was lost")
	}
	return response, nil
}
