package a

func f(a, b, c, d bool) bool {
	if a && b || c {
		return a || b && c
	}
	return g(a && b ||
		c && d)
}
