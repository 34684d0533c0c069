package proxy_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/sharding"
)

const refusal = "HTTP/1.1 421 Misdirected Request\r\nPaceline-Shard-Refused: true\r\nContent-Length: 0\r\n\r\n"

// byRoom routes by the second segment of the path.
func byRoom() fsm.Service {
	return fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: "path:2"}}
}

// twoRanges has the keys below "m" in shard 0, and the others in shard 1.
func twoRanges() fsm.Keyspace { return fsm.Keyspace{Strategy: fsm.ByRange, Splits: []string{"m"}} }

func getOf(target string, fields ...string) string {
	return "GET " + target + " HTTP/1.1\r\nHost: a.test\r\n" + strings.Join(append(fields, ""), "\r\n") + "\r\n"
}

func postTo(target, body string) string { return strings.Replace(post(body), "/", target, 1) }

func upgradeOf(target string) string { return strings.Replace(upgrade, "/ws", target, 1) }

// newShardFleet runs a proxy whose service "web" owns the keyspace "rooms".
func newShardFleet(t *testing.T, s fsm.Service, k fsm.Keyspace, opts ...option) *fleet {
	t.Helper()
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Group("web", &s)
	k.Name, k.Owners = "rooms", "web"
	c.Must(fsm.PutKeyspace{Keyspace: k})
	return newFleetOf(t, c, opts...)
}

func (f *fleet) rooms() *fsm.Keyspace {
	k, err := f.State().Keyspaces.Lookup("rooms")
	must(f.t, err)
	return k
}

// planShard gives a free shard to an instance, or asks its owner to release it.
func (f *fleet) planShard(shard int, to string) {
	plan := fsm.ShardPlan{Shard: shard, Epoch: f.State().ShardsOf("rooms")[shard].Epoch, To: to}
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "rooms", Generation: f.rooms().Generation, Plans: []fsm.ShardPlan{plan}})
	f.sync()
}

func (f *fleet) releaseShard(shard int) {
	released := fsm.ReleasedShard{Shard: shard, Epoch: f.State().ShardsOf("rooms")[shard].Epoch, Generation: f.rooms().Generation}
	f.Must(fsm.ReleaseShards{Keyspace: "rooms", Shards: []fsm.ReleasedShard{released}})
	f.sync()
}

// named runs instances that respond with their name.
func (f *fleet) named(ids ...string) {
	for _, id := range ids {
		f.handler(id, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, id) })
	}
}

func (f *fleet) awaitHeld(n int64) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("%d requests wait for an owner", n), func() bool { return f.p.Held("web") == n })
}

func TestShardStrategies(t *testing.T) {
	for name, k := range map[string]fsm.Keyspace{
		"hash":      {Shards: 3},
		"range":     {Strategy: fsm.ByRange, Splits: []string{"3", "6"}, Numeric: true},
		"directory": {Strategy: fsm.ByDirectory, Shards: 3, Directory: map[string]int{"1*": 2, "4": 0}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newShardFleet(t, byRoom(), k)
			for shard := range 3 {
				id := fmt.Sprint("i", shard)
				f.handler(id, func(w http.ResponseWriter, r *http.Request) {
					h := r.Header.Get
					_, _ = fmt.Fprintln(w, id, h("Paceline-Shard-Keyspace"), h("Paceline-Shard"), h("Paceline-Shard-Epoch"), h("Paceline-Shard-Generation"))
				})
				f.planShard(shard, id)
			}

			for key := range 20 {
				shard, err := sharding.ShardOf(f.rooms(), strconv.Itoa(key))
				must(t, err)
				want := fmt.Sprintf("i%d rooms %[1]d %d 0\n", shard, f.State().ShardsOf("rooms")[shard].Epoch)
				f.ask(getOf(fmt.Sprint("/rooms/", key))).want(t, 200, want)
			}
			if k.Numeric {
				f.ask(getOf("/rooms/x")).wantProblem(t, 400, "the shard key is not a whole number")
			}
		})
	}
}

