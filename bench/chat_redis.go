package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/coder/websocket"
	"github.com/redis/go-redis/v9"
)

// storeRedisChat chooses the chat that holds its WebSockets itself, and has its posts in Redis.
const storeRedisChat = "redis-chat"

// memberQueue is how many frames may wait for one client before it is closed.
const memberQueue = 32

// redisPost numbers a post, stores it and publishes it, atomically. Redis syncs its log before it sends anything.
var redisPost = redis.NewScript(`
local number = redis.call("INCR", KEYS[1])
redis.call("RPUSH", KEYS[2], ARGV[2])
redis.call("LTRIM", KEYS[2], -ARGV[3], -1)
return redis.call("PUBLISH", ARGV[1], number .. " " .. ARGV[2])`)

// redisChat is the baseline of listeners. A process has one connection for its subscriptions, and one subscription for each
// room in which it has members. They share the bytes of a frame.
type redisChat struct {
	client        *redis.Client
	subscriptions *redis.PubSub

	mu    sync.Mutex
	rooms map[string]*chatRoom
}

type chatRoom struct {
	// subscribed is closed once Redis has confirmed the subscription.
	subscribed chan struct{}
	members    map[*chatMember]bool
}

type chatMember struct {
	conn  *websocket.Conn
	queue chan *chatPost
}

type chatPost struct {
	number int
	frame  []byte
}

func newRedisChat(address string) http.Handler {
	// A repeated script would store its post twice.
	client := redis.NewClient(&redis.Options{Addr: address, MaxRetries: -1})
	c := &redisChat{client: client, subscriptions: client.Subscribe(context.Background()), rooms: map[string]*chatRoom{}}
	go func() { log.Fatalf("the subscriptions are lost, so members would miss posts: %v", c.receive()) }()

	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /rooms/{name}", func(w http.ResponseWriter, r *http.Request) {
		if conn, err := websocket.Accept(w, r, nil); err == nil {
			go c.serve(r.PathValue("name"), conn) // the handler returns, which frees its request and its large stack
		}
	})
	return mux
}

// receive passes what Redis sends to the rooms, until the connection fails.
func (c *redisChat) receive() error {
	for {
		received, err := c.subscriptions.Receive(context.Background())
		if err != nil {
			return err
		}

		c.mu.Lock()
		switch m := received.(type) {
		case *redis.Subscription:
			if m.Kind == "subscribe" {
				close(c.rooms[m.Channel].subscribed)
			}
		case *redis.Message:
			if room := c.rooms[m.Channel]; room != nil {
				room.broadcast(m.Payload)
			}
		}
		c.mu.Unlock()
	}
}

// broadcast queues a frame for all members, and closes those whose queue is full. So a write needs no timer.
func (r *chatRoom) broadcast(frame string) {
	digits, _, _ := strings.Cut(frame, " ")
	number, _ := strconv.Atoi(digits) // the script has formatted it
	post := &chatPost{number, []byte(frame)}

	for m := range r.members {
		select {
		case m.queue <- post:
		default:
			delete(r.members, m)
			go func() { _ = m.conn.CloseNow() }()
		}
	}
}

// serve stores a client's posts until its connection ends.
func (c *redisChat) serve(name string, conn *websocket.Conn) {
	ctx := context.Background()
	defer func() { _ = conn.CloseNow() }()

	m := &chatMember{conn: conn, queue: make(chan *chatPost, memberQueue)}
	room, err := c.join(ctx, name, m)
	if err != nil {
		return
	}
	defer c.leave(ctx, name, room, m)

	// The subscription comes first, so that no post falls between the stored ones and the published ones.
	<-room.subscribed
	first, err := c.history(ctx, name)
	if err != nil {
		return
	}
	go m.write(ctx, first)

	for err == nil {
		var text []byte
		if _, text, err = conn.Read(ctx); err == nil {
			err = redisPost.Run(ctx, c.client, []string{name + "/count", name + "/posts"}, name, text, keptPosts).Err()
		}
	}
}

func (c *redisChat) join(ctx context.Context, name string, m *chatMember) (*chatRoom, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.rooms[name] == nil {
		if err := c.subscriptions.Subscribe(ctx, name); err != nil {
			return nil, err
		}
		c.rooms[name] = &chatRoom{subscribed: make(chan struct{}), members: map[*chatMember]bool{}}
	}
	c.rooms[name].members[m] = true
	return c.rooms[name], nil
}

func (c *redisChat) leave(ctx context.Context, name string, room *chatRoom, m *chatMember) {
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(room.members, m)
	close(m.queue)
	if len(room.members) == 0 && c.rooms[name] == room {
		delete(c.rooms, name)
		_ = c.subscriptions.Unsubscribe(ctx, name) // receive reports a broken connection
	}
}

// history returns a member's first frame.
func (c *redisChat) history(ctx context.Context, name string) (*chatPost, error) {
	pipe := c.client.TxPipeline()
	posts := pipe.LRange(ctx, name+"/posts", 0, -1)
	count := pipe.Get(ctx, name+"/count")
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return nil, err
	}

	number, _ := count.Int() // a new room has none
	return &chatPost{number, []byte(chatFrame(number, posts.Val()...))}, nil
}

// write sends the first frame, and then each post that is newer.
func (m *chatMember) write(ctx context.Context, first *chatPost) {
	defer func() { _ = m.conn.CloseNow() }()

	stored := first.number
	if m.conn.Write(ctx, websocket.MessageText, first.frame) != nil {
		return
	}
	for post := range m.queue {
		if post.number > stored && m.conn.Write(ctx, websocket.MessageText, post.frame) != nil {
			return
		}
	}
}
