package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	chatGroup     = "chat" // also the host that its users ask for
	roomsKeyspace = "rooms"
	roomsRate     = 12 // requests per second
)

// roomNames are the shard keys of the chat's users. Each instance owns some of them.
func roomNames() []string { return []string{"lobby", "music", "news", "games", "help", "random"} }

// room is a shard key with the shard that has it.
type room struct {
	name  string
	shard fsm.ShardView
}

// openRooms creates a group that is routed by shard, and begins to send it requests.
func (s *story) openRooms(ctx context.Context) error {
	c := s.fleet.client
	_, err := c.PutTemplate(ctx, fsm.Template{Name: chatGroup, Driver: "process", Command: fsm.SampleCommand, HealthCheck: sampleCheck()})
	if err != nil {
		return err
	}

	service := &fsm.Service{Hosts: []string{chatGroup}, RouteByShard: &fsm.ShardRoute{Keyspace: roomsKeyspace, Key: "query:room"}}
	_, err = c.PutGroup(ctx, fsm.Group{Name: chatGroup, Template: chatGroup, MinSize: nodeCount, MaxSize: nodeCount, Desired: nodeCount, Service: service})
	if err != nil {
		return err
	}
	err = s.until(ctx, "the instances of "+chatGroup, func() (bool, error) {
		st, err := c.GroupStatus(ctx, chatGroup)
		return err == nil && st.Healthy == nodeCount, err
	})
	if err != nil {
		return err
	}

	// The sample application never releases a shard, so each move takes the whole timeout.
	_, err = c.PutKeyspace(ctx, fsm.Keyspace{Name: roomsKeyspace, Owners: chatGroup, Shards: 6, ReleaseTimeout: fsm.Duration(time.Second)})
	if err != nil {
		return err
	}

	s.rooms = startRoomLoad(ctx, s.fleet.proxies(), roomNames())
	s.say("group %s is routed by shard: every node sends a request for ?room=NAME to that room's owner", chatGroup)
	return nil
}

// readRooms fails unless the owner in the shard map has served each room since a time, and none is on a lost node.
func (s *story) readRooms(ctx context.Context, since time.Time, lost string) (rooms []room, err error) {
	servedBy := s.rooms.places(since)
	for k, name := range roomNames() {
		shard, err := s.fleet.client.LookupKey(ctx, roomsKeyspace, name, client.WithConsistency(client.Strong))
		if err != nil {
			return nil, err
		}
		if shard.State != fsm.ShardOwned || shard.Node == lost || shard.Owner != servedBy[k] {
			return nil, fmt.Errorf("room %s was served by %q, and its shard is %s by %q on %s", name, servedBy[k], shard.State, shard.Owner, shard.Node)
		}
		rooms = append(rooms, room{name, *shard})
	}
	return rooms, nil
}

// roomPlaces lists the node of each room's owner: "lobby→n1 music→n2".
func roomPlaces(rooms []room) string {
	var parts []string
	for _, r := range rooms {
		parts = append(parts, r.name+"→"+r.shard.Node)
	}
	return strings.Join(parts, " ")
}

// compareRooms prints how the requests have followed their keys through an outage.
func (o *outage) compareRooms(before, after []room) error {
	moved := 0
	for k, r := range after {
		if r.shard.Owner != before[k].shard.Owner {
			moved++
		}
	}

	sent, failed := o.rooms.sent.Swap(0), o.rooms.failed.Swap(0)
	o.say("%d of %d rooms have a new owner, and their requests followed; %d of %d failed", moved, len(after), failed, sent)
	o.fact("routed by shard            %d rooms moved, %d of %d requests failed", moved, failed, sent)
	if failed > 0 && !o.silent { // a frozen owner keeps its requests, which no other instance may get
		return fmt.Errorf("%d requests to rooms failed", failed)
	}
	return nil
}
