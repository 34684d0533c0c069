package compose

// joinSet copies the service's set, its traffic check and its catch-up check from x-paceline.
func (s *service) joinSet() {
	s.group.Set = s.extension.Set
	s.template.TrafficCheck = s.extension.TrafficCheck
	s.template.CatchUpCheck = s.extension.CatchUpCheck
}

// setName returns the name of the service's set, wherever it is written, or "".
func (s *service) setName() string {
	if g := s.extension.Group; g != nil && g.Set != "" {
		return g.Set
	}
	return s.extension.Set
}
