package a

func f(a, b, c bool) bool {
	if (a && b) || c {
		return a && (b || c)
	}
	return a || b || g(b && c)
}
