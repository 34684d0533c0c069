package shortfall

// LimitNames lists the limits that have a remedy.
func LimitNames() (names []string) {
	for _, l := range limits {
		names = append(names, l.name)
	}
	return names
}
