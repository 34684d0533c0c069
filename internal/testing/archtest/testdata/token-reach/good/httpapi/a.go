package httpapi

func admit(c *call, bundle *certificate, name string) bool {
	return bundle.Covers(name) && c.reaches("group", name)
}