func TestShardKeys(t *testing.T) {
	type keyCase struct {
		request string
		status  int
		want    string // Paceline-Shard-Key, or a part of the error
	}
	for source, cases := range map[string][]keyCase{
		"path:2": { // after the prefix /app
			{getOf("/app/rooms/lobby/messages?x=1"), 200, "lobby"},
			{getOf("/app/rooms/%6cobby"), 200, "lobby"},
			{getOf("/app/rooms/a%2Fb+%0D%0Aö"), 200, "a%2Fb%2B%0D%0A%C3%B6"},
			{getOf("/app/rooms/%256c"), 200, "%256c"},
			{getOf("/app/rooms/"), 400, "the shard key is missing; it belongs in segment 2 of the path"},
			{getOf("/app"), 400, "is missing"},
			{getOf("/app//rooms/lobby"), 400, "is ambiguous"},
			{getOf(`/app/\/rooms/lobby`), 400, "is ambiguous"}, // the instance would get /rooms/lobby
			{getOf("/app/rooms/" + strings.Repeat("k", fsm.MaxKey+1)), 400, "has 4097 bytes"},
		},
		"query:room": {
			{getOf("/app?x=%&r%6Fom=a+b%21"), 200, "a%20b%21"},
			{getOf("/app?room=a&room=%61"), 200, "a"},
			{getOf("/app?room=a&r%6Fom=b"), 400, "is given twice"},
			{getOf("/app?room=&room=b"), 400, "is given twice"},
			{getOf("/app?room=%zz"), 400, "invalid percent-encoding"},
			{getOf("/app?rooms=a"), 400, "is missing; it belongs in the query parameter room"},
		},
		"header:Room": {
			{getOf("/app", "room: a%20b"), 200, "a%2520b"},
			{getOf("/app", "Room: a", "Room: b"), 400, "is given twice"},
			{getOf("/app", "Room: a", "Connection: Room"), 400, "is missing; it belongs in the header Room"},
		},
		"header:X-Room": {
			{getOf("/app", "X-Room: a", "x_room: a"), 200, "a"},
			{getOf("/app", "x_room: b", "X-Room: a"), 400, "is given twice"},
			{getOf("/app", "X_Room: a"), 400, "is missing"},
		},
		// The proxy drops a client's value of these fields.
		"header:X-Forwarded-User": {{getOf("/app", "X-Forwarded-User: a"), 400, "is missing"}},
		"header:Paceline-Session": {{getOf("/app", "Paceline-Session: a"), 400, "is missing"}},

		"header:Host": {{"GET /app HTTP/1.1\r\nHost: A.test:80\r\n\r\n", 200, "a.test"}},
		"cookie:room": {
			{getOf("/app", `Cookie: rooms=b; room="a"`), 200, "a"},
			{getOf("/app", "Cookie: room=a", "Cookie: x=1; room=b"), 400, "is given twice"},
			{getOf("/app"), 400, "is missing; it belongs in the cookie room"},
		},
		"": {{getOf("/app"), 200, ""}},
	} {
		t.Run(source, func(t *testing.T) {
			s := fsm.Service{PathPrefix: "/app", StripPathPrefix: true, RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: source}}
			f := newShardFleet(t, s, fsm.Keyspace{Shards: 1})
			f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, r.Header.Get("Paceline-Shard-Key"))
			})
			f.planShard(0, "i1")

			for _, c := range cases {
				got := f.ask(c.request)
				if c.status == 200 {
					got.want(t, 200, c.want)
				} else {
					got.wantProblem(t, c.status, c.want)
				}
			}
		})
	}
}

func TestShardKeyInAPathWithDotSegments(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.ask(getOf("/rooms/a/%2e%2e/z")).wantProblem(t, 400, "is ambiguous")
}

// No client can send the fields to any service, not even a trusted proxy.
func TestShardFieldsCannotBeForged(t *testing.T) {
	const request = "POST /rooms/a HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\nConnection: Paceline-Shard\r\n" +
		"paceline-shard-epoch: forged\r\nPaceline_Shard_Key: forged\r\nPaceline.Shard: forged\r\nPaceline-Shard-Refused: forged\r\n\r\n" +
		"0\r\nPaceline-Shard-Generation: forged\r\n\r\n"
	for name, s := range map[string]fsm.Service{"by shard": byRoom(), "balanced": {}} {
		t.Run(name, func(t *testing.T) {
			f := newShardFleet(t, s, twoRanges(), withTrust(true))
			f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				_, _ = fmt.Fprint(w, r.Header, r.Trailer)
			})
			f.planShard(0, "i1")

			got := f.ask(request)
			got.want(t, 200, "*")
			if strings.Contains(got.body, "forged") || strings.Contains(got.body, "Paceline-Shard:[0]") != (s.RouteByShard != nil) {
				t.Errorf("the instance got %s", got.body)
			}
		})
	}
}

