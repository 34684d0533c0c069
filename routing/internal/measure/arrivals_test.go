package measure_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/measure"
)

func TestARetractionAfterAMarkLeavesNoRate(t *testing.T) {
	var a measure.Arrivals
	a.Add(1)
	a.Mark(0)
	a.LatestRate(time.Second)
	a.Retract()

	if rate, latest := a.Rate(2*time.Second, time.Minute), a.LatestRate(2*time.Second); a.Total() != 0 || rate != 0 || latest != 0 {
		t.Errorf("%d have arrived, at the rates %v and %v", a.Total(), rate, latest)
	}
}
