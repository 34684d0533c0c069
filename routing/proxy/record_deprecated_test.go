package proxy_test

import "testing"

// checkLooks compares the deprecated paceline_proxy_looks_total with the counter of probes.
func checkLooks(t *testing.T, f *fleet) {
	t.Helper()
	families, err := f.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	counts := map[string]float64{}
	for _, family := range families {
		if name := family.GetName(); name == "paceline_proxy_looks_total" || name == "paceline_proxy_node_probes_total" {
			for _, m := range family.GetMetric() {
				counts[m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
			}
		}
	}

	for found, result := range map[string]string{"answer": "open", "refusal": "refused", "mute": "hung", "silence": "unreachable"} {
		if got, has := counts[found]; !has || got != counts[result] {
			t.Errorf("looks that found %q differ from probes with result %q: %v", found, result, counts)
		}
	}
}