// Only the requests of a moving shard wait, and they are no load to scale on.
func TestRequestsWaitWhileTheirShardMoves(t *testing.T) {
	s := byRoom()
	s.Timeouts.Queue, s.Limits.MaxQueue = fsm.Duration(10*time.Millisecond), 2
	f := newShardFleet(t, s, twoRanges(), withTiming(func(p *proxy.Proxy) { p.RefusedPause(time.Hour) }))
	f.named("i1", "i2")
	f.planShard(0, "i1")
	f.planShard(1, "i1")

	f.planShard(0, "i2")
	first := f.begin(postTo("/rooms/a", "1"))
	f.awaitHeld(1)
	f.ask(getOf("/rooms/z")).want(t, 200, "i1")

	f.planShard(1, "i2")
	second := f.begin(getOf("/rooms/z"))
	f.awaitHeld(2)
	f.ask(getOf("/rooms/a")).wantProblem(t, 503, "shard 0 of keyspace rooms is moving")
	f.wantEvents("queue_full", 1)
	if waiting := f.p.UnderWay().Waiting; waiting != 0 {
		t.Errorf("%d requests count as waiting for capacity", waiting)
	}

	f.releaseShard(1)
	second.read("GET").want(t, 200, "i2")
	f.releaseShard(0)
	first.read("POST").want(t, 200, "i2")
}

// No other instance stands in for an owner.
func TestShardWithoutAUsableOwner(t *testing.T) {
	for name, breakOwner := range map[string]func(*fleet){
		"none":     func(*fleet) {},
		"draining": func(f *fleet) { f.named("owner"); f.planShard(0, "owner"); f.Drain("owner", fsm.Healthy) },
		"refusing": func(f *fleet) { f.instance("owner", refusing(f.t)); f.planShard(0, "owner") },
	} {
		t.Run(name, func(t *testing.T) {
			s := byRoom()
			s.RouteByShard.Wait = fsm.Duration(50 * time.Millisecond)
			f := newShardFleet(t, s, twoRanges())
			f.named("other")
			breakOwner(f)
			f.sync()

			want := "shard 0 of keyspace rooms is moving, or its owner is not available"
			if name == "refusing" {
				want = "the owner of shard 0 of keyspace rooms does not accept connections"
			}
			f.ask(getOf("/rooms/a")).wantProblem(t, 503, want)
			f.wantEvents("queue_timeout", 1)
		})
	}
}

func TestShardRouteThatDoesNotFitItsKeyspace(t *testing.T) {
	f := newFleet(t, fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Wait: fsm.Duration(10 * time.Millisecond)}})
	f.named("i1")
	f.ask(get).wantProblem(t, 503, "keyspace rooms, which does not exist")

	f.Group("other", nil)
	f.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "other", Shards: 16}})
	f.sync()
	f.ask(get).wantProblem(t, 503, "belongs to another group")

	f.Must(fsm.DeleteKeyspace{Keyspace: "rooms"}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web", Shards: 16}})
	f.sync()
	f.ask(get).wantProblem(t, 503, "has several shards; set --shard-key")
}

// Any request, also a GET, is sent again only after a refusal.
func TestOnlyARefusalRepeatsARequest(t *testing.T) {
	for name, c := range map[string]struct {
		first      string // the response to the first delivery
		status     int
		deliveries int64
	}{
		"refusal":             {refusal, 200, 2},
		"421 without a field": {"HTTP/1.1 421 No\r\nContent-Length: 0\r\n\r\n", 421, 1},
		"503 with the field":  {strings.Replace(refusal, "421", "503", 1), 503, 1},
		"closed connection":   {"", 502, 1},
	} {
		for _, request := range []string{getOf("/rooms/a"), postTo("/rooms/a", "")} {
			t.Run(name+"/"+request[:3], func(t *testing.T) {
				f := newShardFleet(t, byRoom(), twoRanges())
				var deliveries atomic.Int64
				for _, id := range []string{"i1", "i2"} {
					f.script(id, func(conn *rawConn) {
						switch {
						case conn.head() == "":
						case deliveries.Add(1) == 1:
							conn.say(c.first)
						default:
							conn.say(ok)
						}
					})
				}
				f.planShard(0, "i1")

				f.ask(request).want(t, c.status, "*")
				if got := deliveries.Load(); got != c.deliveries {
					t.Errorf("it was delivered %d times, want %d", got, c.deliveries)
				}
			})
		}
	}
}

