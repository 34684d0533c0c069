package upload

// Warnings returns the findings of a preflight for nodes of one platform.
func (p Preflight) Warnings(platform string) []string {
	return p.warnings(func() []string { return []string{platform} })
}
