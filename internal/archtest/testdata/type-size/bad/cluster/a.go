package a

type wide struct {
	error
	a, b, c, d, e, f, g, h, i, j, k, l, m, n, o int
}

func (*wide) m() {}
