package a

type wide struct {
	error
	a, b, c, d, e, f, g, h, i, j, k, l, m, n int
}

func (*wide) m() {}

type busy int

func (busy) a() {}
func (busy) b() {}
func (busy) c() {}
func (busy) d() {}
func (busy) e() {}
func (busy) f() {}
func (busy) g() {}
func (busy) h() {}
func (busy) i() {}
func (busy) j() {}
func (busy) k() {}
func (busy) l() {}
func (busy) m() {}
func (busy) n() {}
func (busy) o() {}
func (busy) p() {}
func (busy) q() {}
func (busy) r() {}
func (busy) s() {}
func (busy) t() {}
func (busy) u() {}
func (busy) v() {}
func (busy) w() {}
func (busy) x() {}
func (busy) y() {}

type data struct{ a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p int }

func (data) valid() {}
