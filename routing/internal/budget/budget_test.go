package budget_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// world is a budget of 80 descriptors, with a threshold of 70, and a clock that moves with each claim.
type world struct {
	*budget.Budget
	clock atomic.Int64
}

const limit, threshold = 80, 70

var file = budget.Cost{Files: 1, Bytes: 1}

func newWorld() *world {
	w := new(world)
	w.Budget = budget.New(budget.Cost{Files: limit, Bytes: 8000}, w.now)
	return w
}

func (w *world) now() time.Duration   { return time.Duration(w.clock.Load()) }
func (w *world) pass(d time.Duration) { w.clock.Add(int64(d)) }

type holder struct {
	budget.Claim
	idleSince time.Duration // 0 while it is busy
}

func (h *holder) IdleSince() (time.Duration, bool) { return h.idleSince, h.idleSince > 0 }
func (*holder) Shed()                              {}

// open returns nil if the claim is refused.
func (w *world) open(o budget.Owner, cost budget.Cost) *holder {
	w.pass(2 * time.Millisecond) // a census has expired
	h := new(holder)
	w.Open(&h.Claim, h, o)
	if !h.Take(cost) {
		h.Close()
		return nil
	}
	return h
}

// crowd is a kind of traffic: the owner of its k-th claim.
type crowd func(k int) budget.Owner

// offer opens n claims, and returns those that were admitted.
func (w *world) offer(n int, c crowd) (admitted []*holder) {
	for k := range n {
		if h := w.open(c(k), file); h != nil {
			admitted = append(admitted, h)
		}
	}
	return admitted
}

func address(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}) }

// visitors of a service take turns among some addresses.
func visitors(service string, first, addresses int) crowd {
	return func(k int) budget.Owner { return budget.Owner{Service: service, Client: address(first + k%addresses)} }
}

func links(int) budget.Owner { return budget.Owner{Service: "db", IsLink: true} }

func left(list []*holder) int { return len(slices.DeleteFunc(slices.Clone(list), (*holder).IsShed)) }

func TestWhoYields(t *testing.T) {
	everywhere := func(k int) budget.Owner { return budget.Owner{Service: fmt.Sprint("site", k%20), Client: address(0)} }
	for name, tt := range map[string]struct {
		first, second crowd
		offered       int // of the second; the first offers three times the limit
		keeps, gets   int
	}{
		"a crowd stops at the threshold, and does not replace itself": {visitors("a", 0, 500), visitors("a", 500, 500), 100, threshold, 0},
		"another site has the last eighth":                            {visitors("a", 0, 500), visitors("b", 500, 500), 10, threshold, 10},
		"and beyond it displaces the crowd":                           {visitors("a", 0, 500), visitors("b", 500, 500), 30, 50, 30},
		"until it has about as much":                                  {visitors("a", 0, 500), visitors("b", 500, 500), 200, 46, 34},
		"one client yields to others of the same site":                {visitors("a", 0, 1), visitors("a", 500, 500), 60, 20, 60},
		"one client on many sites yields":                             {everywhere, visitors("b", 500, 500), 30, 50, 30},
		"and is refused on a further site":                            {everywhere, visitors("b", 0, 1), 5, threshold, 0},
		"connections without a request displace the oldest":           {visitors("", 0, 500), visitors("", 500, 500), 30, 50, 30},
		"links get half":                                              {visitors("a", 0, 500), links, 200, 40, 40},
		"links beyond their reserve are not cut off":                  {links, visitors("b", 500, 500), 30, threshold, 10},
		"connections without a request do not displace a site":        {visitors("a", 0, 500), visitors("", 500, 500), 200, threshold, 10},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			first := w.offer(3*limit, tt.first)
			second := w.offer(tt.offered, tt.second)
			if left(first) != tt.keeps || left(second) != tt.gets {
				t.Errorf("the first keeps %d and the second has %d, want %d and %d", left(first), left(second), tt.keeps, tt.gets)
			}
		})
	}
}

func TestOrderWithinAService(t *testing.T) {
	w := newWorld()
	site := w.offer(threshold, visitors("a", 0, 500))
	site[5].idleSince = w.now()
	w.offer(limit-threshold+2, links)

	for k, h := range site {
		if want := k == 5 || k == threshold-1; h.IsShed() != want {
			t.Errorf("claim %d is shed: %v; want the idle one and the newest", k, h.IsShed())
		}
	}
}

// A crowd that reconnects must not push a visitor out of its handshake.
func TestNewAddressOutlastsReconnections(t *testing.T) {
	w := newWorld()
	w.offer(threshold, visitors("a", 0, threshold))
	visitor := w.offer(1, visitors("", 500, 1))
	w.offer(200, visitors("", 0, threshold))
	if left(visitor) != 1 {
		t.Error("the visitor was cut off")
	}
}

func TestSharedConnectionIsNotCutOff(t *testing.T) {
	w := newWorld()
	shared := w.open(budget.Owner{IsShared: true}, budget.Cost{Files: 40})
	streams := w.offer(30, visitors("a", 0, 500))
	w.offer(20, links)
	if shared.IsShed() || left(streams) != 20 {
		t.Errorf("it is shed: %v; %d of its streams are left", shared.IsShed(), left(streams))
	}
}

