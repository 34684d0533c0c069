package client

// fillBothNames completes the response of an older node, which has only one of the two fields.
func (s *SessionStats) fillBothNames() {
	//lint:ignore SA1019 This keeps the deprecated field working.
	homeless := &s.Homeless
	s.Orphaned = max(s.Orphaned, *homeless)
	*homeless = s.Orphaned
}
