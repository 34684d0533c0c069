package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestLabelFiltersThatMatchNothingAreRefused(t *testing.T) {
	a := newAPI(t)
	for _, filter := range []string{"", "=shop", "team!=shop"} {
		problem(t, a.do(http.MethodGet, "/v1/groups?label="+filter, ""), http.StatusUnprocessableEntity, fsm.Invalid)
	}
}
