package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func TestDurableKeysHaveTheSizesOfReceiptsAndMessages(t *testing.T) {
	a := newAPI(t)
	list := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys", ""), 200).Items
	if len(list) != 3 || list[0].Receipts != 0 || list[1].ReceiptBytes != 3<<10 || list[1].MessageBytes != 28 {
		t.Errorf("the keys are %+v", list)
	}

	ghost := client.DurableKey{Key: "ghost", Receipts: 8, ReceiptBytes: 2 << 20}
	if empty := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?empty=true", ""), 200).Items; len(empty) != 1 || empty[0] != ghost {
		t.Errorf("the empty keys are %+v", empty)
	}
	if got := want[client.DurableState](t, a.do(http.MethodGet, durablePath+"/durable-state?key=ghost&empty=true", ""), 200); got.DurableKey != ghost {
		t.Errorf("the empty key is %+v", got)
	}
	problem(t, a.do(http.MethodGet, durablePath+"/durable-state?key=ghost", ""), 404, fsm.NotFound)
	problem(t, a.do(http.MethodGet, durablePath+"/durable-keys?empty=true&failing=true", ""), 422, fsm.Invalid)
}