func TestScarceResourceDecides(t *testing.T) {
	w := newWorld()
	sockets := w.open(visitors("a", 1, 1)(0), budget.Cost{Files: 60, Bytes: 2000})
	buffers := w.open(visitors("b", 2, 1)(0), budget.Cost{Files: 1, Bytes: 5000})
	w.open(links(0), budget.Cost{Bytes: 2000})
	if sockets.IsShed() || !buffers.IsShed() {
		t.Error("a lack of memory has not cut off the one with the most memory")
	}
}

func TestIdleConnectionsGoFirst(t *testing.T) {
	w := newWorld()
	idle := w.offer(10, visitors("b", 500, 500))
	link := w.offer(1, links)
	for _, h := range slices.Concat(link, idle) {
		w.pass(time.Millisecond)
		h.idleSince = w.now()
	}
	w.pass(time.Second)
	idle[0].idleSince = w.now() // it has just had a request

	busy := w.offer(threshold-11+3, visitors("a", 0, 1))
	var shed []int
	for k, h := range idle {
		if h.IsShed() {
			shed = append(shed, k)
		}
	}
	if !slices.Equal(shed, []int{1, 2, 3}) || len(busy) != threshold-8 || link[0].IsShed() {
		t.Errorf("%v were closed and %d admitted", shed, len(busy))
	}
	if s, is := w.Shortage(); !is || s.IsRefusing {
		t.Errorf("closing idle connections is reported as %+v, %v", s, is)
	}
}

func TestShortageIsDescribed(t *testing.T) {
	w := newWorld()
	w.offer(threshold, visitors("a", 0, 500))
	if s, is := w.Shortage(); is {
		t.Fatalf("a shortage without any refusal: %+v", s)
	}

	w.offer(1, visitors("a", 0, 500))
	if s, _ := w.Shortage(); !s.IsRefusing || s.IsMemory || s.Top != (budget.Owner{Service: "a"}) || s.Since != w.now() {
		t.Errorf("a crowd is described as %+v", s)
	}
	w.pass(30 * time.Second)
	if s, is := w.Shortage(); is {
		t.Errorf("the shortage has not ended: %+v", s)
	}

	w = newWorld()
	greedy := visitors("a", 7, 1)(0)
	for range 8 {
		w.open(greedy, budget.Cost{Bytes: 1000})
	}
	if s, _ := w.Shortage(); !s.IsMemory || s.Top != greedy {
		t.Errorf("one client is described as %+v", s)
	}
}

type closeCounter int

func (c *closeCounter) Close() error {
	*c++
	return nil
}

func TestGrowthShedsTheLargest(t *testing.T) {
	w := newWorld()
	small, large := w.open(visitors("b", 1, 1)(0), file), w.open(visitors("a", 2, 1)(0), budget.Cost{Bytes: 6000})
	var closed closeCounter
	large.Watch(&closed)
	if small.TakeSpare(file) {
		t.Error("what is optional was granted although over half is used")
	}

	small.Charge(budget.Cost{Bytes: 1999})
	if large.IsShed() {
		t.Fatal("it was shed within the limit")
	}
	small.Charge(budget.Cost{Bytes: 1})
	if !large.IsShed() || closed != 1 || w.Used().Bytes != 2001 {
		t.Errorf("shed: %v, closed %d times, used: %+v", large.IsShed(), closed, w.Used())
	}

	large.Watch(&closed)
	if closed != 2 || large.Take(file) {
		t.Error("a claim that was shed goes on")
	}
}

func TestSetAside(t *testing.T) {
	w := newWorld()
	for _, step := range [][2]int64{{1000, 1000}, {1 << 40, 4000}, {0, 0}} {
		w.SetAside(step[0])
		if got := w.Used().Bytes; got != step[1] {
			t.Errorf("after setting %d aside, %d are used, want %d", step[0], got, step[1])
		}
	}
}

func TestAdmissionAllocatesNothing(t *testing.T) {
	w, h := newWorld(), new(holder)
	allocations := testing.AllocsPerRun(100, func() {
		w.Open(&h.Claim, h, budget.Owner{})
		h.Take(file)
		h.Set(budget.Cost{})
		h.Close()
	})
	if allocations > 0 {
		t.Errorf("%.0f allocations", allocations)
	}
}

// Claims are reused while an old census still points to them.
func TestEverythingIsGivenBack(t *testing.T) {
	const workers = 4
	w := newWorld()
	var wg sync.WaitGroup
	for seed := range uint64(workers) {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(seed, 0))
			holders := make([]holder, limit)
			for k := range holders {
				w.Open(&holders[k].Claim, &holders[k], budget.Owner{})
			}

			for range 3000 {
				w.pass(100 * time.Microsecond)
				h := &holders[random.IntN(limit)]
				h.Close()
				w.Open(&h.Claim, h, visitors(fmt.Sprint(random.IntN(3)), 0, 9)(random.Int()))
				if h.Take(file) {
					h.Charge(budget.Cost{Bytes: random.Int64N(200)})
				}
				if used := w.Used(); used.Files > limit+workers {
					t.Errorf("%+v are used", used)
				}
			}

			for k := range holders {
				holders[k].Close()
			}
		})
	}
	wg.Wait()

	if w.Used() != (budget.Cost{}) || w.Count(budget.Refused) == 0 {
		t.Errorf("%+v are left after %d refusals", w.Used(), w.Count(budget.Refused))
	}
}
