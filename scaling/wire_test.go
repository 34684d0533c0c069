package scaling_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling"
)

var someSamples = []scaling.MetricSample{
	{Node: "n1", Group: "web", Instance: "01JQ7QK3ZN01JQ7QK3ZN01JQ7Q", Metric: "cpu", Value: 100.0 / 3, At: time.Unix(1e9, 7)},
	{Node: "n1", Group: "web", Metric: "jobs", Value: -1, At: time.Unix(1e9, 8)},
}

func TestSamplesArriveWholeOrNotAtAll(t *testing.T) {
	data := scaling.PackSamples(someSamples)
	if got, err := scaling.UnpackSamples(nil, data); err != nil || !slices.Equal(got, someSamples) {
		t.Errorf("got %v, %v", got, err)
	}
	for n := range data {
		if got, err := scaling.UnpackSamples(nil, data[:n]); err == nil || len(got) > 0 {
			t.Errorf("the first %d bytes give %v, %v", n, got, err)
		}
	}
}

// BenchmarkUnpack decodes as many samples as BenchmarkObserve has.
func BenchmarkUnpack(b *testing.B) {
	list := slices.Repeat(someSamples, 13_500)
	b.Run("packed", func(b *testing.B) {
		for data := scaling.PackSamples(list); b.Loop(); {
			_, _ = scaling.UnpackSamples(nil, data)
		}
	})
	b.Run("json", func(b *testing.B) {
		for data, _ := json.Marshal(list); b.Loop(); {
			_ = json.Unmarshal(data, new([]scaling.MetricSample))
		}
	})
}