// The only try has all of timeouts.request.
func TestPerTryTimeoutDoesNotApplyToAnOwner(t *testing.T) {
	s := byRoom()
	s.Retry.PerTryTimeout = fsm.Duration(time.Millisecond)
	f := newShardFleet(t, s, twoRanges())
	f.handler("i1", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-r.Context().Done():
		}
	})
	f.planShard(0, "i1")

	f.ask(getOf("/rooms/a")).want(t, 200, "")
}

// refusesFirst refuses some requests, and then responds with the length of the body.
func refusesFirst(refusals int64) http.HandlerFunc {
	var seen atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		if seen.Add(1) <= refusals {
			w.Header().Set("Paceline-Shard-Refused", "true")
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
		_, _ = fmt.Fprint(w, n)
	}
}

func TestRefusalsAreHeldAgainstNobody(t *testing.T) {
	s := byRoom()
	s.Health.ConsecutiveFailures, s.Retry.Attempts = 1, 1
	f := newShardFleet(t, s, twoRanges(), withTiming(func(p *proxy.Proxy) { p.RefusedPause(time.Microsecond) }))
	f.handler("i1", refusesFirst(12))
	f.planShard(0, "i1")

	f.ask(postTo("/rooms/a", "hello")).want(t, 200, "5")
	f.wantEvents("shard_refused", 12)
	f.wantEvents("retry", 0)
	f.wantFailures("i1", 0)
	if got := f.p.Answers("web", "i1"); got != 1 {
		t.Errorf("the owner has %d responses counted, want 1", got)
	}
}

func TestRefusalNeverReachesTheClient(t *testing.T) {
	s := byRoom()
	s.RouteByShard.Wait = fsm.Duration(50 * time.Millisecond)
	f := newShardFleet(t, s, twoRanges())
	f.script("i1", answers(refusal))
	f.planShard(0, "i1")

	f.ask(getOf("/rooms/a")).wantProblem(t, 503, "the owner of shard 0 of keyspace rooms refused the request")
}

func TestRefusalsOfALargeBodyDoNotAddUpInTheBudget(t *testing.T) {
	const size, refusals = 1 << 20, 10
	s := byRoom()
	s.BufferRequests = true
	f := newShardFleet(t, s, twoRanges(), withTiming(func(p *proxy.Proxy) { p.RefusedPause(time.Microsecond) }))
	var used atomic.Int64
	owner := refusesFirst(refusals)
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		used.Store(f.p.Used().Bytes)
		owner(w, r)
	})
	f.planShard(0, "i1")

	f.ask(postTo("/rooms/a", strings.Repeat("x", size))).want(t, 200, strconv.Itoa(size))
	if got := used.Load(); got > 3*size {
		t.Errorf("the last attempt at a body of %d bytes is charged %d", size, got)
	}
}

func TestRequestsWaitForAFullOwner(t *testing.T) {
	s := byRoom()
	s.Limits.MaxInFlightPerInstance = 1
	f := newShardFleet(t, s, twoRanges(), withoutProbes())
	releases := []chan bool{make(chan bool), make(chan bool)}
	var clients [2][2]*client
	for shard, path := range []string{"/rooms/a", "/rooms/z"} {
		id := fmt.Sprint("i", shard)
		f.script(id, answersWhen(releases[shard]))
		f.planShard(shard, id)
		clients[shard] = [2]*client{f.begin(getOf(path)), f.begin(getOf(path))}
		eventually(t, "one request of the shard waits for capacity", func() bool { return f.p.UnderWay().Waiting == int64(shard+1) })
	}

	for _, shard := range []int{1, 0} { // the later waiter first
		close(releases[shard])
		for _, c := range clients[shard] {
			c.read("GET").want(t, 200, "ok")
		}
	}
}

func TestRequestByShardWakesItsGroup(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges(), withWake(time.Hour, func(context.Context, fsm.Command) error { return nil }))
	c := f.begin(getOf("/rooms/a"))
	eventually(t, "the group is woken", func() bool { return f.desired("web") == 1 })

	f.named("i1")
	f.planShard(0, "i1")
	c.read("GET").want(t, 200, "i1")
}

// echoing runs instances that accept upgrades, and echo.
func (f *fleet) echoing(ids ...string) {
	for _, id := range ids {
		f.script(id, switches(echoes))
	}
}

