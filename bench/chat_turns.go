package main

import (
	"context"
	"strconv"
	"strings"
)

// storeListeners chooses the chat with turns.
const storeListeners = "listeners"

// keptPosts is how many of a room's last posts both chats store.
const keptPosts = 50

// chatTurn is what the chat reads of a turn.
type chatTurn struct {
	Kind, Text string
	Values     chatValues
}

type chatValues struct {
	Count int      `json:"count"`
	Posts []string `json:"posts"`
}

// replyInChat is the whole chat with turns. It numbers each post, stores it and publishes it. A request returns the count.
func replyInChat(_ context.Context, turn chatTurn) jsonObject {
	room := turn.Values
	switch turn.Kind {
	case "open":
		return jsonObject{"text": chatFrame(room.Count, room.Posts...)}
	case "frame":
		room.Count++
		room.Posts = append(room.Posts, turn.Text)
		room.Posts = room.Posts[max(0, len(room.Posts)-keptPosts):]
		return jsonObject{"values": room, "publish": []jsonObject{{"text": chatFrame(room.Count, turn.Text)}}}
	case "request":
		return jsonObject{"body": room.Count}
	default:
		return jsonObject{}
	}
}

// chatFrame returns what both chats send: the number of the last post, a space, and a line for each post.
// A listener's first frame has the stored posts, and each later one has a new post.
func chatFrame(number int, posts ...string) string {
	return strconv.Itoa(number) + " " + strings.Join(posts, "\n")
}
