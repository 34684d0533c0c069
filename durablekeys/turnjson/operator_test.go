package turnjson_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestAnOperatorsTurnIsMarkedAndHasItsOwnReceipt(t *testing.T) {
	const mark = `"operator":true`
	operator := mustRequest(t, "POST /", "", "Idempotency-Key: 1", durablekeys.OperatorHeader+": 1")
	client := mustRequest(t, "POST /", "", "Idempotency-Key: 1")

	if !strings.Contains(string(operator.Fields()), mark) || strings.Contains(string(client.Fields()), mark) {
		t.Errorf("the operator's turn has %s, and the client's %s", operator.Fields(), client.Fields())
	}
	if operator.IdempotencyKey == client.IdempotencyKey {
		t.Error("a client can name an operator's receipt")
	}
}
