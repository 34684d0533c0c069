package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAcceptsStatus(t *testing.T) {
	for _, c := range []struct {
		statuses          []string
		accepted, refused []int
	}{
		{nil, []int{200, 204, 301, 399}, []int{0, 101, 199, 400, 503}},
		{[]string{"204"}, []int{204}, []int{200, 205}},
		{[]string{"200-299", "401"}, []int{200, 299, 401}, []int{199, 300, 400, 402}},
		{[]string{"2xx", "299-200", "", "+200"}, nil, []int{0, 200, 250}},
	} {
		check := fsm.HealthCheck{Type: fsm.CheckHTTP, Statuses: c.statuses}
		for _, code := range c.accepted {
			if !check.AcceptsStatus(code) {
				t.Errorf("%q refuses %d", c.statuses, code)
			}
		}
		for _, code := range c.refused {
			if check.AcceptsStatus(code) {
				t.Errorf("%q accepts %d", c.statuses, code)
			}
		}
	}
}