func (f *fleet) tunnelTo(target string) *client {
	c := f.begin(upgradeOf(target))
	c.expect(switched)
	return c
}

func (c *client) stillEchoes() {
	c.t.Helper()
	c.send("ping")
	c.expect("ping")
}

func TestTunnelsCloseWithTheirEpoch(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.echoing("i1", "i2")
	f.planShard(0, "i1")
	f.planShard(1, "i1")
	moving, staying := f.tunnelTo("/rooms/a"), f.tunnelTo("/rooms/z")

	f.planShard(0, "i2")
	moving.stillEchoes()
	f.releaseShard(0)
	moving.ended()
	staying.stillEchoes()

	f.Group("web", &fsm.Service{})
	staying.ended()
}

func TestEventStreamsCloseWithTheirEpoch(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.script("i1", func(c *rawConn) {
		c.head()
		c.say("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n")
		<-c.over
	})
	f.planShard(0, "i1")
	c := f.begin(getOf("/rooms/a"))
	resp, err := http.ReadResponse(c.r, nil)
	must(t, err)

	f.releaseShard(0)
	if _, err := io.ReadAll(resp.Body); err != io.ErrUnexpectedEOF { //nolint:errorlint // the very value
		t.Errorf("the stream ends with %v", err)
	}
}

// Shard 0 is split. Shard 1 keeps its keys, its epoch and its tunnels, and becomes shard 2.
func TestRoutingThroughAReshard(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.echoing("i1")
	f.planShard(0, "i1")
	f.planShard(1, "i1")
	replaced, kept := f.tunnelTo("/rooms/h"), f.tunnelTo("/rooms/z")

	f.Must(fsm.BeginReshard{
		Keyspace: "rooms", IfRevision: f.rooms().Revision, To: fsm.Layout{Strategy: fsm.ByRange, Shards: 3, Splits: []string{"f", "m"}},
		Unchanged: fsm.KeptRuns{{First: 2, Count: 1, From: 1}},
	})
	f.sync()
	waiting := f.begin(getOf("/rooms/h"))
	f.awaitHeld(1)

	f.releaseShard(0)
	replaced.ended()
	f.Must(fsm.SwitchLayout{Keyspace: "rooms", Generation: f.rooms().Reshard.Generation})
	f.handler("i2", func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, r.Header.Get("Paceline-Shard"), " ", r.Header.Get("Paceline-Shard-Generation"))
	})
	f.planShard(1, "i2")
	waiting.read("GET").want(t, 200, fmt.Sprint("1 ", f.rooms().Generation))

	kept.stillEchoes()
	f.releaseShard(2)
	kept.ended()
}

func TestShardRoutingForLinksWithoutAQuorum(t *testing.T) {
	port, addr := tcpPort(t)
	s := internalService(port, fsm.ProtocolHTTP)
	s.RouteByShard = byRoom().RouteByShard
	f := newShardFleet(t, s, twoRanges(), withConfig(func(c *proxy.Config) { c.InternalAddr = "127.0.0.1" }))
	f.named("i1", "i2")
	f.planShard(0, "i1")
	f.planShard(1, "i2")

	f.lost.Store(true)
	f.Unconfirmed.Store(true)
	c := dial(t, addr)
	c.ask(getOf("/rooms/a")).want(t, 200, "i1")
	c.ask(getOf("/rooms/z")).want(t, 200, "i2")
}

func TestShardRoutingByH2C(t *testing.T) {
	s := byRoom()
	s.InstanceProtocol = fsm.InstanceH2C
	f := newShardFleet(t, s, twoRanges())
	f.h2cHandler("i1", refusesFirst(1))
	f.planShard(0, "i1")

	f.ask(postTo("/rooms/a", "hello")).want(t, 200, "5")
}

func TestFrozenProxyFollowsShards(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.echoing("i1")
	f.named("i2")
	f.planShard(0, "i1")
	tunnel := f.tunnelTo("/rooms/a")

	f.p.Follow(oldproxy.EndpointsOf(f.State()), nil)
	tunnel.stillEchoes()

	now := oldproxy.EndpointsOf(f.State())
	now.Shards["web"].Shards[0].Owner = "i2"
	now.Shards["web"].Shards[0].Epoch++
	f.p.Follow(now, nil)
	tunnel.ended()
	f.ask(getOf("/rooms/a")).want(t, 200, "i2")
}
