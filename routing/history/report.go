package history

// Report is one node's history, reduced before it is sent: its size grows with the steps
// plus the services, not with their product.
type Report struct {
	// Steps has the sum of the services for each step.
	Steps map[int64]Flow `json:"steps"`
	// Groups has each service in the last step; nil if the node has not recorded that step.
	Groups map[string]Flow `json:"groups"`
}

// Reduce makes a report of steps until the last one, for one group, or for all if it is "".
func Reduce(steps []Step, group string, last int64) Report {
	r := Report{Steps: map[int64]Flow{}}
	for _, s := range steps {
		if s.Number > last {
			break
		}
		flows := s.Groups
		if group != "" {
			flows = map[string]Flow{group: s.Groups[group]}
		}
		var sum Flow
		for _, f := range flows {
			sum = sum.Plus(f)
		}
		if r.Steps[s.Number] = sum; s.Number == last {
			r.Groups = flows
		}
	}
	return r
}
